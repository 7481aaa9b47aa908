"""A counter of visits in Redis, through redis-py with its defaults."""

import importlib

server = importlib.import_module("redis").Redis(host="redis")


def submit(_: int) -> int:
    return int(server.incr("visits"))


def status() -> int:
    return int(server.get("visits") or 0)
