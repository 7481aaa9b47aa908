"""squall's library for test programs. Do not edit it: `squall new test --lang python --library` replaces it."""

from __future__ import annotations

import ast
import builtins
import contextlib
import http.client
import inspect
import json
import linecache
import logging
import os
import random
import re
import sys
import threading
import time
import traceback
from concurrent.futures import Future, ThreadPoolExecutor
from types import FrameType
from typing import Any, Callable, NamedTuple, TypeVar, overload  # noqa: UP035 (Python 3.8 needs this Callable)

__all__ = ["Failed", "Reply", "Test", "action", "always", "eventually", "run", "setup", "sometimes"]

# Answers get the real standard output, so that the program can print.
_output = os.fdopen(os.dup(1), "w", encoding="utf-8")
os.dup2(2, 1)
sys.stdout = sys.stderr
_writing = threading.Lock()

# If the test's own code raises one of these, the test is wrong, and not the system.
_MISTAKES = (ArithmeticError, AttributeError, ImportError, LookupError, NameError, NotImplementedError, TypeError)
_NODES: dict[str, list[str]] = json.loads(os.environ.get("SQUALL_NODES", "{}"))


class Failed(Exception):
    """Raise this in an action that has certainly had no effect. After any other error the effect is unknown."""


class Reply(NamedTuple):
    """An HTTP response. The body is decoded if it is JSON, and else text."""

    status: int
    body: Any
    headers: http.client.HTTPMessage


class Test(random.Random):
    """One call of an action or a rule. Its random numbers come from the seed of the run."""

    def __new__(cls, *_: Any) -> Any:
        return super().__new__(cls)

    def __init__(self, call: dict[str, Any]) -> None:
        super().__init__(call["seed"])
        self._ip: str = call["ip"]
        self._nodes: dict[str, list[str]] = call.get("nodes", _NODES)
        self._next: int = call["number"]
        self._deadline: float = time.monotonic() + call["timeout_s"]
        self._replica: int | None = call.get("replica")

    @property
    def timeout(self) -> float:
        """The seconds that are left until squall gives up on this call."""
        return max(self._deadline - time.monotonic(), 0.001)

    def unique(self) -> int:
        """A number that no other action of the run gets. The first one is the value of the operation."""
        self._next += 10**9
        return self._next - 10**9

    def address(self, name: str = "") -> str:
        """The IP address of a node, or of one replica of a service. By default that of this client's node."""
        if name and name not in _NODES:
            raise NameError(f"there is no service or node {name!r}, only {', '.join(_NODES)}")
        if not name or self._ip in self._nodes[name]:
            return self._ip
        replicas = self._nodes[name]
        return self.choice(replicas) if self._replica is None else replicas[self._replica % len(replicas)]

    def addresses(self, name: str) -> list[str]:
        """The IP addresses of all replicas of a service."""
        self.address(name)
        return list(self._nodes[name])

    def http(self, method: str, url: str, body: Any = None, headers: dict[str, str] | None = None) -> Reply:
        """Sends a request to `[NAME]:PORT/PATH`, with a body in JSON. A status from 500 on raises an error."""
        place, _, path = url.replace("http://", "", 1).partition("/")
        name, _, port = place.partition(":")
        host = name if any(name in addresses for addresses in _NODES.values()) else self.address(name)
        headers = dict(headers or {})
        if body is not None and not isinstance(body, bytes):
            body, headers = json.dumps(body).encode(), {"Content-Type": "application/json", **headers}
        with contextlib.closing(http.client.HTTPConnection(host, int(port or 80), self.timeout)) as connection:
            connection.request(method, "/" + path, body, headers)
            response = connection.getresponse()
            content = response.read().decode(errors="replace")
        if response.status >= 500:
            raise OSError(f"{response.status} {content[:100]}")
        try:
            return Reply(response.status, json.loads(content), response.headers)
        except ValueError:
            return Reply(response.status, content, response.headers)

    def always(self, condition: object, name: str, details: Any = None) -> None:
        """States a rule that is broken if the condition is ever false here."""
        _report("always", name, condition, details)

    def sometimes(self, condition: object, name: str, details: Any = None) -> None:
        """States that the condition is true here in some run, if the test reaches what it is meant to."""
        _report("sometimes", name, condition, details)

    def never(self, name: str, details: Any = None) -> None:
        """States a rule that is broken if this line is reached."""
        _report("never", name, False, details)


