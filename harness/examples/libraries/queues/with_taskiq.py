"""Taskiq with the broker that has acknowledgements. As a program, this is the worker."""

import importlib
import os
import sys

import background
import job

broker = importlib.import_module("taskiq_redis").RedisStreamBroker(
    "redis://redis",
    consumer_id="0",
    idle_timeout=3000,
    unacknowledged_lock_timeout=3,
    xread_block=1000,
    socket_timeout=3,
)
task = broker.register_task(job.perform, task_name="perform")
status = job.status


def submit(number: int) -> None:
    background.wait_for(task.kiq(number))


if __name__ == "__main__":
    os.execl(sys.executable, sys.executable, "-m", "taskiq", "worker", "with_taskiq:broker", "--workers=1")
