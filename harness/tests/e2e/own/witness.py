"""Logs each request on one line, and answers it in HTTP."""

import contextlib
import socket

with socket.create_server(("", 8080)) as server:
    while True:
        with server.accept()[0] as connection, contextlib.suppress(OSError):
            print(*connection.recv(4096).decode().split(), flush=True)
            connection.sendall(b"HTTP/1.0 200 OK\r\n\r\nseen\n")