_Function = Callable[[Test], Any]
_F = TypeVar("_F", bound=_Function)
_functions: dict[tuple[str, str], _Function] = {}
_catalog: dict[str, list[dict[str, Any]]] = {"action": [], "rule": [], "setup": []}


class _Decorator:
    """Registers a function, as `@action` or with settings, as `@action(weight=3)`."""

    def __init__(self, f: str, *settings: str, **fixed: str) -> None:
        self.f, self.settings, self.fixed = f, ("name", *settings), fixed

    @overload
    def __call__(self, function: _F) -> _F: ...
    @overload
    def __call__(self, **settings: Any) -> Callable[[_F], _F]: ...
    def __call__(self, function: Any = None, **settings: Any) -> Any:
        if not set(settings) <= set(self.settings) or not (function is None or callable(function)):
            raise TypeError(f"this decorator takes only the keyword arguments {', '.join(self.settings)}")
        if function is None:
            return lambda function: self(function, **settings)
        if inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
            raise TypeError(f"{function.__name__} would never run: use a plain function, with asyncio.run() inside")
        code = function.__code__
        name = function.__name__.replace("_", " ") if self.f == "rule" else function.__name__
        entry = {"name": name, "source": _place(code.co_filename, code.co_firstlineno), **self.fixed, **settings}
        for key in {"every", "within", "timeout"} & set(entry):
            entry[key] = entry[key] if isinstance(entry[key], str) else f"{round(entry[key] * 1000)}ms"
        _catalog[self.f].append(entry)
        _functions[self.f, entry["name"]] = function
        return function


action = _Decorator("action", "weight")
always = _Decorator("rule", "every", "timeout", kind="always")
sometimes = _Decorator("rule", "every", "timeout", kind="sometimes")
eventually = _Decorator("rule", "within", "timeout", kind="eventually")
setup = _Decorator("setup")


def _place(file: str, line: int | None) -> str:
    return f"{os.path.relpath(file)}:{line}"


def _encode(value: Any) -> Any:
    return sorted(value, key=repr) if isinstance(value, (set, frozenset)) else str(value)


def _send(message: dict[str, Any]) -> None:
    try:
        line = json.dumps(message, default=_encode, allow_nan=False)
    except (TypeError, ValueError):
        line = json.dumps({key: repr(it) if key in ("value", "details") else it for key, it in message.items()})
    with _writing:
        print(line, file=_output, flush=True)


def _report(kind: str, name: str, condition: object, details: Any) -> None:
    if not isinstance(name, str):
        raise TypeError(f"the name of a rule is a string, not {name!r}")
    caller = sys._getframe(2)
    source = _place(caller.f_code.co_filename, caller.f_lineno)
    _send({"rule": name, "kind": kind, "holds": bool(condition), "details": details, "source": source})


def _explain(error: BaseException, frame: FrameType, line: str) -> Any:
    """The message of a failed assertion, or else its line with the variables in it."""
    if error.args:
        return json.loads(json.dumps(error.args[0], default=_encode, skipkeys=True), parse_constant=str)
    names = [name for name in dict.fromkeys(re.findall(r"\w+", line)) if name in frame.f_locals]
    values = [f"{name} = {frame.f_locals[name]!r}" for name in names if not isinstance(frame.f_locals[name], Test)]
    return "; ".join([line, *values])


def _call(f: str, call: dict[str, Any]) -> Any:
    test = Test(call)
    if f == "setup":
        for entry in _catalog[f]:
            _functions[f, entry["name"]](test)
        return None
    result = _functions[f, call["name"]](test)
    if f == "rule" and result is not None and not isinstance(result, bool):
        raise SystemExit(f"the rule {call['name']!r} must use assert, or return True or False")
    return {"holds": result is not False} if f == "rule" else result


