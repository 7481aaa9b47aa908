"""An ingestion service on a Delta table."""

# The linter does not install the application's packages.
# mypy: disable-error-code="import-not-found"

import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from arro3.core import Array, DataType, Table
from deltalake import DeltaTable, QueryBuilder, write_deltalake

URL = "s3://lake/events"
STORAGE = {name: value for name, value in os.environ.items() if name.startswith("AWS_")}


def row(number: int) -> Table:
    return Table.from_pydict({"id": Array([number], DataType.int64())})


def table() -> DeltaTable:
    return DeltaTable(URL, storage_options=STORAGE)


def perform(method: str, path: str) -> object:
    match method, *path.split("/")[1:]:
        case "PUT", "table":
            return write_deltalake(URL, row(0), mode="ignore", storage_options=STORAGE)
        case "POST", "rows", number:
            return write_deltalake(table(), row(int(number)), mode="append")
        case "DELETE", "rows", number:
            return table().delete(f"id = {int(number)}")
        case "POST", "compactions":
            return table().optimize.compact()
        case "GET", "rows":
            return QueryBuilder().register("t", table()).execute("SELECT id FROM t").read_all()["id"].to_pylist()
    raise ValueError(f"there is no {method} {path}")


class Handler(BaseHTTPRequestHandler):
    def answer(self) -> None:
        try:
            status, body = 200, perform(self.command, self.path)
        except Exception as error:  # noqa: BLE001 (the client gets every error)
            status, body = 500, str(error)
        content = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = answer


ThreadingHTTPServer(("", 8080), Handler).serve_forever()
