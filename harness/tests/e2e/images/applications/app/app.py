"""A small shop. It uses those of PostgreSQL, Redis and NATS that its variables name.

`app.py setup` prepares them and exits. `app.py serve` takes orders over HTTP, and fails without that preparation.
`app.py buy` keeps placing orders.
"""

import ctypes
import http.client
import http.server
import json
import os
import socket
import sys
import time


class Postgres:
    def __init__(self, url):
        self.url, self.libpq = url.encode(), ctypes.CDLL("libpq.so.5")
        self.libpq.PQconnectdb.restype = self.libpq.PQexec.restype = ctypes.c_void_p
        self.libpq.PQerrorMessage.restype = ctypes.c_char_p

    def run(self, statement):
        connection = ctypes.c_void_p(self.libpq.PQconnectdb(self.url))
        error = self.libpq.PQerrorMessage(connection)
        if not error:
            self.libpq.PQclear(ctypes.c_void_p(self.libpq.PQexec(connection, statement.encode())))
            error = self.libpq.PQerrorMessage(connection)
        self.libpq.PQfinish(connection)
        if error:
            raise OSError(error.decode())

    def set_up(self):
        self.run("CREATE TABLE orders (id serial PRIMARY KEY, placed timestamptz DEFAULT now())")

    def record(self):
        self.run("INSERT INTO orders DEFAULT VALUES")


class Redis:
    def __init__(self, host):
        self.host = host

    def run(self, command):
        with socket.create_connection((self.host, 6379), timeout=5) as server:
            server.sendall(f"{command}\r\n".encode())
            reply = server.makefile().readline()
        if not reply.startswith(":") or int(reply[1:]) == 0:
            raise OSError(f"{command}: {reply}")

    def set_up(self):
        self.run("RPUSH orders first")

    def record(self):
        self.run("RPUSHX orders next")


class Nats:
    def __init__(self, host):
        self.host = host

    def request(self, subject, body):
        with socket.create_connection((self.host, 4222), timeout=5) as server:
            request = f"PUB {subject} reply {len(body)}\r\n{body}\r\n"
            server.sendall(f'CONNECT {{"verbose":false}}\r\nSUB reply 1\r\n{request}'.encode())
            reply = next((line for line in server.makefile() if line.startswith("{")), "error: closed")
        if "error" in reply:
            raise OSError(f"{subject}: {reply}")

    def set_up(self):
        self.request("$JS.API.STREAM.CREATE.orders", json.dumps({"name": "orders", "subjects": ["orders"]}))

    def record(self):
        self.request("orders", "next")


KINDS = {"DATABASE_URL": Postgres, "REDIS_HOST": Redis, "NATS_HOST": Nats}
STORES = [kind(os.environ[name]) for name, kind in KINDS.items() if name in os.environ]


class Orders(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        try:
            for store in STORES:
                store.record()
            self.send_response(201)
            self.end_headers()
        except OSError as error:
            self.send_error(503, explain=str(error))


def setup():
    for store in STORES:
        store.set_up()
    print("the shop is set up")


def serve():
    http.server.ThreadingHTTPServer(("", 8000), Orders).serve_forever()


def buy():
    while True:
        api = http.client.HTTPConnection("api", 8000, timeout=10)
        try:
            api.request("POST", "/orders")
            print("order:", api.getresponse().status)
        except OSError as error:
            print("order:", error)
        api.close()
        time.sleep(0.5)


{"setup": setup, "serve": serve, "buy": buy}[sys.argv[1]]()
