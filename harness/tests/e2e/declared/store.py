"""A store with the part of etcd's v2 keys API that the example in HTTP-SQL.md uses: store.py PORT MODE.

Mode `blind` ignores the condition of a compare-and-set. Mode `tls` needs cert.pem, key.pem and the login me:secret.
Mode `odd` answers the keys 1 to 6 in unusual ways. Mode `named` answers only as `localhost`.
`/echo/TAG?tag=TAG` returns these tags, and the one in its body.
"""

import base64
import http.server
import json
import ssl
import sys
import threading
import urllib.parse

port, mode = int(sys.argv[1]), sys.argv[2]
values, lock = {}, threading.Lock()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, status, body, missing=0):
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", len(data) + missing)
        self.send_header("Location", "/v2/keys/elsewhere/0")
        self.end_headers()
        self.wfile.write(data)
        self.close_connection = missing > 0

    def serve(self):
        path, _, query = self.path.partition("?")
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        fields = dict(urllib.parse.parse_qsl(f"{query}&{form}"))
        if mode == "tls" and self.headers["Authorization"] != "Basic " + base64.b64encode(b"me:secret").decode():
            return self.answer(401, "who are you?")
        if mode == "named" and self.headers["Host"] != f"localhost:{port}":
            return self.answer(421, "no such site")
        if path.startswith("/echo/"):
            tags = [urllib.parse.unquote(path.split("/")[-1]), fields["tag"]]
            return self.answer(200, " ".join([*tags, json.loads(form)["tag"] if form[0] == "{" else fields["form"]]))
        if path == "/v2/keys/":
            return self.answer(200, {})
        odd = {
            "1": lambda: self.answer(503, {"message": "busy"}),
            "2": lambda: setattr(self, "close_connection", True),
            "3": lambda: self.answer(200, {"node": {"value": "1"}}, missing=10),
            "4": lambda: self.answer(307, ""),
            "5": lambda: self.answer(200, {"node": {}}),
            "6": lambda: self.answer(429, {"header": self.headers["X-Token"]}),
        }.get(path.split("/")[-1])
        if mode == "odd" and odd:
            return odd()
        with lock:
            now = values.get(path)
            if self.command == "PUT":
                differs = fields.get("prevValue", now) != now or ("prevExist" in fields and now is not None)
                if differs and mode != "blind":
                    return self.answer(412, {"errorCode": 101})
                now = values[path] = fields["value"]
            elif self.command == "DELETE":
                values.pop(path, None)
        self.answer(*((404, {"errorCode": 100, "cause": "key"}) if now is None else (200, {"node": {"value": now}})))

    do_GET = do_PUT = do_DELETE = serve


server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler)
if mode == "tls":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("cert.pem", "key.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
