"""Workers beside a Redis, chosen by the first argument. With the second argument `buggy` each has a planted bug.

scheduler: reads a key regularly. The bug: an error ends its thread. Otherwise it backs off.
poller:    reads another. The bug: it has no time-out.
listener:  subscribes. The bug: it does not do so again on a new connection.
greeter:   waits a moment for its peers whenever it has connected, and then subscribes. It has no bug.
holder:    renews a lease. After an error it leaves that to its other replica, which is no bug.
sender:    writes to one connection until that fails. The bug: it never looks for a reply.
reader:    finishes orders, and retries after a time-out. The bug: a timer saves its position in the middle of an order.
skipper:   finishes orders. The bug: it skips one after any error.
suite:     a test that holds an application, which repeats a push after any error.
"""

import contextlib
import socket
import sys
import threading
import time
import uuid

role, is_buggy = sys.argv[1], "buggy" in sys.argv
host = sys.argv[2] if role in ("suite", "order", "audit", "beats") else "redis"


def send(words, timeout):
    link = socket.create_connection((host, 6379), timeout)
    link.sendall("".join([f"*{len(words)}\r\n", *(f"${len(str(it))}\r\n{it}\r\n" for it in words)]).encode())
    return link


def redis(*words, timeout=2):
    with send(words, timeout) as link:
        reply = link.recv(999).decode().split()
    if not reply or reply[0].startswith("-"):
        raise OSError(reply)
    return "" if reply[-1] == "$-1" else reply[-1].lstrip(":+")


def insist(*words, timeout=2):
    while True:
        with contextlib.suppress(OSError):
            return redis(*words, timeout=timeout)
        time.sleep(0.05)


def scheduler():
    while True:
        time.sleep(0.2)
        try:
            redis("ZCARD", "due")
        except OSError:
            if is_buggy:
                raise
            time.sleep(4)


def poller():
    while True:
        time.sleep(0.2)
        insist("LLEN", "jobs", timeout=None if is_buggy else 4)


def listener():
    while True:
        with contextlib.suppress(OSError), send(["SUBSCRIBE", "news"], None) as link:
            while link.recv(999):
                pass
        if is_buggy:
            return
        time.sleep(0.1)


def greeter():
    while True:
        insist("BRPOP", "greetings", 0.1)
        with contextlib.suppress(OSError), send(["SUBSCRIBE", "news"], None) as link:
            while link.recv(999):
                pass


def holder():
    while not insist("SET", "lease", 1, "NX", "PX", 1000):
        time.sleep(0.2)
    with contextlib.suppress(OSError):
        while True:
            redis("PEXPIRE", "lease", 1000)
            time.sleep(0.2)


def publisher():
    while True:
        time.sleep(0.2)
        insist("PUBLISH", "news", "hello")


def sender():
    while True:
        with contextlib.suppress(OSError), send(["PING"], 600) as link:
            while True:
                time.sleep(0.2)
                link.sendall(b"*2\r\n$4\r\nINCR\r\n$5\r\nbeats\r\n")


def reader():
    position = int(insist("GET", "position") or 0)

    def save():
        while is_buggy:
            time.sleep(3)
            insist("SET", "position", position)

    threading.Thread(target=save).start()
    while True:
        while position < int(insist("GET", "orders") or 0):
            position += 1
            insist("SADD", "done", position)
        time.sleep(0.1)


def skipper():
    position = int(insist("SCARD", "done"))
    while True:
        while position < int(insist("GET", "orders") or 0):
            position += 1
            with contextlib.suppress(OSError):
                (redis if is_buggy else insist)("SADD", "done", position)
        time.sleep(0.1)


if role == "order":
    insist("INCR", "orders")
    time.sleep(0.1)
elif role == "suite":
    insist("RPUSH", f"mails:{uuid.uuid4()}", "welcome")
    time.sleep(0.1)
elif role == "beats":
    before = insist("GET", "beats")
    time.sleep(1)
    sys.exit(insist("GET", "beats") == before)
elif role == "audit" and sys.argv[3] == "orders":
    sys.exit(insist("GET", "orders") != insist("SCARD", "done"))
elif role == "audit":
    script = "local n = 0 for _, k in ipairs(redis.call('KEYS', 'mails:*')) do n = n + redis.call('LLEN', k) - 1 end return n"
    sys.exit(insist("EVAL_RO", script, 0) != "0")
else:
    insist("PING")
    threading.Thread(target=globals()[role]).start()
    gate = socket.create_server(("", 6379))
    while True:
        gate.accept()
