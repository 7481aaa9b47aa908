"""Builds reports on request, and takes a snapshot every two seconds. The argument is `web` or `worker`."""

# The linter does not install the application's packages.
# mypy: disable-error-code="import-not-found,untyped-decorator"

import asyncio
import logging
import sys

from flask import Flask
from procrastinate import App, PsycopgConnector

queue = App(connector=PsycopgConnector(conninfo="postgresql://postgres@db/postgres?sslmode=disable&connect_timeout=2"))
web = Flask(__name__)


@queue.task(name="report", retry=True)
async def build_report(number: int) -> None:
    await asyncio.sleep(0.01)


@queue.periodic(cron="* * * * * */2")
@queue.task(name="snapshot")
async def take_snapshot(timestamp: int) -> None:
    await asyncio.sleep(0.01)


@queue.periodic(cron="* * * * * */5")
@queue.task(name="retry")
async def retry_stalled_jobs(timestamp: int) -> None:
    for job in await queue.job_manager.get_stalled_jobs(seconds_since_heartbeat=6):
        await queue.job_manager.retry_job(job)


def succeeded(task: str, argument: str) -> list[int]:
    return [job.task_kwargs[argument] for job in queue.job_manager.list_jobs(task=task, status="succeeded")]


@web.post("/reports/<int:number>")
def order(number: int) -> object:
    return {"job": build_report.defer(number=number)}


@web.get("/reports")
def reports() -> object:
    return succeeded("report", "number")


@web.get("/snapshots")
def snapshots() -> object:
    return succeeded("snapshot", "timestamp")


async def work() -> None:
    async with queue.open_async():
        if not await queue.check_connection_async():
            await queue.schema_manager.apply_schema_async()
        await queue.run_worker_async(concurrency=2, update_heartbeat_interval=2, stalled_worker_timeout=6)


logging.basicConfig(level=logging.INFO)
if sys.argv[1] == "worker":
    asyncio.run(work())
else:
    with queue.open():
        web.run("0.0.0.0", 8080)
