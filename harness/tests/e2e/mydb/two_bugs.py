"""A set whose bug depends on its number of clients.

The file `bugs` names the bug for one client, and that for more.
Without arguments this is the client, which holds the set. With a folder it is the node, which
crashes when the client asks it to: for a bug whose name ends in `!`.
"""

import json
import sys
import time
from pathlib import Path


def node(panic: Path) -> None:
    while True:
        if panic.exists():
            print("panic:", panic.read_text(), flush=True)
            panic.unlink()
            sys.exit(2)
        time.sleep(0.02)


def client() -> None:
    elements: list[int] = []
    writers: set[int] = set()
    bugs = Path("bugs").read_text().split()
    for line in sys.stdin:
        op = json.loads(line)
        if op["f"] == "close":
            continue
        if op["f"] == "add":
            writers.add(op["client"])
            elements.append(op["value"])
        bug = bugs[len(writers) > 1] if len(elements) >= 20 else "none"
        if op["f"] == "read":
            op["value"] = {"lose": elements[1:], "invent": [*elements, 987654]}.get(bug, elements)
        elif len(elements) == 20 and bug.endswith("!"):
            Path("panic.new").write_text(bug)
            Path("panic.new").rename("panic")
        print(json.dumps({"id": op["id"], "type": "ok", "value": op["value"]}), flush=True)


if len(sys.argv) > 1:
    node(Path(sys.argv[1]) / "panic")
else:
    client()
