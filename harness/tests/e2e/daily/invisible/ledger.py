"""The stack's own servers, which also play the providers: for the web and for mail, with and without TLS."""

import http.server
import os
import socket
import socketserver
import ssl
import threading

os.chdir(os.path.dirname(__file__))


def tls(name, clients=ssl.CERT_NONE):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{name}.crt", f"{name}.key")
    context.load_verify_locations("ca.crt")
    context.verify_mode = clients
    return context


class Web(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status, body = (403, b"no") if self.path == "/forbidden" else (200, b"fine")
        self.wfile.write(b"HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % (status, len(body)) + body)


class Mail(socketserver.BaseRequestHandler):
    """On port 1025 it has no extension. Otherwise it demands TLS, and then a login."""

    def handle(self):
        link, is_mock = self.request, self.server.server_address[1] == 1025
        lines, is_known = link.makefile("rb"), is_mock
        link.sendall(b"220 mail\r\n")
        while line := lines.readline():
            verb, is_encrypted = line[:4].upper(), isinstance(link, ssl.SSLSocket)
            if verb == b"EHLO" and not is_mock:
                link.sendall(b"250-mail\r\n250 " + (b"AUTH PLAIN\r\n" if is_encrypted else b"STARTTLS\r\n"))
            elif verb == b"STAR" and not is_mock:
                link.sendall(b"220 go on\r\n")
                link = tls("ledger").wrap_socket(link, server_side=True)
                lines = link.makefile("rb")
            elif verb == b"AUTH" and is_encrypted:
                is_known = True
                link.sendall(b"235 welcome\r\n")
            elif verb == b"DATA" and is_known:
                link.sendall(b"354 go on\r\n")
                text = b"".join(iter(lines.readline, b".\r\n"))
                link.sendall(b"250 taken\r\n" if text == b"Thank you.\r\n" else b"554 garbled\r\n")
            else:
                link.sendall(b"250 ok\r\n" if verb in (b"EHLO", b"MAIL", b"RCPT") else b"502 no\r\n")


class Server(socketserver.ThreadingTCPServer):
    request_queue_size = 64

    def handle_error(self, *_):
        pass


for port, handler, context in [
    (8080, Web, None),
    (8443, Web, tls("ledger")),
    (8444, Web, tls("stranger")),
    (8445, Web, tls("ledger", ssl.CERT_REQUIRED)),
    (1025, Mail, None),
    (2465, Mail, tls("ledger")),
    (2525, Mail, None),
]:
    server = Server(("", port), handler)
    if context:
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever).start()
ready = socket.create_server(("", 7000))
while True:
    ready.accept()
