"""SAQ, which retries the jobs that it sweeps. As a program, this is the worker."""

import asyncio
import importlib

import background
import job

saq = importlib.import_module("saq")
queue = saq.Queue.from_url("redis://redis?socket_timeout=3&socket_connect_timeout=3")
status = job.status


async def perform(_: object, number: int) -> None:
    await asyncio.to_thread(job.perform, number)


def submit(number: int) -> None:
    if not background.wait_for(queue.enqueue("perform", number=number, timeout=3, retries=1000)):
        raise RuntimeError("the job was not enqueued")


if __name__ == "__main__":
    asyncio.run(saq.Worker(queue, [perform], concurrency=1, dequeue_timeout=1, timers={"sweep": 2}).start())
