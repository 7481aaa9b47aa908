"""A video site: its jobs, its class of worker, and its web server."""

# The linter does not install the application's packages.
# mypy: disable-error-code="import-not-found,untyped-decorator,misc"

import time
from datetime import timedelta

from flask import Flask
from redis import Redis
from rq import Queue, Retry, Worker
from rq.command import send_stop_job_command
from rq.job import Job
from rq.scheduler import RQScheduler

store = Redis("redis", socket_timeout=2)
jobs = Queue(connection=store)
exports = Queue("exports", connection=store)
app = Flask(__name__)


class QuickWorker(Worker):
    """Shortens three waits of a minute or more, which are too long for a test, and which RQ 1.12 cannot configure."""

    maintained_at = 0.0

    @property
    def should_run_maintenance_tasks(self) -> bool:
        return time.monotonic() > self.maintained_at + 5

    def run_maintenance_tasks(self) -> None:
        self.maintained_at = time.monotonic()
        super().run_maintenance_tasks()

    def get_heartbeat_ttl(self, job: Job) -> int:
        return 5

    def register_birth(self) -> None:
        # Each queue has one worker, so a scheduler's lock can only be left from that worker's last life.
        self.connection.delete(*map(RQScheduler.get_locking_key, self.queue_names()))
        super().register_birth()


def work(name: str, seconds: float = 0.01) -> None:
    time.sleep(seconds)
    store.sadd("done", name)


@app.post("/videos/<name>")
def upload(name: str) -> object:
    jobs.enqueue(work, name, job_id=name, retry=Retry(3), job_timeout=5)
    return {}


@app.post("/reminders/<name>")
def remind(name: str) -> object:
    jobs.enqueue_in(timedelta(seconds=1), work, name, job_id=name, retry=Retry(3), job_timeout=5)
    return {}


@app.post("/exports/<name>")
def export(name: str) -> object:
    exports.enqueue(work, name, 2, job_id=name, job_timeout=10)
    return {}


@app.delete("/exports/<name>")
def stop(name: str) -> object:
    job = Job.fetch(name, store)
    if job.get_status() == "started":
        send_stop_job_command(store, name)
    else:
        job.cancel()
    return {}


@app.get("/jobs/<name>")
def status(name: str) -> object:
    return {"status": Job.fetch(name, store).get_status()}


@app.get("/ended")
def ended() -> object:
    """The jobs that are done, or that an operator finds among the failed ones."""
    jobs.started_job_registry.cleanup()
    return [name.decode() for name in store.smembers("done")] + jobs.failed_job_registry.get_job_ids()
