"""Charges and ships the orders from the queue, and sends those again whose messages were lost."""

import contextlib
import pathlib
import time

import database
from bugs import BUG
from messages import Queue


def ship(orders: list[int]) -> None:
    """A message can arrive twice, so only an order that changes its state is charged."""
    with database.transaction() as sql:
        numbers = "{" + ",".join(map(str, orders)) + "}"
        rows = sql("UPDATE orders SET state = 'shipped' WHERE id = ANY($1) AND state = 'placed' RETURNING id", numbers)
        due = orders if BUG == "double-charge" else [int(order) for (order,) in rows]
        sql("INSERT INTO charges SELECT unnest($1::bigint[])", "{" + ",".join(map(str, due)) + "}")
        sql("DELETE FROM outbox WHERE order_id = ANY($1)", numbers)
    for order in due:
        print(f"order {order} is charged and shipped")


def work(queue: Queue) -> None:
    queue.subscribe()
    ship(queue.receive())
    pathlib.Path("/tmp/subscribed").touch()
    waiting: set[int] = set()
    while True:
        for _ in range(20):
            time.sleep(0.05)
            if orders := queue.receive():
                ship(orders)
        with database.transaction() as sql:
            outbox = {int(order) for (order,) in sql("SELECT order_id FROM outbox ORDER BY order_id LIMIT 5000")}
        queue.publish(sorted(outbox & waiting))
        waiting = outbox


while True:
    try:
        with contextlib.closing(Queue(timeout=2)) as connection:
            work(connection)
    except OSError as error:
        print(f"starting again after an error: {error}")
        time.sleep(0.5)
