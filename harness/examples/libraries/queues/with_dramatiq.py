"""Dramatiq, which always acknowledges a message after its task. As a program, this is the worker."""

import importlib
import os
import sys

import job

broker = importlib.import_module("dramatiq.brokers.redis").RedisBroker(
    host="redis", socket_timeout=3, heartbeat_timeout=3000, maintenance_chance=1_000_000
)
dramatiq = importlib.import_module("dramatiq")
dramatiq.set_broker(broker)
task = dramatiq.actor(job.perform)
status = job.status


def submit(number: int) -> None:
    task.send(number)


if __name__ == "__main__":
    os.execl(sys.executable, sys.executable, "-m", "dramatiq", "with_dramatiq", "--processes=1", "--threads=2")
