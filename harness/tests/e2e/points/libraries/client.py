"""client.py SERVER CLIENT PLACE...: writes numbers to each place in turn, and prints how often the server has them.

A client is a function that connects, and returns the function that writes.
"""

import asyncio
import collections
import functools
import itertools
import json
import os
import socket
import subprocess
import sys
import time
import urllib.request
from importlib import import_module

server, client, *places = sys.argv[1:]
here = os.path.dirname(__file__)
cert, key = f"{here}/cert.pem", f"{here}/key.pem"
POSTGRES = "postgresql://app:secret@server:7000/postgres?sslmode="
VERIFIED = f"{POSTGRES}verify-full&sslrootcert={cert}&channel_binding=require"
wait = asyncio.new_event_loop().run_until_complete
received = collections.Counter()


def run(command, text=""):
    done = subprocess.run(command.split(), input=text, capture_output=True, text=True, check=False)
    if done.returncode or done.stderr:
        raise OSError(done.stderr)
    return done.stdout


def program(*argv):
    child = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def write(place, n):
        print(f"{place}/{n}", file=child.stdin, flush=True)
        if (error := child.stdout.readline()) != "\n":
            raise Refused(error)

    return write


def jdbc(url):
    jars = os.environ["CLIENTS"] + "/java/*"
    return program("java", "-XX:TieredStopAtLevel=1", "-cp", jars, f"{here}/Jdbc.java", url)


class Refused(Exception):
    """An error after which the connection must still work."""


def transaction(connection, begin):
    """Commits even after a conflict, which must have rolled the earlier statement back."""

    def write(place, n):
        cursor = connection.cursor()
        cursor.execute(begin)
        try:
            cursor.execute(f"INSERT INTO {place} VALUES (%s)", [n])
            cursor.execute(f"DELETE FROM {place} WHERE n = %s AND false", [n])
            cursor.execute("COMMIT")
        except Exception as error:
            if "eadlock" not in str(error) and "serialize" not in str(error):
                raise
            cursor.execute("COMMIT")
            raise Refused(error) from None

    return write


def psql():
    text = "BEGIN ISOLATION LEVEL SERIALIZABLE; DELETE FROM {0} WHERE n < 0; INSERT INTO {0} VALUES ({1}); COMMIT"
    return lambda *row: run(f"psql -qX {VERIFIED}", text.format(*row))


def reports():
    text = """
        CREATE OR REPLACE FUNCTION add_jobs(int[]) RETURNS int[] AS 'INSERT INTO lost SELECT unnest($1); SELECT $1'
            LANGUAGE sql;
        BEGIN; SELECT unnest(add_jobs(ARRAY[{1}])); COMMIT;
        INSERT INTO unsent VALUES (1);
        UPDATE deadlock SET n = 1;
        BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY; SELECT sum(n) FROM serialization; COMMIT;
        BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE; SELECT sum(n) FROM shutdown; COMMIT;
    """
    return lambda *row: run(f"psql -qX {POSTGRES}disable", text.format(*row))


def psycopg():
    return transaction(import_module("psycopg").connect(VERIFIED, autocommit=True), "BEGIN ISOLATION LEVEL SERIALIZABLE")


def asyncpg():
    connection = wait(import_module("asyncpg").connect(POSTGRES + "disable"))

    async def write(place, n):
        await connection.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
        await connection.executemany(f"INSERT INTO {place} VALUES ($1)", [[n], [0]])
        await connection.execute("COMMIT")

    return lambda *row: wait(write(*row))


def pymysql():
    login = {"user": "app", "password": "secret", "database": "app", "ssl_ca": cert, "ssl_verify_cert": True}
    return transaction(import_module("pymysql").connect(host="server", port=7000, **login), "BEGIN")


def rediscli():
    def write(place, n):
        command = f"redis-cli -h server -p 7001 --tls --cacert {cert} --cert {cert} --key {key}"
        if "EXECABORT" in (output := run(command, f"MULTI\nINCR {place}:{n}\nEXEC\n")):
            raise Refused(output)

    return write


def counter():
    def write(place, n):
        if (output := run(f"redis-cli -h server -p 7000 INCR {place}:{n}")) != "1\n":
            raise Refused(output)

    # Asking the server for its state would reveal its mode to the relay.
    while socket.socket().connect_ex(("server", 7001)):
        time.sleep(0.1)
    return write


def redispy():
    redis = import_module("redis")
    never = import_module("redis.retry").Retry(import_module("redis.backoff").NoBackoff(), 0)
    connection = redis.Redis("server", 7000, retry=never, protocol=3)
    return lambda place, n: connection.pipeline().get("other").execute_command("INCR", f"{place}:{n}").execute()


def grpcio():
    channel = import_module("grpc").insecure_channel("server:7000", [("grpc.enable_retries", 0)])
    put = channel.unary_unary("/etcdserverpb.KV/Put")

    def write(place, n):
        name = f"{place}/{n}".encode()
        try:
            put(bytes([10, len(name)]) + name, wait_for_ready=True)
        except import_module("grpc").RpcError as error:
            raise Refused(error.code()) from None

    return write


def nats():
    return wait(import_module("nats").connect("nats://server:7000", allow_reconnect=False))


