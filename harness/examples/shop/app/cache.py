"""A cache in Redis. It may be down, empty or out of date, so every error counts as a miss."""

import socket


def ask(command: str) -> str | None:
    try:
        with socket.create_connection(("cache", 6379), timeout=0.2) as server, server.makefile() as lines:
            server.sendall(f"{command}\r\n".encode())
            header = lines.readline()
            value = lines.readline() if header.startswith("$") and header != "$-1\n" else ""
            return value[:-1] if value.endswith("\n") else None
    except OSError:
        return None


def get(key: str) -> str | None:
    return ask(f"GET {key}")


def put(key: str, word: str) -> None:
    ask(f"SET {key} {word} EX 3600")
