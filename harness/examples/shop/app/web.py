"""An HTTP server for JSON."""

import _thread
import contextlib
import http.server
import json
import pathlib
import socketserver
import sys
from collections.abc import Callable
from email.message import Message
from typing import Any

Response = tuple[int, object]


def log(line: str) -> None:
    """Writes a line at once. `print` writes its end separately, so the lines of several threads would mix."""
    sys.stdout.write(line + "\n")


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 256

    def process_request(self, request: Any, client_address: Any) -> None:
        # `threading.Thread.start` would wait for ever if the new thread ran out of memory before its first line.
        _thread.start_new_thread(self.process_request_thread, (request, client_address))


def serve(route: Callable[[str, Any, Message], Response]) -> None:
    """Calls `route` with the method and path, the body and the headers of each request."""

    class Handler(http.server.BaseHTTPRequestHandler):
        timeout = 10

        def handle(self) -> None:
            with contextlib.suppress(OSError):  # The caller has gone.
                super().handle()

        def answer(self) -> None:
            try:
                length = int(self.headers.get("Content-Length", 0))
                body = json.loads(self.rfile.read(length)) if length else None
                status, result = route(f"{self.command} {self.path}", body, self.headers)
            except (KeyError, TypeError, ValueError) as error:
                status, result = 400, repr(error)
            except OSError as error:
                log(f"{self.command} {self.path[:40]}: {error}")
                status, result = 503, str(error)
            content = json.dumps(result).encode()
            self.send_response_only(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST = answer

    server = Server(("", 8080), Handler)
    pathlib.Path("/tmp/ready").touch()
    server.serve_forever()