def natspy():
    consumer()
    connection = nats()

    # A request outlives its connection until it times out, and a busy machine would exceed a short time-out.
    async def publish(place, n):
        sent = asyncio.ensure_future(connection.jetstream(timeout=60).publish(place, b"%d" % n))
        while not sent.done():
            if connection.is_closed:
                sent.cancel()
                raise ConnectionError("closed")
            await asyncio.sleep(0.001)
        sent.result()

    return lambda place, n: wait(publish(place, n))


def channel():
    module = import_module("pika")
    return module.BlockingConnection(module.ConnectionParameters("server", 7000)).channel()


def pika():
    consumer()
    (publisher := channel()).confirm_delivery()
    return lambda place, n: publisher.basic_publish("", place, b"%d" % n)


@functools.cache
def mongodb():
    return import_module("pymongo").MongoClient("server", 7000, retryWrites=False, serverMonitoringMode="poll").app


def pymongo():
    mongodb().client.close()
    mongodb.cache_clear()
    return lambda place, n: mongodb()[place].insert_one({"n": n})


@functools.cache
def mock_broker():
    owner = import_module("confluent_kafka").Producer({"test.mock.num.brokers": 1})
    return owner, f"127.0.0.1:{owner.list_topics().brokers[1].port}"


def rdkafka():
    producer = import_module("confluent_kafka").Producer({"bootstrap.servers": mock_broker()[1], "retries": 0})

    def write(place, n):
        errors = []
        producer.produce(place, b"%d" % n, partition=0, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if errors[0]:
            raise OSError(errors[0])

    return write


@functools.cache
def consumer():
    """Subscribes to all places, and returns the function that receives for a moment."""
    if server == "nats":

        async def note(message):
            received[int(message.data)] += 1
            await message.ack()

        stream = nats().jetstream(timeout=10)
        wait(stream.add_stream(name="all", subjects=places))
        wait(stream.subscribe("*", stream="all", cb=note, manual_ack=True))
        return lambda: wait(asyncio.sleep(0.01))
    if server == "amqp":
        own = channel()
        for place in places:
            own.queue_declare(place, durable=True)
            own.basic_consume(place, lambda _, it, __, n: (received.update([int(n)]), own.basic_ack(it.delivery_tag)))
        return lambda: own.connection.sleep(0.01)
    kafka = import_module("confluent_kafka")
    own = kafka.Consumer({"bootstrap.servers": mock_broker()[1], "group.id": "all", "fetch.wait.max.ms": 10})
    own.assign([kafka.TopicPartition(place, 0, 0) for place in places])
    return lambda: received.update(int(it.value()) for it in own.consume(100, 0.01) if not it.error())


def count(place, n):
    query = f"SELECT count(*) FROM {place} WHERE n = {n}"
    match server:
        case "postgres":
            return int(run(f"psql -qAtX {POSTGRES}disable", query))
        case "mysql":
            return int(run("mariadb --no-defaults --skip-ssl -Nh server -P 7000 -u app -psecret app", query))
        case "redis" | "cluster":
            return int(run(f"redis-cli -h server -p 7000 GET {place}:{n}").strip() or 0)
        case "http" | "h2c":
            return int(urllib.request.urlopen(f"http://server:7000/{place}/{n}").read())
        case "grpc":
            found = json.loads(run(f"etcdctl --endpoints server:7000 get -w json {place}/{n}"))
            return sum(it["version"] for it in found.get("kvs", []))
        case "mongodb":
            return mongodb()[place].count_documents({"n": n})
    deadline = time.monotonic() + 10
    while not received[n] and time.monotonic() < deadline:
        consumer()()
    # The first few may be delivered again.
    for _ in range(100 if place == "twice" and n < 30 else 0):
        consumer()()
    return received[n]


connect = {
    "pgjdbc": lambda: jdbc("jdbc:postgresql://server:7000/postgres?sslmode=disable"),
    "mariadbj": lambda: jdbc("jdbc:mariadb://server:7000/app?useServerPrepStmts=true"),
    "undici": lambda: program("node", f"{here}/web.js", "fetch"),
    "nodehttp": lambda: program("node", f"{here}/web.js", "http2"),
    "gohttp": lambda: program("env", f"SSL_CERT_FILE={cert}", f"{here}/web"),
    "curl": lambda: lambda place, n: run(f"curl -fsS --http2 --noproxy * -XPUT http://server:7000/{place}/{n}"),
    "etcdctl": lambda: lambda place, n: run(f"etcdctl --endpoints server:7000 put {place}/{n} x"),
}.get(client) or globals()[client]
while socket.socket().connect_ex(("server", 7000)):
    time.sleep(0.1)
write = connect()
for place in places:
    write(place, 0)
count(places[-1], 0)
ready = socket.create_server(("", 7000))
# The first place has by far the most faults.
for n, place in enumerate(itertools.cycle(places[:1] * 5 + places[1:]), 1):
    error = ""
    try:
        write(place, n)
    except Exception as failure:  # noqa: BLE001
        error = f"{failure!r}: {failure}"
        write = write if isinstance(failure, Refused) else connect()
    if error or place != places[0]:
        print(json.dumps({"place": place, "error": error, "count": count(place, n)}), flush=True)
    time.sleep(0.01)
