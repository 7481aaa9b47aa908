"""A cache in Redis. It may be down, empty or out of date, so every error counts as a miss."""

import contextlib
import socket
import time
from collections.abc import Iterator


def ask(*commands: str) -> list[str | None]:
    """Sends the commands at once, and returns a reply for each."""
    replies: list[str | None] = [None] * len(commands)
    if not commands:
        return replies
    with contextlib.suppress(OSError), socket.create_connection(("cache", 6379), timeout=0.5) as server:
        server.sendall("".join(f"{command}\r\n" for command in commands).encode())
        with server.makefile() as lines:
            for index in range(len(commands)):
                line = lines.readline()
                if line.startswith("$") and line != "$-1\n":
                    line = "+" + lines.readline()
                if line.startswith("+") and line.endswith("\n"):
                    replies[index] = line[1:-1]
    return replies


def get(orders: list[int]) -> dict[int, str]:
    states = ask(*(f"GET order:{order}" for order in orders))
    return {order: state for order, state in zip(orders, states) if state}


def put(states: dict[int, str], replace: bool = False) -> None:
    ask(*(f"SET order:{order} {state} EX 3600 {'' if replace else 'NX'}" for order, state in states.items()))


@contextlib.contextmanager
def lock(name: str) -> Iterator[None]:
    """The lock expires, so that a holder that has crashed does not block the others."""
    while ask(f"SET lock:{name} held NX PX 2000") != ["OK"]:
        time.sleep(0.05)
    try:
        yield
    finally:
        ask(f"DEL lock:{name}")
