"""A cluster of `squall up`, driven through `squall fault` and `squall port`."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import sysconfig
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

# The exit codes of verdicts.
VALID, INVALID, UNKNOWN = 0, 1, 2

# The seconds that a cluster gets to end by itself.
END_WITHIN = 60

# Linux limits an argument of a command to 128 KiB.
ARGUMENT_MAX = 30_000


class SquallError(Exception):
    """squall could not do what it was asked."""


def environment() -> dict[str, str]:
    """Finds the squall of this Python first, even if its virtual environment is not activated."""
    scripts, variables = sysconfig.get_path("scripts"), dict(os.environ)
    if Path(scripts, "squall").exists():
        variables["PATH"] = os.pathsep.join([scripts, *os.get_exec_path()])
    # A test suite that squall runs as a load must not take itself for a part of this session.
    return {name: value for name, value in variables.items() if not name.startswith("PYTEST_")}


class Stack:
    """A running stack or cluster. It ends with this process, however that ends."""

    def __init__(self, flags: Sequence[str], folder: Path) -> None:
        __tracebackhide__ = True
        self._folder, self._errors = folder, tempfile.TemporaryFile("a+")  # noqa: SIM115 (`close` closes it)
        # With a session of its own, it is ended by this process, and not by the same Ctrl-C.
        self._process = subprocess.Popen(
            ["squall", "up", "--json", "--attached", *flags], start_new_session=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, cwd=folder, env=environment(),
        )  # fmt: skip
        assert self._process.stdout
        line = self._process.stdout.readline()
        if not line:
            raise SquallError(f"squall up {' '.join(flags)}\n{self.close()}")
        described = json.loads(line)
        self.cluster: str = described["folder"]
        self.nodes: list[str] = [node["name"] for node in described["nodes"]]
        self.open_faults = 0
        # For each fault of this scenario that is owed, the reason why it has not taken effect.
        self._owed: dict[object, str] = {}
        self._accepted: list[str] = []
        self._addresses: dict[tuple[str, int], tuple[str, int]] = {}

    def address(self, service: str, port: int) -> tuple[str, int]:
        """The host and the port at which any client reaches a TCP port of a service or a node."""
        __tracebackhide__ = True
        if (service, port) not in self._addresses:
            host, number = self._ask("port", service, str(port))[1].split(":")
            self._addresses[service, port] = host, int(number)
        return self._addresses[service, port]

    def url(self, service: str, port: int, path: str = "") -> str:
        """The same address as a URL for HTTP."""
        __tracebackhide__ = True
        host, number = self.address(service, port)
        return f"http://{host}:{number}{path}"

    def fault(self, fault: str, required: bool = True) -> contextlib.AbstractContextManager[None]:
        """Injects one fault of `squall test -n` for a block. If it is `required`, it must take effect."""
        key = object()
        self._owed[key] = f"stack.fault({fault!r}) injects nothing without `with`: write `with stack.fault(…):`"
        return self._inject(fault.strip(), required, key)

    @contextlib.contextmanager
    def _inject(self, fault: str, required: bool, key: object) -> Iterator[None]:
        __tracebackhide__ = True
        self._owed[key] = f"the fault {fault} could not be injected and healed"
        if not required:
            del self._owed[key]
            self._accepted.append(f"fault:{fault}")
        if "," in re.sub(r"{.*?}", "", fault):
            raise ValueError(f"{fault!r} is several faults: give each its own stack.fault()")
        self._ask("fault", fault)
        self.open_faults += 1
        try:
            yield
        finally:
            self.open_faults -= 1
            code, receipt = self._ask("fault", f"heal:{fault}")
            if code != VALID and required:
                self._owed[key] = receipt
            else:
                self._owed.pop(key, None)
        if key in self._owed:
            raise AssertionError(receipt)

    def waive_faults(self) -> None:
        """Lets the scenario end without the effect of any fault so far, as that of a skipped test may."""
        self._owed.clear()
        self._accepted.append("fault")

    def begin(self, name: str) -> None:
        """Begins a scenario."""
        self._owed.clear()
        self._accepted.clear()
        self._ask("fault", f"--begin={name}")

    def end(self, failure: str | None = None) -> tuple[bool, str]:
        """Ends the scenario. Returns whether it is valid, and its verdict with the path of its report."""
        # The test may have caught the error of a fault that it has named in vain.
        failure = failure or "; ".join(self._owed.values()) or None
        failed = [] if failure is None else ["--failed", failure[:ARGUMENT_MAX].replace("\0", "")]
        accepted = [f"--accept={doubt}" for doubt in self._accepted]
        code, verdict = self._ask("fault", "--end", *failed, *accepted)
        return code == VALID, verdict

    def close(self) -> str:
        """Ends the cluster, and returns what squall has written to its standard error."""
        try:
            self._process.communicate(timeout=END_WITHIN)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        with self._errors:
            self._errors.seek(0)
            return self._errors.read().strip()

    def _ask(self, command: str, *words: str) -> tuple[int, str]:
        __tracebackhide__ = True
        argv = ["squall", command, "--cluster", self.cluster, *words]
        done = subprocess.run(argv, capture_output=True, text=True, cwd=self._folder, env=environment(), check=False)
        if done.returncode not in (VALID, INVALID, UNKNOWN):
            raise SquallError((done.stderr or done.stdout).strip())
        return done.returncode, done.stdout.strip()
