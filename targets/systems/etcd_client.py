"""A client of etcd for squall: operations as JSON lines, carried out through etcd's JSON gateway."""

import base64
import http.client
import json
import os
import sys

PORT = int(os.environ.get("SQUALL_PORT", 2379))
TIMEOUT_S = 4
# Each run has keys of its own.
PREFIX = f"squall/{os.environ.get('SQUALL_RUN', '')}"


def encode(value):
    return base64.b64encode(json.dumps(value).encode()).decode()


def decode(text):
    return json.loads(base64.b64decode(text))


def key(name):
    return base64.b64encode(f"{PREFIX}/{name}".encode()).decode()


class EtcdError(Exception):
    """etcd has answered with an error."""


class Etcd:
    def __init__(self, ip):
        self.ip = ip
        self.connection = None

    def call(self, path, body):
        """The answer's JSON. Raises what went wrong; a connection that broke is made anew the next time."""
        if self.connection is None:
            connection = http.client.HTTPConnection(self.ip, PORT, timeout=TIMEOUT_S)
            connection.connect()
            self.connection = connection
        try:
            self.connection.request("POST", path, json.dumps(body))
            response = self.connection.getresponse()
            text = response.read()
        except Exception:
            self.connection = None
            raise
        if response.status != 200:
            raise EtcdError(text.decode(errors="replace").strip())
        return json.loads(text)

    def get(self, name):
        found = self.call("/v3/kv/range", {"key": key(name)}).get("kvs")
        return decode(found[0]["value"]) if found else None

    def put(self, name, value):
        self.call("/v3/kv/put", {"key": key(name), "value": encode(value)})

    def cas(self, name, old, new):
        compare = {"key": key(name), "target": "VALUE", "result": "EQUAL", "value": encode(old)}
        put = {"requestPut": {"key": key(name), "value": encode(new)}}
        return self.call("/v3/kv/txn", {"compare": [compare], "success": [put]}).get("succeeded", False)

    def list(self, name):
        start = base64.b64encode(f"{PREFIX}/{name}/".encode()).decode()
        end = base64.b64encode(f"{PREFIX}/{name}0".encode()).decode()
        found = self.call("/v3/kv/range", {"key": start, "range_end": end}).get("kvs", [])
        return [decode(item["value"]) for item in found]


def perform(etcd, op_set, f, value):
    """The answer to one operation, without its id."""
    if f == "clean":
        end = base64.b64encode(f"{PREFIX}0".encode()).decode()
        etcd.call("/v3/kv/deleterange", {"key": key(""), "range_end": end})
        return {"type": "ok"}
    if op_set == "set":
        if f == "add":
            etcd.put(f"set/{value}", value)
            return {"type": "ok"}
        return {"type": "ok", "value": etcd.list("set")}
    name, argument = value
    if f == "read":
        return {"type": "ok", "value": [name, etcd.get(name)]}
    if f == "write":
        etcd.put(name, argument)
        return {"type": "ok"}
    if f == "cas":
        swapped = etcd.cas(name, *argument)
        return {"type": "ok"} if swapped else {"type": "fail", "error": "no match"}
    return {"type": "fail", "error": f"this client does not support {f}"}


def main():
    etcd, op_set = Etcd(os.environ["SQUALL_IP"]), os.environ["SQUALL_OP_SET"]
    for line in sys.stdin:
        op = json.loads(line)
        try:
            answer = perform(etcd, op_set, op["f"], op["value"])
        except ConnectionRefusedError as error:
            # No connection was made, so nothing was asked.
            answer = {"type": "fail", "error": str(error), "lost_node": True}
        except (OSError, http.client.HTTPException, EtcdError) as error:
            # A read that brings nothing had no effect; of anything else nobody knows.
            answer = {"type": "fail" if op["f"] == "read" else "info", "error": repr(error)}
            # A time-out or a reset, rather than an error that etcd returned.
            answer["lost_node"] = isinstance(error, OSError)
        except Exception as error:
            # etcd may have sent nonsense. With these words the run cannot be valid.
            answer = {"type": "info", "error": f"mistake in the client: {error!r}"}
        print(json.dumps({"id": op["id"], **answer}), flush=True)


if __name__ == "__main__":
    main()
