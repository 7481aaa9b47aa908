"""The shop of compose.yaml, or with the argument `mail` a service that accepts everything."""

import os
import shutil
import socket
import struct
import sys
import urllib.parse
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


def ask(*messages):
    """Sends messages to PostgreSQL, and reads its answers until it is ready again."""
    database.sendall(b"".join(kind + struct.pack("!i", 4 + len(body)) + body for kind, body in messages))
    while True:
        kind, length = struct.unpack("!ci", answers.read(5))
        body = answers.read(length - 4)
        assert kind != b"E", body
        if kind == b"Z":
            return


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        if not IS_MAIL:
            number = self.path.split("/")[-1]
            bind = b"\0users\0" + struct.pack("!hhi", 0, 1, len(number)) + number.encode() + b"\0\0"
            ask((b"B", bind), (b"E", b"\0" * 5), (b"S", b""))
            url = f"http://mail:8080{urllib.parse.urlsplit(os.environ['HOOK']).path}?order={number}"
            header = {"X-Key": Path("/app", sys.argv[1]).read_text().strip().replace("mounted", "header")}
            urllib.request.urlopen(urllib.request.Request(url, f"control-mail {KNOWN}".encode(), header)).close()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"" if IS_MAIL else f"{os.environ['BUG']} {KNOWN}".encode())


IS_MAIL = sys.argv[1:] == ["mail"]
if not IS_MAIL:
    files = [Path(name).read_text().strip() for name in ("/run/secrets/first", "/run/secrets/second", "/app/login")]
    KNOWN = " ".join([os.environ[name] for name in ("OF_SHELL", "OF_DOT_ENV", "OF_ENV_FILE", "HOOK")] + files)
    print("control-log", KNOWN, flush=True)
    Path("/app/written").write_text(f"control-data {KNOWN}")
    shutil.copy("/app/mounted.json", "/app/copied.json")

    database = socket.create_connection(("db", 5432))
    answers = database.makefile("rb")
    ask((b"", struct.pack("!i", 3 << 16) + b"user\0postgres\0\0"))
    ask((b"Q", b"CREATE OR REPLACE VIEW users AS SELECT 1 AS id, reverse('8-nmuloc-rekram') AS password\0"))
    # As with asyncpg, the names of the columns come only once, when the statement is prepared.
    ask((b"P", b"users\0SELECT * FROM users WHERE id < $1\0\0\0"), (b"D", b"Susers\0"), (b"S", b""))
HTTPServer(("", 8080), Handler).serve_forever()
