"""Small programs, chosen by the first argument.

ledger: applies every request, and answers with the time at which it did.
probe:  calls the ledger at each path of the other arguments in turn, and prints the outcome.
front:  charges through the ledger. Its planted bug: it repeats the request after any error.
chain:  reserves and then charges. Its planted bugs: after an error at either step, it reports success.
locker: reserves, and charges under a lock. Its planted bug: it keeps the lock after an error.
upload: sends a gigabyte to the ledger at its first request.
"""

import collections
import contextlib
import functools
import http.client
import http.server
import json
import os
import pathlib
import socketserver
import sys
import threading
import time
import zlib

charges = collections.Counter()
lock = threading.Lock()


def say(**fields):
    sys.stdout.write(json.dumps(fields) + "\n")
    sys.stdout.flush()


def post(path, body, timeout):
    connection = http.client.HTTPConnection("ledger", 7000, timeout=timeout)
    try:
        connection.request("POST", path, body)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


@functools.cache
def upload():
    block, outcome = os.urandom(1 << 20), "answered"
    connection = http.client.HTTPConnection("ledger", 7000)
    connection.request("PUT", "/file", [block] * 1024, {"Content-Length": 1 << 30})
    try:
        connection.getresponse()
    except ConnectionResetError:
        outcome = "reset"
    agent = pathlib.Path(f"/proc/{os.getppid()}")
    assert "relay\n" in [name.read_text() for name in agent.glob("task/*/comm")]
    peak = (agent / "status").read_text().split("VmHWM:")[1].split()[0]
    say(crc=checksum([block] * 1024), outcome=outcome, agent_kib=int(peak))


def checksum(blocks):
    return functools.reduce(lambda crc, block: zlib.crc32(block, crc), blocks, 0)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.reply(charges)

    def do_PUT(self):
        say(crc=checksum(self.rfile.read(1 << 20) for _ in range(1024)))
        self.reply(None)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if sys.argv[1] == "front":
            try:
                post("/charges", body, 30)
            except OSError:
                post("/charges", body, 30)
        elif sys.argv[1] == "chain":
            with contextlib.suppress(OSError):
                if post("/reservations", f"reserve {body}", 30)[0] == 200:
                    post("/charges", body, 30)
        elif sys.argv[1] == "locker":
            post("/reservations", f"reserve {body}", 30)
            if not lock.acquire(blocking=False):
                self.send_error(503)
                return
            post("/charges", body, 30)
            lock.release()
        elif sys.argv[1] == "upload":
            upload()
        elif body:
            charges[body] += 1
            say(applied=body)
        self.reply(time.time())

    def reply(self, value):
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n" + json.dumps(value).encode())


def probe(path):
    began = time.time()
    name = f"{path} {began}"
    say(began=name)
    try:
        status, body = post(f"/{path}", name, 0.3 if path.endswith(("silent", "forever")) else 30)
    except OSError as error:
        return say(ended=name, outcome="time-out" if isinstance(error, TimeoutError) else "reset")
    applied = float(body or began)
    late = "late request" if applied - began > 0.5 else "late reply" if time.time() - applied > 0.5 else None
    say(ended=name, outcome=late or str(status))


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128


server = Server(("", 7000), Handler)
while sys.argv[1] == "probe":
    for each in sys.argv[2:]:
        probe(each)
        time.sleep(0.02)
server.serve_forever()
