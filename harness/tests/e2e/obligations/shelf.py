"""A small correct server. Arguments: its address, its port and a flaw, most of which show after a restart."""

import itertools
import json
import os
import pathlib
import signal
import socket
import sys
import time

ip, port, flaw = sys.argv[1:4]
pid = pathlib.Path(f"{ip}.pid")
restarted = pid.exists()
pid.write_text(str(os.getpid()))
items = pathlib.Path("/tmp/items" if flaw == "elsewhere" else "items")
items.touch()
orders = itertools.count()

if flaw.startswith("drains"):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
if flaw == "drains-first" and restarted:
    sys.exit("error: shut the old version down cleanly")
if flaw == "dies-at-stop":
    signal.signal(signal.SIGTERM, lambda *_: os.kill(os.getpid(), signal.SIGSEGV))
if flaw == "starts-slowly" and restarted:
    time.sleep(3)


def answer(verb, argument=""):
    if verb == "audit":
        return (409, "spoilt") if restarted and flaw == "spoils" else (200, "fine")
    if verb == "order" and restarted and flaw == "jams":
        return 500, "the pool is exhausted"
    if verb == "order" and (flaw == "stutters" or restarted and flaw == "limps") and next(orders) % 10 < 7:
        return 500, "the connection is dead"
    if verb == "assert":
        record = {"id": "audit", "assert_type": argument, "condition": answer("audit")[0] == 200}
        with open(os.environ["ANTITHESIS_SDK_LOCAL_OUTPUT"], "a") as out:
            print(json.dumps({"antithesis_assert": record}), file=out)
    if verb == "add":
        with items.open("a") as out:
            out.write(f"{argument}\n")
    return 200, [int(item) for item in items.read_text().split()] if verb == "read" else "fine"


listener = socket.create_server((ip, int(port)))
print("the shelf is open", flush=True)
while True:
    with listener.accept()[0] as connection:
        try:
            status, body = answer(*connection.recv(9999).decode().split()[1][1:].split("/"))
            reason = "fine" if status == 200 else "no"
            connection.sendall(f"HTTP/1.0 {status} {reason}\r\n\r\n{json.dumps(body)}".encode())
        except (OSError, IndexError):
            pass
