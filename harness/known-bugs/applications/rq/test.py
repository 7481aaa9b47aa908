"""Users upload videos, ask for reminders, and start and stop exports."""

import time
import uuid

from squall import Test, action, eventually, run, setup

videos: set[str] = set()
reminders: set[str] = set()


def status(t: Test, job: str) -> str:
    return str(t.http("GET", f"web:8080/jobs/{job}").body["status"])


def status_after(t: Test, job: str, passing: str) -> str:
    """Waits up to 3 s for a job to leave a status."""
    deadline = time.monotonic() + 3
    while (found := status(t, job)) == passing and time.monotonic() < deadline:
        time.sleep(0.1)
    return found


def check_ended(t: Test, jobs: set[str]) -> None:
    missing = sorted(set(jobs) - set(t.http("GET", "web:8080/ended").body))
    assert not missing, f"{missing[0]} is still {status(t, missing[0])}; {len(missing)} jobs have not ended"


@setup
def wait_for_the_worker(t: Test) -> None:
    t.http("POST", "web:8080/videos/first")
    if status_after(t, "first", "queued") == "queued":
        raise TimeoutError("the worker has not started")


@action(weight=4)
def upload(t: Test) -> None:
    name = f"video-{t.unique()}"
    t.http("POST", f"web:8080/videos/{name}")
    videos.add(name)


@action(weight=2)
def remind(t: Test) -> None:
    name = f"reminder-{t.unique()}"
    t.http("POST", f"web:8080/reminders/{name}")
    reminders.add(name)


@action
def start_and_stop_an_export(t: Test) -> None:
    name = f"export-{t.unique()}"
    t.http("POST", f"web:8080/exports/{name}")
    time.sleep(0.2)
    t.http("DELETE", f"web:8080/exports/{name}")


@eventually(within="20s")
def every_video_is_encoded(t: Test) -> None:
    check_ended(t, videos)


@eventually(within="20s")
def every_reminder_is_sent(t: Test) -> None:
    check_ended(t, reminders)


@eventually(within="20s")
def an_export_can_be_stopped(t: Test) -> None:
    name = f"export-{uuid.uuid4()}"
    t.http("POST", f"web:8080/exports/{name}")
    before = status_after(t, name, "queued")
    t.http("DELETE", f"web:8080/exports/{name}")
    assert before == "started", f"the export has not started, but is {before}"
    after = status_after(t, name, "started")
    assert after == "stopped", f"the export was not stopped, but is {after}"


run()
