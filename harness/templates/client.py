#!/usr/bin/env python3
"""A client for squall. One program serves all clients of a node (shared = true in system.toml).
It reads one operation per line, and answers each with a line, in any order:

    {"id":1,"f":"write","value":[3,7],"client":1}
    {"id":1,"type":"ok"}

Its store is a toy at the end of this file. To test yours: connect to it in `System`, call it in `perform`, and let system.toml
start it.
"""

import json
import os
import queue
import socket
import socketserver
import sys
import threading

IP = os.environ.get("SQUALL_IP", "127.0.0.1")  # the node that this client talks to
RUN = os.environ.get("SQUALL_RUN", "")  # in the keys, since a system may outlive a run
PORT = int(os.environ.get("SQUALL_PORT", 7000))
TIMEOUT_S = 4  # squall gives an operation up after 5 s


class System:
    """A connection to the store. Replace this by your own."""

    def __init__(self):
        self.lines = socket.create_connection((IP, PORT), timeout=TIMEOUT_S).makefile("rw")

    def ask(self, command, *arguments):
        print(command, *map(json.dumps, arguments), file=self.lines, flush=True)
        answer = self.lines.readline()
        if not answer.endswith("\n"):
            raise ConnectionResetError("the store ended the connection")
        return json.loads(answer)


def named(key):
    """The name of a key in the store: no run may read what an earlier one wrote."""
    return f"{RUN}/{key}"


def perform(system, f, value):
    """Carries out one operation. `ok` is for what took effect, `fail` for what surely did not and never will."""
    if f == "clean":  # after a run with --running: remove its keys
        system.ask("clean", named(""))
        return {"type": "ok"}
    #: register
    key, argument = value
    name = named(key)
    if f == "read":
        return {"type": "ok", "value": [key, system.ask("get", name)]}
    if f == "write":
        system.ask("set", name, argument)
        return {"type": "ok"}
    if f == "cas":  # a store without it answers {"type": "fail"}
        old, new = argument
        if system.ask("cas", name, old, new):
            return {"type": "ok"}
        return {"type": "fail", "error": "cas-mismatch"}
    #: set
    if f == "add":
        system.ask("add", named("all"), value)
        return {"type": "ok"}
    if f == "read":
        return {"type": "ok", "value": system.ask("members", named("all"))}
    #: counter
    if f == "add":
        system.ask("add", named("all"), value)
        return {"type": "ok"}
    if f == "read":
        return {"type": "ok", "value": system.ask("sum", named("all"))}
    #: queue
    if f == "enqueue":
        system.ask("push", named("all"), value)
        return {"type": "ok"}
    if f == "dequeue":  # null if the queue is empty
        return {"type": "ok", "value": system.ask("pop", named("all"))}
    #: txn
    if f == "txn":  # all steps or none: [["append", key, value], ["r", key, null], …]
        words = [word for f, key, argument in value for word in (f, named(key), argument)]
        results = system.ask("txn", *words)
        return {"type": "ok", "value": [[f, key, result] for (f, key, _), result in zip(value, results)]}
    #: end
    return {"type": "fail", "error": f"this client does not support {f}"}


def is_mistake(error):
    """Whether this client has raised an error itself, and not the connection or a driver."""
    is_of_python = isinstance(error, ValueError) or type(error).__module__ == "builtins"
    return is_of_python and not isinstance(error, (OSError, EOFError))


def serve(operations, output):
    """Performs the operations of one client on a connection of its own, until it gets None."""
    system = None
    for op in iter(operations.get, None):
        try:
            system = system or System()
            answer = perform(system, op["f"], op["value"])
        except ConnectionRefusedError as error:
            # Nothing was asked, so nothing was done.
            answer = {"type": "fail", "error": str(error), "lost_node": True}
        except Exception as error:
            if is_mistake(error):
                # The store may have sent nonsense. With these words the run cannot be valid.
                answer = {"type": "info", "error": f"mistake in the client: {error!r}"}
            else:
                # A read that brings nothing had no effect. Of all else nobody knows, and `fail` would be a lie.
                answer = {"type": "fail" if op["f"] == "read" else "info", "error": repr(error)}
                answer["lost_node"] = isinstance(error, OSError)  # the next client talks to another node
            system = None
        with output:
            print(json.dumps({"id": op["id"], **answer}), flush=True)


def main():
    clients, output = {}, threading.Lock()
    for line in sys.stdin:
        op = json.loads(line)
        client = op["client"]
        if client not in clients:
            clients[client] = queue.SimpleQueue()
            threading.Thread(target=serve, args=(clients[client], output), daemon=True).start()
        if op["f"] == "close":  # this client has ended, and expects no answer
            clients.pop(client).put(None)
        else:
            clients[client].put(op)


def toy():
    """The store: in memory, on one node. Delete it when you have your own."""
    lock = threading.Lock()
    values = {}

    def clean(command, prefix):
        for key in [key for key in values if key.startswith(prefix)]:
            del values[key]

    #: register
    def run(command, key, *arguments):
        if command == "get":
            return values.get(key)
        if command == "cas" and values.get(key) != arguments[0]:
            return False
        values[key] = arguments[-1]
        return True

    #: set
    def run(command, key, *arguments):
        values.setdefault(key, []).extend(arguments)
        return values[key]

    #: counter
    def run(command, key, *arguments):
        values[key] = values.get(key, 0) + sum(arguments)
        return values[key]

    #: queue
    def run(command, key, *arguments):
        elements = values.setdefault(key, [])
        elements.extend(arguments)
        return elements.pop(0) if command == "pop" and elements else None

    #: txn
    def run(command, *words):
        results = []
        for f, key, value in zip(words[::3], words[1::3], words[2::3]):
            if f == "append":
                values[key] = values.get(key, []) + [value]
            elif f == "w":
                values[key] = value
            results.append(values.get(key) if f == "r" else value)
        return results

    #: end
    class Connection(socketserver.StreamRequestHandler):
        def handle(self):
            for line in self.rfile:
                command, *arguments = line.decode().split()
                serve = clean if command == "clean" else run
                with lock:
                    answer = json.dumps(serve(command, *map(json.loads, arguments)))
                self.wfile.write(f"{answer}\n".encode())

    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer(("", PORT), Connection).serve_forever()


if __name__ == "__main__":
    toy() if sys.argv[1:] == ["toy"] else main()
