"""Celery with late acknowledgements. As a program, this is the worker."""

import importlib

import job

app = importlib.import_module("celery").Celery(broker="redis://redis")
app.conf.update(
    task_acks_late=True,
    task_reject_on_worker_lost=True,
    worker_prefetch_multiplier=1,
    broker_connection_max_retries=None,
    broker_transport_options={
        "visibility_timeout": 3,
        "unacked_restore_interval": 1,
        "unacked_restore_throttle": 1,
        "unacked_mutex_expire": 3,
        "health_check_interval": 2,
        "socket_timeout": 3,
        "socket_connect_timeout": 3,
    },
)
task = app.task(job.perform, name="perform")
status = job.status


def submit(number: int) -> None:
    task.delay(number)


if __name__ == "__main__":
    app.worker_main(["worker", "--concurrency=1", "--without-mingle", "--without-gossip", "--without-heartbeat"])
