"""The fixtures and hooks of the plugin. They need pytest 7."""

from __future__ import annotations

import contextlib
import shlex
import subprocess
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from .stack import SquallError, Stack, environment

# In the order in which Compose looks for them.
COMPOSE_FILES = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"]


class _Stacks:
    """The clusters of one pytest process, by their flags."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.running: dict[tuple[str, ...], Stack] = {}
        # A stack that did not start is not tried again for each test.
        self.refused: dict[tuple[str, ...], str] = {}

    def get(self, flags: tuple[str, ...]) -> Stack:
        if flags not in self.running and flags not in self.refused:
            try:
                self.running[flags] = Stack(flags, self.folder)
            except SquallError as error:
                self.refused[flags] = str(error)
        if flags in self.refused:
            pytest.fail(self.refused[flags], pytrace=False)
        return self.running[flags]

    def close(self) -> None:
        while self.running:
            self.running.popitem()[1].close()


@dataclass
class _Scenario:
    stack: Stack
    # pytest makes the reports of subtests while their test is running.
    is_running: bool = False
    has_run: bool = False
    is_skipped: bool = False
    failure: str | None = None
    is_valid: bool = False
    verdict: str = ""

    def begin(self, name: str) -> None:
        try:
            self.stack.begin(name)
        except SquallError as error:
            raise pytest.fail.Exception(f"{name} cannot be judged: {error}", pytrace=False) from None

    def end(self) -> None:
        if self.is_skipped:
            self.stack.waive_faults()
        try:
            self.is_valid, self.verdict = self.stack.end(self.failure)
        except SquallError as error:
            self.verdict = f"the scenario has no verdict: {error}"

    def end_or_fail(self) -> None:
        self.end()
        if not self.is_valid:
            pytest.fail(self.verdict, pytrace=False)


_SCENARIO = pytest.StashKey[_Scenario]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("squall_up", "the flags of `squall up` for the fixture `stack`, as: -t compose.yaml", type="args")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "squall(flags): the flags of `squall up` for the fixture `stack` of this test")


def _flags_of(marker: pytest.Mark) -> list[str]:
    texts = [*marker.args, *marker.kwargs.values()]
    if set(marker.kwargs) - {"flags"} or not all(isinstance(text, str) for text in texts):
        pytest.fail('the marker squall takes only flags, as text: squall(flags="-t FILE")', pytrace=False)
    return shlex.split(" ".join(texts))


def _flags(request: pytest.FixtureRequest) -> tuple[str, ...]:
    marker, root = request.node.get_closest_marker("squall"), request.config.rootpath
    flags = _flags_of(marker) if marker else request.config.getini("squall_up")
    flags = flags or next((["-t", name] for name in COMPOSE_FILES if (root / name).exists()), [])
    if not flags:
        pytest.fail(f"{root} has no compose file: add `squall_up = -t FILE` to the settings of pytest", pytrace=False)
    return (*flags, *([] if any(flag.startswith(("-n", "--nemesis")) for flag in flags) else ["-n", "call"]))


@pytest.fixture(scope="session")
def _squall_stacks(request: pytest.FixtureRequest) -> Iterator[_Stacks]:
    with contextlib.closing(_Stacks(request.config.rootpath)) as stacks:
        yield stacks
        # Fixtures clean up after the verdict of their test, and no later test would report a crash that they cause.
        for running in stacks.running.values():
            scenario = _Scenario(running)
            scenario.begin("the clean-up after the last test")
            scenario.end_or_fail()


@pytest.fixture
def stack(request: pytest.FixtureRequest, _squall_stacks: _Stacks) -> Iterator[Stack]:
    """The system under test. It starts once, and anew only after a test that has failed."""
    stacks, flags = _squall_stacks, _flags(request)
    scenario = _Scenario(stacks.get(flags))
    try:
        scenario.begin(request.node.nodeid)
        request.node.stash[_SCENARIO] = scenario
        yield scenario.stack
        # Another fixture has held a fault until now.
        if scenario.has_run and not scenario.verdict:
            scenario.end_or_fail()
    finally:
        if not scenario.is_valid:
            # Its data may break the rules in every later test.
            stacks.running.pop(flags).close()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, Any, None]:
    scenario = item.stash.get(_SCENARIO, None)
    if scenario:
        scenario.is_running = True
    yield
    if scenario:
        scenario.is_running = False


# This must follow the hook of pytest that finds the errors of a unittest.TestCase, so it cannot be a wrapper.
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> pytest.TestReport | None:
    """Makes the verdict a part of the test's own result. In the fixture it would be a separate error."""
    scenario, error = item.stash.get(_SCENARIO, None), call.excinfo
    if not scenario or scenario.has_run or not (call.when == "call" or error):
        return None
    has_failed = error is not None and not error.errisinstance(pytest.skip.Exception)
    if error and has_failed:
        scenario.failure = scenario.failure or error.exconly(tryshort=True)
    if scenario.is_running:
        return None
    scenario.has_run, scenario.is_skipped = True, error is not None and not has_failed
    if scenario.stack.open_faults:
        return None
    scenario.end()
    if not scenario.is_valid and not has_failed:
        with pytest.raises(pytest.fail.Exception) as call.excinfo:
            pytest.fail(scenario.verdict, pytrace=False)
        return None
    report = pytest.TestReport.from_item_and_call(item, call)
    if add_section := getattr(report.longrepr, "addsection", None):
        add_section("squall", scenario.verdict)
    else:
        report.sections.append(("squall", scenario.verdict))
    return report


def pytest_collect_file(file_path: Path, parent: pytest.Collector) -> pytest.Collector | None:
    return _SuiteFile.from_parent(parent, path=file_path) if file_path.name.endswith(".squall.toml") else None


class _SuiteFile(pytest.File):
    def collect(self) -> Iterator[pytest.Item]:
        yield _Suite.from_parent(self, name="suite")


class _Suite(pytest.Item):
    def runtest(self) -> None:
        with subprocess.Popen(
            ["squall", "suite", str(self.path)],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=self.config.rootpath, env=environment(),
        ) as suite, _ending_with_this_process(suite.pid):  # fmt: skip
            assert suite.stdout
            output = suite.stdout.read()
        if suite.returncode != 0:
            pytest.fail(output.strip(), pytrace=False)

    def reportinfo(self) -> tuple[Path, int, str]:
        return self.path, 0, self.path.name


@contextlib.contextmanager
def _ending_with_this_process(child: int) -> Iterator[None]:
    """Terminates a child if the block is left by an error, or if this process is killed."""
    with subprocess.Popen(["sh", "-c", f"read -r done || kill {child}"], stdin=subprocess.PIPE) as guard:
        yield
        guard.communicate(b"\n")
