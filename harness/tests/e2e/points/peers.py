"""peers.py caller|callee SCENE...: plays each scene on a connection, and prints all that its socket shows.

A scene is `NAME` or `NAME.SIDE`. With a side, that side really does what squall does to the call `POST /NAME`.
"""

import contextlib
import errno
import hashlib
import json
import os
import select
import socket
import ssl
import struct
import sys
import threading
import time

role, *scenes = sys.argv[1:]
here = os.path.dirname(__file__)
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
ERROR = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
BLOCK = bytes(range(256)) * 4096


def attempt(act, *arguments):
    try:
        return repr(act(*arguments))
    except OSError as error:
        return errno.errorcode.get(error.errno, repr(error))


def events(link, wanted, seconds):
    poll = select.poll()
    poll.register(link, wanted | select.POLLRDHUP)
    return sum(it for _, it in poll.poll(1000 * seconds))


def aftermath(link):
    """Waits for the end of the stream, and then tries everything."""
    events(link, 0, 30)
    seen = [events(link, select.POLLIN | select.POLLOUT, 0)]
    return seen + [attempt(link.recv, 999) for _ in range(2)] + [attempt(lambda: bool(link.getpeername()))]


def reset(link):
    link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    link.close()


def await_partition():
    with contextlib.suppress(TimeoutError):
        while True:
            socket.create_connection(("callee", 7000), 0.5).close()
            time.sleep(0.1)


def request(name, length=0):
    return f"{'PUT' if name == 'duplicate' else 'POST'} /{name} HTTP/1.1\r\nContent-Length: {length}\r\n\r\n".encode()


def call(port, name, actor):
    link = socket.socket(socket.AF_INET6 if name == "mapped" else socket.AF_INET)
    address = ("::ffff:" * (name == "mapped") + socket.gethostbyname("callee"), port + 1000 * (name == "refused"))
    if name == "bound":
        link.bind(("", 6000))
    if name == "unreachable":
        await_partition()
    link.setblocking(name == "bound")
    seen = [attempt(link.connect, address)]
    if name == "unreachable":
        seen += [events(link, select.POLLOUT, 1), attempt(link.connect, address), attempt(link.getpeername)]
        link = link.dup()
    seen += [bool(events(link, select.POLLOUT, 30)), attempt(link.connect, address)]
    link.setblocking(True)
    if name == "refused":
        return seen + [attempt(link.connect, it) for it in (address, address, (address[0], 7000))]
    if name in ("mapped", "bound", "unreachable"):
        own = link.getsockname()
        return seen + [link.getpeername()[:2], own[0], int(link.recv(99)) == own[1], own[1] == 6000]
    if name.startswith("tls"):
        context = ssl.create_default_context(cafile=f"{here}/cert.pem")
        # X509_V_FLAG_NO_CHECK_TIME, since a deterministic run begins in the past.
        context.verify_flags |= 0x200000
        if name == "tls-old":
            context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_alpn_protocols(["other", "http/1.1"])
        link = context.wrap_socket(link, server_hostname="callee", suppress_ragged_eofs=False)
        link.sendall(request(name))
        return [link.version(), link.selected_alpn_protocol(), attempt(link.recv, 99), attempt(link.recv, 99)]
    if name == "large":
        link.sendall(request(name, len(BLOCK) * int(actor)))
        for _ in range(int(actor)):
            link.sendall(BLOCK)
        link.shutdown(socket.SHUT_WR)
    elif name == "garbage":
        link.sendall(request(name) + BLOCK)
        link.shutdown(socket.SHUT_WR)
    elif name in ("keep-alive", "half-open"):
        link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT:
            link.setsockopt(socket.IPPROTO_TCP, option, 1)
        link.sendall(request(name) * (name == "half-open"))
    elif name == "user-time-out":
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 500)
        await_partition()
        link.sendall(request(name))
    elif actor != "caller":
        link.sendall(request(name))
        if "silent" in name or name == "delay-reply":
            seen.append(events(link, select.POLLIN, 0.3))
    else:
        for _ in range({"lose-request": 0, "lose-request-silent": 0, "error": 0, "duplicate": 2}.get(name, 1)):
            link.sendall(request(name))
            link.recv(99)
        time.sleep(0.3)
        return reset(link) if name.startswith("lose") else None
    return seen + aftermath(link)


def serve(listener, name, actor):
    link, peer = listener.accept()
    if name in ("mapped", "bound", "unreachable"):
        link.sendall(b"%d" % peer[1])
        return [peer[0]] + aftermath(link)
    if name.startswith("tls"):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{here}/cert.pem", f"{here}/key.pem")
        context.set_alpn_protocols(["http/1.1"])
        link = context.wrap_socket(link, server_side=True)
        seen = [link.version(), attempt(link.recv, 99), link.sendall(OK)]
        if name != "tls-ragged":
            attempt(link.unwrap)
        return seen
    if name in ("large", "garbage"):
        time.sleep(0.5)
        link.sendall(hashlib.file_digest(link.makefile("rb"), "sha1").digest())
        return []
    if name in ("keep-alive", "half-open", "user-time-out", "unread"):
        link.sendall(OK * (name == "unread"))
        return aftermath(link) if name == "unread" else time.sleep(99)
    if actor == "callee":
        link.recv(99)
        time.sleep(1 if "silent" in name or name == "delay-reply" else 0)
        return reset(link) if name.startswith("lose") else link.sendall(ERROR if "error" in name else OK)
    seen = []
    while events(link, select.POLLIN, 30) == select.POLLIN:
        seen.append(attempt(link.recv, 99))
        link.sendall(OK * (name != "idle"))
        if len(seen) == {"delay-reply": 1, "duplicate": 2}.get(name):
            return seen
    return seen + aftermath(link)


def play(act, place, scene):
    name, _, actor = scene.partition(".")
    os.write(1, json.dumps({"scene": scene, "seen": act(place, name, actor)}).encode() + b"\n")


places = range(7001, 7001 + len(scenes))
if role == "callee":
    places = [socket.create_server(("", port)) for port in places]
# The load says when the run has begun. A caller that was restarted plays nothing.
gate = socket.create_server(("", 7000))
while role == "caller":
    with contextlib.suppress(OSError):
        if gate.accept()[0].recv(1):
            break
if not os.path.exists("/run/played"):
    os.mkdir("/run/played")
    for place, scene in zip(places, scenes):
        threading.Thread(target=play, args=(call if role == "caller" else serve, place, scene)).start()
while True:
    gate.accept()
