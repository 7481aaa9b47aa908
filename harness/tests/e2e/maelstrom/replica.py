#!/usr/bin/env python3
"""A totally available node for the workloads txn-rw-register, broadcast and echo.

It applies each request to its own state and tells every other node once, without waiting for an
answer. Before it answers an echo, it asks the service lin-tso for a timestamp.
"""

import json
import sys
from typing import Any

Body = dict[str, Any]


class Node:
    """The state of a node."""

    def __init__(self) -> None:
        self.name = ""
        self.others: list[str] = []
        self.messages: list[int] = []
        self.clock = 0
        # For each key: the Lamport time and the node of its last write, and the value.
        self.values: dict[int, tuple[int, str, int]] = {}
        self.echoes: dict[int, tuple[str, Body]] = {}

    def send(self, dest: str, body: Body) -> None:
        print(json.dumps({"src": self.name, "dest": dest, "body": body}), flush=True)

    def tell_others(self, body: Body) -> None:
        for node in self.others:
            self.send(node, body)

    def transact(self, steps: list[list[Any]]) -> None:
        self.clock += 1
        writes = {}
        for step in steps:
            f, key, value = step
            if f == "w":
                self.values[key] = (self.clock, self.name, value)
                writes[key] = value
            elif key in self.values:
                step[2] = self.values[key][2]
        self.tell_others({"type": "writes", "clock": self.clock, "writes": list(writes.items())})

    def handle(self, src: str, body: Body) -> None:
        reply = {"type": f"{body['type']}_ok", "in_reply_to": body.get("msg_id")}
        match body["type"]:
            case "init":
                self.name = body["node_id"]
                self.others = [node for node in body["node_ids"] if node != self.name]
            case "txn":
                self.transact(body["txn"])
                reply["txn"] = body["txn"]
            case "writes":
                self.clock = max(self.clock, body["clock"])
                for key, value in body["writes"]:
                    write = (body["clock"], src, value)
                    self.values[key] = max(write, self.values.get(key, write))
                return
            case "broadcast":
                self.messages.append(body["message"])
                self.tell_others({"type": "spread", "message": body["message"]})
            case "spread":
                self.messages.append(body["message"])
                return
            case "read":
                reply["messages"] = self.messages
            case "echo":
                self.clock += 1
                self.echoes[self.clock] = (src, {**reply, "echo": body["echo"]})
                self.send("lin-tso", {"type": "ts", "msg_id": self.clock})
                return
            case "ts_ok":
                src, reply = self.echoes.pop(body["in_reply_to"])
        self.send(src, reply)


def main() -> None:
    node = Node()
    for line in sys.stdin:
        message = json.loads(line)
        node.handle(message["src"], message["body"])


if __name__ == "__main__":
    main()
