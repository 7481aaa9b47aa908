"""brokers.py CASE...: shows what librdkafka's clients see of each error, from its mock cluster and from squall.

The topic `mock-CASE` gets the error from the mock cluster. The topic `squall-CASE` is used until a fault hits it.
"""

import ctypes
import glob
import itertools
import json
import logging
import re
import socket
import sys
import time

import confluent_kafka as kafka

PRODUCE, OFFSET_COMMIT, OFFSET_FETCH = 0, 8, 9
CODES = {
    "not-leader": (PRODUCE, kafka.KafkaError.NOT_LEADER_FOR_PARTITION),
    "not-enough-replicas": (PRODUCE, kafka.KafkaError.NOT_ENOUGH_REPLICAS),
    "appended": (PRODUCE, kafka.KafkaError.NOT_ENOUGH_REPLICAS_AFTER_APPEND),
    "rebalance": (OFFSET_COMMIT, kafka.KafkaError.REBALANCE_IN_PROGRESS),
    "evicted": (OFFSET_COMMIT, kafka.KafkaError.UNKNOWN_MEMBER_ID),
    "evicted-consumer": (OFFSET_COMMIT, kafka.KafkaError.UNKNOWN_MEMBER_ID),
    "not-coordinator": (OFFSET_FETCH, kafka.KafkaError.NOT_COORDINATOR),
}

library = ctypes.CDLL(glob.glob(kafka.__path__[0] + ".libs/librdkafka*")[0])
for function in ("conf_new", "new", "mock_cluster_new"):
    getattr(library, f"rd_kafka_{function}").restype = ctypes.c_void_p
library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
configuration = ctypes.c_void_p(library.rd_kafka_conf_new())
owner = ctypes.c_void_p(library.rd_kafka_new(0, configuration, ctypes.create_string_buffer(200), 200))
cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(owner, 1))
library.rd_kafka_mock_group_initial_rebalance_delay_ms(cluster, 0)
SERVERS = {"bootstrap.servers": library.rd_kafka_mock_cluster_bootstraps(cluster).decode()}


class Log(logging.Handler):
    """Collects the errors that the broker has sent. The producer retries some of them without reporting them."""

    def emit(self, record):
        errors.extend(re.findall(r"encountered error: (Broker: .*?) \(actions", record.getMessage()))


def produce(topic, padding=0):
    """Returns the broker's error, if there was one."""
    errors.clear()
    producer.produce(topic, b"x" + bytes(padding))
    producer.flush()
    producer.poll(0)
    return "".join(errors)


def receive(consumer):
    while not (message := consumer.poll(0.1)) or message.error():
        pass
    return message


def produces(topic, consumer, provoke):
    provoke()
    for succeeded in itertools.count():
        # The relay reads only the start of such a long request.
        if error := produce(topic, 100_000):
            _, end = consumer.get_watermark_offsets(kafka.TopicPartition(topic, 0))
            return {"error": error, "is_stored": end > succeeded, "goes_on": not produce(topic)}
        time.sleep(0.1)


def commits(topic, consumer, provoke):
    consumer.subscribe([topic])
    provoke()
    while True:
        produce(topic)
        message = receive(consumer)
        try:
            consumer.commit(message, asynchronous=False)
        except kafka.KafkaException as failure:
            error = failure.args[0].name()
            break
    is_stored = consumer.committed([kafka.TopicPartition(topic, 0)])[0].offset > message.offset()
    if error == "UNKNOWN_MEMBER_ID":
        is_redelivered = receive(consumer).offset() == message.offset()
        return {"error": error, "is_stored": is_stored, "is_redelivered": is_redelivered}
    produce(topic)
    committed = consumer.commit(receive(consumer), asynchronous=False)
    return {"error": error, "is_stored": is_stored, "goes_on": bool(committed)}


def asks(topic, consumer, provoke):
    provoke()
    partitions = [kafka.TopicPartition(topic, 0)]
    while True:
        try:
            consumer.committed(partitions)
        except kafka.KafkaException as failure:
            return {"error": failure.args[0].name(), "goes_on": not consumer.committed(partitions)[0].error}
        time.sleep(0.1)


errors, log = [], logging.getLogger("producer")
log.setLevel(logging.DEBUG)
log.addHandler(Log())
producer = kafka.Producer({**SERVERS, "retries": 0, "debug": "msg", "logger": log})
ready = socket.create_server(("", 7000))
for source, case in itertools.product(["mock", "squall"], sys.argv[1:]):
    topic, (api, code) = f"{source}-{case}", CODES[case]
    library.rd_kafka_mock_topic_create(cluster, topic.encode(), 1, 1)
    settings = {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    # With the newer protocol, only a real eviction makes a consumer join again, so the classic one is its reference.
    if topic == "squall-evicted-consumer":
        settings["group.protocol"] = "consumer"
    else:
        # A rebalance of the mock cluster takes almost as long as a session.
        settings["session.timeout.ms"] = 10_000
    consumer = kafka.Consumer({**SERVERS, **settings})

    def provoke(count=int(source == "mock"), api=api, code=code):
        if count:
            library.rd_kafka_mock_push_request_errors_array(cluster, api, count, (ctypes.c_int * 1)(code))

    seen = {PRODUCE: produces, OFFSET_COMMIT: commits, OFFSET_FETCH: asks}[api](topic, consumer, provoke)
    print(json.dumps({"topic": topic, "seen": seen}), flush=True)
    consumer.close()
time.sleep(1e6)