class _Scope:
    """One call with the threads and futures that it starts. Their failed assertions count as its own."""

    def __init__(self, f: str, name: str) -> None:
        self.f, self.name = f, name
        self.is_over = False
        self.broken: dict[str, Any] | None = None
        # The futures whose outcome nobody has asked for.
        self.futures: set[Future[Any]] = set()

    def note(self, error: BaseException) -> None:
        """Reports the failed assertions and the mistakes in an error."""
        for inner in _errors_in(error, set()):
            frames = list(zip(traceback.walk_tb(inner.__traceback__), traceback.extract_tb(inner.__traceback__)))
            if not frames:
                continue
            *outer, ((frame, _), last) = [it for it in frames if _is_own(it[1].filename)] or frames[-1:]
            source, raised_in = _place(last.filename, last.lineno), frames[-1][1].filename
            if _is_assertion(inner, raised_in):
                caller = _place(outer[-1][1].filename, outer[-1][1].lineno) if outer else None
                details = _explain(inner, frame, last.line or "")
                self._fail({"holds": False, "details": details, "source": source, "caller": caller})
            elif inner in _errors_in(error, set(), causes=False) and _is_mistake(inner, raised_in):
                traceback.print_exception(type(inner), inner, inner.__traceback__)
                _send({"bug": f"{type(inner).__name__}: {inner} ({source})"})

    def _fail(self, broken: dict[str, Any]) -> None:
        if self.f != "action" and not self.is_over:
            self.broken = self.broken or broken
        elif self.f == "rule":
            _send({"bug": f"an assertion failed after the rule {self.name!r} had returned ({broken['source']})"})
        else:
            _send({"rule": f"the assertions of {self.name or 'the program'} hold", "kind": "always", **broken})

    def end(self) -> None:
        for future in list(self.futures):
            future.add_done_callback(self._note_future)
        self.is_over = True

    def _note_future(self, future: Future[Any]) -> None:
        if future in self.futures and not future.cancelled() and (error := future.exception()):
            self.note(error)


_PROGRAM = _Scope("action", "")
_PROGRAM.is_over = True


def _scope() -> _Scope:
    return getattr(threading.current_thread(), "squall_scope", _PROGRAM)


def _follow_threads_and_tasks() -> None:
    """Python drops the errors of threads, and those of futures and tasks that nobody asks."""
    start, submit = threading.Thread.start, ThreadPoolExecutor.submit

    def start_in_scope(thread: Any) -> None:
        thread.squall_scope = _scope()
        start(thread)

    def submit_in_scope(*args: Any, **keywords: Any) -> Any:
        future: Any = submit(*args, **keywords)
        if _scope().is_over:
            return future
        future.squall_scope = _scope()
        future.squall_scope.futures.add(future)
        return future

    def marking_asked(method: Callable[..., Any]) -> Callable[..., Any]:
        def ask(future: Any, *args: Any, **keywords: Any) -> Any:
            getattr(future, "squall_scope", _PROGRAM).futures.discard(future)
            return method(future, *args, **keywords)

        return ask

    def thread_failed(end: threading.ExceptHookArgs) -> None:
        if end.exc_value and not isinstance(end.exc_value, SystemExit):
            traceback.print_exception(end.exc_type, end.exc_value, end.exc_traceback)
            _scope().note(end.exc_value)

    def task_failed(record: logging.LogRecord) -> bool:
        if record.exc_info and record.exc_info[1]:
            _scope().note(record.exc_info[1])
        return True

    for owner, name, method in [
        (threading.Thread, "start", start_in_scope),
        (ThreadPoolExecutor, "submit", submit_in_scope),
        (Future, "result", marking_asked(Future.result)),
        (Future, "exception", marking_asked(Future.exception)),
    ]:
        setattr(owner, name, method)
    threading.excepthook = thread_failed
    logging.getLogger("asyncio").addFilter(task_failed)


_follow_threads_and_tasks()


