"""Users order reports, and look at the snapshots."""

import time

from squall import Test, action, eventually, run, setup

ordered: set[int] = set()


@action
def newest_snapshot(t: Test) -> int:
    return int(max(t.http("GET", "web:8080/snapshots").body, default=0))


@setup
def wait_for_the_worker(t: Test) -> None:
    if not newest_snapshot(t):
        raise TimeoutError("the worker has not started")


@action(weight=4)
def order(t: Test) -> None:
    number = t.unique()
    t.http("POST", f"web:8080/reports/{number}")
    ordered.add(number)


@eventually(within="20s")
def every_report_is_built(t: Test) -> None:
    missing = sorted(set(ordered) - set(t.http("GET", "web:8080/reports").body))
    assert not missing, f"these reports were not built: {missing}"


@eventually(within="20s")
def the_snapshot_is_fresh(t: Test) -> None:
    age_s = time.time() - newest_snapshot(t)
    assert age_s < 3, f"the newest snapshot is {age_s:.0f} s old"


run()
