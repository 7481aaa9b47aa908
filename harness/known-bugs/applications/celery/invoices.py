"""Prints invoices in the background. Run by `celery` it is the worker, and run by `python3` the web server."""

# The linter does not install the application's packages.
# mypy: disable-error-code="import-not-found,import-untyped,untyped-decorator"

import json
from functools import partialmethod
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from celery import Celery
from kombu.transport.redis import QoS
from redis import Redis, RedisError

# Look for unacknowledged tasks every 10 s. No setting changes the default of 100 s, which is too long for a test.
QoS.restore_visible = partialmethod(QoS.restore_visible, interval=1, num=1000)

app = Celery("invoices", broker="redis://redis")
app.conf.update(
    task_acks_late=True,
    task_reject_on_worker_lost=True,
    broker_transport_options={"visibility_timeout": 5, "unacked_mutex_expire": 5},
)
store = Redis("redis", db=1)


@app.task(autoretry_for=(RedisError,), max_retries=None, default_retry_delay=1)
def print_invoice(number: int) -> None:
    store.sadd("printed", number)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.answer(print_invoice.delay(int(self.path.removeprefix("/invoices/"))).id)

    def do_GET(self) -> None:
        self.answer([int(number) for number in store.smembers("printed")])

    def handle(self) -> None:
        try:
            super().handle()
        except Exception as error:  # noqa: BLE001 (a failed request only closes its connection)
            self.log_error("%r", error)

    def answer(self, body: object) -> None:
        content = json.dumps(body).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()
