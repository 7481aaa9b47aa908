"""Customers place orders."""

from __future__ import annotations

from squall import Test, action, eventually, run, setup

placed: set[int] = set()


def missing(t: Test, results: str) -> list[int]:
    return sorted(set(placed) - set(t.http("GET", f"web:8080/{results}").body))


@setup
def wait_for_the_consumers(t: Test) -> None:
    if not placed:
        for number in range(8):
            t.http("POST", f"web:8080/orders/{number}")
        placed.update(range(8))
    if missing(t, "bills") or missing(t, "mails"):
        raise TimeoutError("the consumers have not started")


@action
def order(t: Test) -> None:
    number = t.unique()
    t.http("POST", f"web:8080/orders/{number}")
    placed.add(number)


@eventually(within="30s")
def every_order_is_billed(t: Test) -> None:
    orders = missing(t, "bills")
    assert not orders, f"these orders have no bill: {orders}"


@eventually(within="30s")
def every_order_is_confirmed(t: Test) -> None:
    orders = missing(t, "mails")
    assert not orders, f"these orders have no mail: {orders}"


run()
