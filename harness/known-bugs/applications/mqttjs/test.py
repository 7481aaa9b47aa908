"""Users adjust the heating. A command may be lost, and the user then sees that it was not confirmed."""

import time
import uuid

from squall import Test, action, eventually, run, setup


def is_obeyed(t: Test, command: object) -> bool:
    t.http("POST", f"hub:8080/commands/{command}")
    for _ in range(20):
        time.sleep(0.05)
        if t.http("GET", f"hub:8080/commands/{command}").body["confirmed"]:
            return True
    return False


@setup
def wait_for_the_thermostat(t: Test) -> None:
    if not is_obeyed(t, uuid.uuid4()):
        raise TimeoutError("the thermostat has not started")


@action
def adjust(t: Test) -> None:
    if not is_obeyed(t, t.unique()):
        raise TimeoutError("the command was not confirmed")


@eventually(within="20s")
def the_thermostat_obeys(t: Test) -> None:
    assert is_obeyed(t, uuid.uuid4()), "a command was not confirmed"


@eventually(within="20s")
def the_reading_is_fresh(t: Test) -> None:
    assert t.http("GET", "hub:8080/reading").body["fresh"], "the hub has had no reading for 2 s"


run()
