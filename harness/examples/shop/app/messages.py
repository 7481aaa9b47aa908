"""A queue of order numbers in NATS. It stores nothing: a message is lost if no worker is connected."""

import re
import socket


class Queue:
    def __init__(self, timeout: float) -> None:
        self.server = socket.create_connection(("queue", 4222), timeout)
        self.unread = b""
        self.server.sendall(b'CONNECT {"verbose":false}\r\n')

    def close(self) -> None:
        self.server.close()

    def subscribe(self) -> None:
        self.server.sendall(b"SUB orders workers 1\r\n")

    def publish(self, order: int) -> None:
        self.server.sendall(f"PUB orders {len(str(order))}\r\n{order}\r\n".encode())

    def receive(self) -> list[int]:
        """Returns the orders that have arrived. It waits for the server's answer, so it notices a dead connection."""
        self.server.sendall(b"PING\r\n")
        while b"PONG\r\n" not in self.unread:
            data = self.server.recv(1 << 16)
            if not data:
                raise ConnectionError("the queue has closed the connection")
            self.unread += data
        lines, _, self.unread = self.unread.partition(b"PONG\r\n")
        self.server.sendall(b"PONG\r\n" * lines.count(b"PING\r\n"))
        return [int(order) for order in re.findall(rb"MSG orders .*\n(\d+)\r\n", lines)]
