"""Three small programs, chosen by the first argument.

ledger: applies every request, and answers with the time at which it did.
probe:  calls the ledger at each path of the other arguments in turn, and prints the outcome.
front:  charges through the ledger. Its planted bug: it repeats the request after any error.
"""

import collections
import http.client
import http.server
import json
import socketserver
import sys
import time

charges = collections.Counter()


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


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.reply(charges)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if sys.argv[1] == "front":
            try:
                post("/charges", body, 30)
            except OSError:
                post("/charges", body, 30)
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
        status, body = post(f"/{path}", name, 0.3 if "silent" in path else 30)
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
