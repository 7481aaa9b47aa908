"""POST /ORDER charges an order. GET answers how often each order was charged."""

import collections
import http.server
import json

charges = collections.Counter()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        charges[self.path[1:]] += 1
        print("charged", self.path[1:], flush=True)
        self.answer("charged")

    def do_GET(self):
        self.answer(dict(charges))

    def answer(self, body):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


http.server.ThreadingHTTPServer(("", 8080), Handler).serve_forever()
