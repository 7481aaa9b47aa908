"""Visits a page that counts its visits."""

from squall import Test, action, always, run, setup

visits: list[int] = []


@setup
def wait_for_the_counter(t: Test) -> None:
    t.http("GET", "web:8080/")


@action
def visit(t: Test) -> object:
    number = t.unique()
    visits.append(number)
    return t.http("POST", f"web:8080/{number}").body


@always
def the_counter_never_exceeds_the_requests(t: Test) -> None:
    counter = t.http("GET", "web:8080/").body
    assert counter <= len(visits), f"the counter is {counter} after {len(visits)} requests"


run()
