"""The HTTP interface of the module that the argument names: `POST /N` calls its `submit(N)`, `GET /` its `status()`."""

import contextlib
import http.server
import importlib
import json
import socketserver
import sys

application = importlib.import_module(sys.argv[1])


class Handler(http.server.BaseHTTPRequestHandler):
    timeout = 10

    def handle(self) -> None:
        with contextlib.suppress(OSError):  # The caller has gone.
            super().handle()

    def answer(self) -> None:
        try:
            result = application.submit(int(self.path[1:])) if self.command == "POST" else application.status()
            status = 200
        except Exception as error:  # noqa: BLE001 (each library has its own errors)
            print(f"{self.command} {self.path}: {error!r}")
            status, result = 503, repr(error)
        self.send_response_only(status)
        content = json.dumps(result).encode()
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = answer


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 256


Server(("", 8080), Handler).serve_forever()