def _outcome(f: str, call: dict[str, Any]) -> dict[str, Any]:
    scope = vars(threading.current_thread())["squall_scope"] = _Scope(f, call["name"])
    try:
        outcome = {"type": "ok", "value": _call(f, call)}
    except Failed as error:
        outcome = {"type": "fail", "error": str(error)}
    except BaseException as error:  # noqa: BLE001 (every error is an outcome)
        scope.note(error)
        frames = traceback.extract_tb(error.__traceback__)
        last = ([frame for frame in frames if _is_own(frame.filename)] or frames)[-1]
        outcome = {"type": "info", "error": f"{type(error).__name__}: {error} ({_place(last.filename, last.lineno)})"}
    scope.end()
    if scope.broken and f == "rule":
        return {"type": "ok", "value": scope.broken}
    if scope.broken and outcome["type"] == "ok":
        return {"type": "info", "error": f"{scope.broken['details']} ({scope.broken['source']})"}
    return outcome


def _errors_in(error: BaseException | None, seen: set[int], causes: bool = True) -> list[BaseException]:
    """The members of an exception group, or else the error itself, and the errors that led to them."""
    if error is None or id(error) in seen:
        return []
    seen.add(id(error))
    is_group = any(base.__name__ == "BaseExceptionGroup" for base in type(error).__mro__)
    inner = list(getattr(error, "exceptions", ())) if is_group else []
    if causes and not isinstance(error, (AssertionError, Failed)):
        inner.append(error.__cause__ if error.__suppress_context__ or _is_from_handler(error) else error.__context__)
    return ([] if is_group else [error]) + [found for it in inner for found in _errors_in(it, seen, causes)]


def _is_from_handler(error: BaseException) -> bool:
    """Whether the test's own `except` had caught the error before this one, which a `finally` would have let pass."""
    caught = error.__context__.__traceback__ if error.__context__ else None
    if not caught or not _is_own(caught.tb_frame.f_code.co_filename):
        return False
    lines = [line for frame, line in traceback.walk_tb(error.__traceback__) if frame is caught.tb_frame]
    nodes = list(ast.walk(ast.parse("".join(linecache.getlines(caught.tb_frame.f_code.co_filename)))))

    def is_in(kind: Any) -> bool:
        found: list[Any] = [node for node in nodes if isinstance(node, kind)]
        return any(node.lineno <= line <= node.end_lineno for node in found for line in lines)

    # A `raise` in the handler only passes the error on under another name.
    return is_in(ast.ExceptHandler) and not is_in(ast.Raise)


def _is_assertion(error: BaseException, raised_in: str) -> bool:
    if [base.__name__ for base in type(error).__mro__[:2]] == ["Failed", "OutcomeException"]:
        return True  # pytest.fail and pytest.raises
    # Python's own modules assert things about their own state, which a broken connection can upset.
    is_internal = _is_library(raised_in) and not re.search(r"-packages/|/unittest/|^<string>", raised_in)
    return isinstance(error, AssertionError) and not is_internal


def _is_own(file: str) -> bool:
    return file != __file__ and not _is_library(file)


def _is_library(file: str) -> bool:
    return file.startswith((os.path.dirname(os.__file__), "<")) or "-packages" + os.sep in file


def _is_mistake(error: BaseException, raised_in: str) -> bool:
    is_typical = isinstance(error, _MISTAKES) and hasattr(builtins, type(error).__name__)
    return not isinstance(error, Exception) or is_typical and not _is_library(raised_in)


def _answer(request: dict[str, Any]) -> None:
    try:
        _send({"id": request["id"], **_outcome(request["f"], request["value"])})
    except Exception as error:  # noqa: BLE001 (the thread pool would hide it)
        _send({"bug": f"{type(error).__name__}: {error}"})


def run() -> None:
    """Answers squall's requests until the run ends. Call this in the last line of the program."""
    if not __debug__:
        raise SystemExit("-O and PYTHONOPTIMIZE remove assert statements, so no rule could be false")
    # A command that an action starts must not read squall's requests.
    requests = os.fdopen(os.dup(0), encoding="utf-8")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    # Threads start only when all others are busy. A call that has timed out keeps its thread.
    threads = ThreadPoolExecutor(max_workers=4096)
    for line in requests:
        request = json.loads(line)
        if request["f"] == "describe":
            value = {"actions": _catalog["action"], "rules": _catalog["rule"]}
            _send({"id": request["id"], "type": "ok", "value": value})
        else:
            threads.submit(_answer, request)
    os._exit(0)
