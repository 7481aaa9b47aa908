#!/usr/bin/env python3
"""An echo node that also sends numbered messages to the other of two nodes, and logs the numbers that it receives."""

import itertools
import json
import sys
import threading
import time

lock = threading.Lock()


def send(src, dest, body):
    with lock:
        print(json.dumps({"src": src, "dest": dest, "body": body}), flush=True)


def count(src, dest):
    for number in itertools.count():
        # Some messages are too long for one datagram.
        send(src, dest, {"type": "count", "number": number, "padding": "x" * (70_000 if number % 40 == 39 else 0)})
        time.sleep(0.05)


for line in sys.stdin:
    message = json.loads(line)
    body, own = message["body"], message["dest"]
    if body["type"] == "count":
        print("received", body["number"], file=sys.stderr, flush=True)
        continue
    if body["type"] == "init":
        threading.Thread(target=count, args=(own, "n1" if own == "n0" else "n0"), daemon=True).start()
    send(own, message["src"], {**body, "type": body["type"] + "_ok", "in_reply_to": body["msg_id"]})
