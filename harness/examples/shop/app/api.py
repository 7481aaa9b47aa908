"""The shop's HTTP interface."""

import contextlib
import http.server
import json
import re
import socketserver
from typing import Any

import cache
import database
from bugs import BUG
from messages import Queue

Response = tuple[int, object]


def place_order(order: int, item: str) -> Response:
    """The customer chooses the order's number, so a request can be repeated."""
    with database.transaction() as sql:
        if BUG == "early-ack":
            sql("SET LOCAL synchronous_commit = off")
        lock = "" if BUG == "oversell" else "FOR UPDATE"
        stock = sql(f"SELECT count FROM stock WHERE item = $1 {lock}", item)
        if not stock:
            return 404, "no such item"
        if not sql("SELECT id FROM orders WHERE id = $1", order):
            if int(stock[0][0]) <= 0:
                return 409, "sold out"
            stock = sql("UPDATE stock SET count = count - 1 WHERE item = $1 RETURNING count", item)
            sql("INSERT INTO orders VALUES ($1, $2, 'placed')", order, item)
            if BUG != "dual-write":
                sql("INSERT INTO outbox VALUES ($1)", order)
    print(f"order {order} is placed")
    # If this message is lost, the worker sends it again from the outbox.
    with contextlib.suppress(OSError), contextlib.closing(Queue(timeout=0.5)) as queue:
        queue.publish([order])
        queue.receive()
    return 201, {"left": int(stock[0][0])}


def show_order(order: int) -> Response:
    if state := cache.get(f"order:{order}"):
        return 200, state
    with database.transaction() as sql:
        rows = sql("SELECT state FROM orders WHERE id = $1", order)
    if not rows:
        return 404, "no such order"
    # Only the final state is cached, since it cannot go out of date.
    if rows[0][0] == "shipped" or BUG == "stale-cache":
        cache.put(f"order:{order}", rows[0][0])
    return 200, rows[0][0]


def deliver(item: str, count: int) -> Response:
    with database.transaction() as sql:
        rows = sql("UPDATE stock SET count = count + $2 WHERE item = $1 RETURNING count", item, count)
    return (200, {"left": int(rows[0][0])}) if rows else (404, "no such item")


def list_charges() -> Response:
    with database.transaction() as sql:
        rows = sql("SELECT order_id, count(*) FROM charges GROUP BY order_id")
    return 200, {order: int(times) for order, times in rows}


def route(request: str, body: Any) -> Response:
    if request == "POST /orders":
        return place_order(int(body["id"]), body["item"])
    if request == "POST /deliveries":
        return deliver(body["item"], int(body["count"]))
    if request == "GET /charges":
        return list_charges()
    if order := re.fullmatch(r"GET /orders/(\d+)", request):
        return show_order(int(order[1]))
    return 404, "no such page"


class Handler(http.server.BaseHTTPRequestHandler):
    timeout = 10

    def answer(self) -> None:
        try:
            length = int(self.headers.get("Content-Length", 0))
            content = self.rfile.read(length)
            status, body = route(f"{self.command} {self.path}", json.loads(content) if length else None)
        except (KeyError, TypeError, ValueError) as error:
            status, body = 400, repr(error)
        except OSError as error:
            print(f"{self.command} {self.path}: {error}")
            status, body = 503, str(error)
        content = json.dumps(body).encode()
        with contextlib.suppress(OSError):
            self.send_response_only(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

    do_GET = do_POST = answer


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 256


Server(("", 8080), Handler).serve_forever()
