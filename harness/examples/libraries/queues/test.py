"""Submits tasks to a job queue."""

import time

from squall import Test, action, eventually, run, setup

accepted: list[int] = []


@setup
def wait_for_the_worker(t: Test) -> None:
    if not t.http("GET", "web:8080/").body:
        t.http("POST", "web:8080/0")
        raise TimeoutError("no task has run yet")


@action
def submit(t: Test) -> None:
    time.sleep(0.15)  # One worker must keep up with all clients.
    number = t.unique()
    assert t.http("POST", f"web:8080/{number}").status == 200
    accepted.append(number)


@eventually(within="20s")
def every_accepted_task_runs(t: Test) -> None:
    numbers = list(accepted)
    missing = sorted(set(numbers) - set(t.http("GET", "web:8080/").body))
    assert not missing, f"task {missing[0]} never ran ({len(missing)} of {len(numbers)} did not)"


run()
