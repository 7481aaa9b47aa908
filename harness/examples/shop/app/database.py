"""Transactions in PostgreSQL. This calls libpq, which the image `python` contains, so nothing needs installing."""

import contextlib
import ctypes
import functools
import os
import threading
from collections.abc import Callable, Iterator

# Both sides give up on a peer that has vanished. Otherwise it would hold its locks and its connection for hours.
SERVER = "idle_in_transaction_session_timeout=3s statement_timeout=3s tcp_keepalives_idle=3 tcp_user_timeout=5s"
SETTINGS = {
    "dbname": os.environ["DATABASE_URL"],
    "connect_timeout": "3",
    "keepalives_idle": "2",
    "keepalives_interval": "1",
    "tcp_user_timeout": "4000",
    "options": " ".join(f"-c {setting}" for setting in [*SERVER.split(), "tcp_keepalives_interval=1"]),
}

libpq = ctypes.CDLL("libpq.so.5")
libpq.PQconnectdbParams.restype = libpq.PQexecParams.restype = ctypes.c_void_p
libpq.PQerrorMessage.restype = libpq.PQgetvalue.restype = ctypes.c_char_p
COMMAND_OK, TUPLES_OK = 1, 2

idle: list[ctypes.c_void_p] = []
slots = threading.Semaphore(8)


def strings(*values: object) -> object:
    return (ctypes.c_char_p * (len(values) + 1))(*(str(value).encode() for value in values), None)


def execute(connection: ctypes.c_void_p, statement: str, *values: object) -> list[list[str]]:
    parameters = (len(values), None, strings(*values), None, None, 0)
    result = ctypes.c_void_p(libpq.PQexecParams(connection, statement.encode(), *parameters))
    try:
        if libpq.PQresultStatus(result) not in (COMMAND_OK, TUPLES_OK):
            raise OSError(" ".join(libpq.PQerrorMessage(connection).decode().split()))
        rows, columns = range(libpq.PQntuples(result)), range(libpq.PQnfields(result))
        return [[libpq.PQgetvalue(result, row, column).decode() for column in columns] for row in rows]
    finally:
        libpq.PQclear(result)


def connect() -> ctypes.c_void_p:
    with contextlib.suppress(IndexError):
        return idle.pop()
    connection = ctypes.c_void_p(libpq.PQconnectdbParams(strings(*SETTINGS), strings(*SETTINGS.values()), 1))
    if libpq.PQstatus(connection) != 0:
        error = " ".join(libpq.PQerrorMessage(connection).decode().split())
        libpq.PQfinish(connection)
        raise OSError(error)
    return connection


@contextlib.contextmanager
def transaction() -> Iterator[Callable[..., list[list[str]]]]:
    """Yields a function that runs a statement and returns its rows. Commits unless there is an error."""
    if not slots.acquire(timeout=2):
        raise TimeoutError("all connections to the database are busy")
    try:
        connection = connect()
        try:
            execute(connection, "BEGIN")
            yield functools.partial(execute, connection)
            execute(connection, "COMMIT")
        except BaseException:
            libpq.PQfinish(connection)
            raise
        idle.append(connection)
    finally:
        slots.release()
