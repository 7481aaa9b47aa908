"""A correct queue of jobs. A job takes the seconds in the argument, but 20 times as long after a restart."""

import contextlib
import json
import os
import sqlite3
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

TAKES = float(sys.argv[1]) * (20 if os.path.exists("jobs.db") else 1)
STARTED = time.monotonic()
accepted_at = {}


def sql(statement, *values):
    with contextlib.closing(sqlite3.connect("jobs.db", isolation_level=None)) as connection:
        connection.execute("PRAGMA synchronous = EXTRA")
        return connection.execute(statement, values).fetchall()


class Handler(BaseHTTPRequestHandler):
    timeout = 1

    def do_POST(self):
        job = int(self.path[1:])
        accepted_at[job] = time.monotonic()
        sql("INSERT OR IGNORE INTO jobs VALUES (?)", job)
        self.answer(job)

    def do_GET(self):
        due = time.monotonic() - TAKES
        self.answer([job for (job,) in sql("SELECT id FROM jobs") if accepted_at.get(job, STARTED) < due])

    def answer(self, value):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())

    def log_message(self, *_):
        pass


sql("CREATE TABLE IF NOT EXISTS jobs (id INTEGER PRIMARY KEY)")
# Without threads: Python waits for ever for one that runs out of memory while it starts.
HTTPServer.request_queue_size = 128
HTTPServer(("", 8080), Handler).serve_forever()
