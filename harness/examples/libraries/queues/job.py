"""The task that every queue runs. It is idempotent and never fails: it adds its number to a set in Redis."""

import importlib
import time

redis = importlib.import_module("redis")
server = redis.Redis(host="redis", socket_timeout=1, socket_connect_timeout=1)


def perform(number: int) -> None:
    while True:
        try:
            server.sadd("done", number)
            print(f"task {number} has run")
            return
        except redis.RedisError:
            time.sleep(0.2)


def status() -> list[int]:
    return [int(number) for number in server.smembers("done")]
