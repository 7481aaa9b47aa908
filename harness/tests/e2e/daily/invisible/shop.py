"""shop.py real|stand-in CLIENT...: lets each client make the same calls, and prints what they saw.

Each trusts the stack's own authority in the way of its language. The `pinned` ones trust nothing else.
"""

import json
import os
import smtplib
import socket
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request

os.chdir(os.path.dirname(__file__))
is_real, clients = sys.argv[1] == "real", sys.argv[2:]
URLS = {
    "plain": "http://ledger:8080/plain",
    "forbidden": "https://ledger:8443/forbidden",
    "own": "https://ledger:8443/own",
    "stranger": "https://ledger:8444/stranger",
    "provider": "https://ledger:8443/provider" if is_real else "https://pay.example.test/provider",
}


def fetch(url, context=None):
    try:
        with urllib.request.urlopen(url, context=context) as reply:
            return f"{reply.status} {reply.read().decode()}"
    except urllib.error.HTTPError as reply:
        return f"{reply.status} {reply.read().decode()}"
    except OSError as error:
        return f"error {error}"


def curl(url):
    done = subprocess.run(["curl", "-sw", "\n%{http_code}", url], capture_output=True, text=True, check=False)
    return f"error {done.returncode}" if done.returncode else " ".join(reversed(done.stdout.split("\n")))


def run(*argv):
    return subprocess.run([*argv, *URLS.values()], stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()


def java(kind):
    store = {"": f"{kind}.truststore", "Type": kind, "Password": "secret"}
    return run("java", "-cp", ".", *(f"-Djavax.net.ssl.trustStore{key}={it}" for key, it in store.items()), "Client")


def send(real, stand_in):
    host, port = ("ledger", real) if is_real else ("smtp.example.test", stand_in)
    context = ssl.create_default_context()
    if stand_in == 465:
        provider = smtplib.SMTP_SSL(host, port, "shop", context=context)
    else:
        provider = smtplib.SMTP(host, port, "shop")
        provider.starttls(context=context)
    provider.login("shop", "secret")
    return provider.sendmail("shop@example.test", "buyer@example.test", "Thank you.") or "sent"


def python():
    context = ssl.create_default_context()
    context.load_cert_chain("shop.crt", "shop.key", "secret")
    # In the library requests, this variable overrules the settings of a session.
    return [*map(fetch, URLS.values()), fetch("https://ledger:8445/", context), os.environ.get("REQUESTS_CA_BUNDLE")]


CLIENTS = {
    "python": python,
    "node": lambda: run("node", "client.js"),
    "curl": lambda: map(curl, URLS.values()),
    "go": lambda: run("./client"),
    "java-jks": lambda: java("jks"),
    "java-pkcs12": lambda: java("pkcs12"),
    "pinned-python": lambda: [fetch(URLS["provider"], ssl.create_default_context(cafile="ca.crt"))],
    "pinned-node": lambda: run("env", "NODE_EXTRA_CA_CERTS=ca.crt", "node", "client.js"),
}
while socket.socket().connect_ex(("ledger", 7000)):
    time.sleep(0.1)
seen = {name: dict(zip([*URLS, "mutual", "overruled"], CLIENTS[name]())) for name in clients}
if "python" in clients:
    seen["mail"] = [send(2525, 587), send(2465, 465), send(2525, 2525)]
print(json.dumps(seen), flush=True)
ready = socket.create_server(("", 7000))
while True:
    ready.accept()
