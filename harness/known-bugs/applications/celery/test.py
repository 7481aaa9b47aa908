"""Users order invoices."""

import time

from squall import Test, action, eventually, run, setup

accepted: set[int] = set()


def printed(t: Test) -> set[int]:
    return set(t.http("GET", "web:8080/invoices").body)


@setup
def wait_for_the_worker(t: Test) -> None:
    t.http("POST", "web:8080/invoices/0")
    if not printed(t):
        raise TimeoutError("the worker has not started")


@action(weight=3)
def order(t: Test) -> int:
    number = t.unique()
    t.http("POST", f"web:8080/invoices/{number}")
    accepted.add(number)
    return number


@action
def order_and_wait(t: Test) -> None:
    number = order(t)
    while number not in printed(t):
        if t.timeout < 0.2:
            raise TimeoutError(f"invoice {number} is not printed yet")
        time.sleep(0.1)


@eventually(within="25s")
def every_invoice_is_printed(t: Test) -> None:
    missing = sorted(set(accepted) - printed(t))
    assert not missing, f"these invoices were not printed: {missing}"


run()
