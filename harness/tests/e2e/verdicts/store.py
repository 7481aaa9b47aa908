"""A set and a queue over HTTP, which saves each element in a file. Its arguments are the habits that it has."""

import ctypes
import http.server
import json
import os
import sys
import time

habits = sys.argv[1].split("+")
if os.path.exists("log") and "hangs-at-restart" in habits:
    time.sleep(3600)
log = os.open("log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
os.fsync(log)
with open("log") as file:
    items = [int(word) for word in file.read().split()]
queue, drained_at = [], None


def save():
    if "syncfs" in habits:
        assert ctypes.CDLL(None).syncfs(log) == 0
    elif "sync" in habits:
        os.sync()
    elif "no-sync" not in habits:
        os.fsync(log)


def dequeue():
    """The first element is withheld: for ever, or until the queue has been idle for two seconds."""
    global drained_at
    if len(queue) > 1:
        return queue.pop(1)
    drained_at = drained_at or time.monotonic()
    if queue and "redelivers" in habits and time.monotonic() > drained_at + 2:
        habits.remove("redelivers")
        element, queue[0] = queue[0], None
        return element
    return None


class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self):
        global drained_at
        _, verb, value = self.path.split("/")
        status, result = 200, items
        if "chatty" in habits:
            try:
                print("." * 10_000, flush=True)
            except OSError:
                os._exit(1)
        if verb == "enqueue":
            queue.append(int(value))
            drained_at = None
        elif verb == "dequeue":
            result = dequeue()
        elif verb == "add":
            try:
                os.write(log, b"%d\n" % int(value))
                save()
                items.append(int(value))
            except OSError:
                if "exits" in habits:
                    os._exit(1)
                if "refuses" in habits:
                    habits.append("is-broken")
                status = 500
        body = json.dumps(result).encode()
        self.send_response(500 if "is-broken" in habits and verb == "add" else status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = answer

    def log_message(self, *_):
        pass


http.server.HTTPServer(("", 8000), Handler).serve_forever()
