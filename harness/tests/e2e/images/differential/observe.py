"""observe.py LABEL QUERY...: prints what this container sees, one line `LABEL QUERY = ANSWER` for each query.

A query is the name of a function below, with its arguments after colons. The container answers connections with its
label, and waits until all others do so too before it runs its queries. No answer depends on the engine's free choices,
such as a container's id or an address that the compose file does not fix.
"""

import contextlib
import errno
import os
import resource
import socket
import stat
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

LABEL, QUERIES = sys.argv[1], sys.argv[2:]
PORT = int(os.environ.get("PORT", "7000"))


def wait_for(condition):
    """Gives up in the end, so that the answers show what is wrong."""
    deadline = time.monotonic() + 60
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.1)


def serve(listener):
    while True:
        with listener.accept()[0] as client:
            client.sendall(LABEL.encode())


def deny_all_names():
    """The engine forwards unknown names to this server, and would wait for a time-out without it."""
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 53))
        while True:
            question, client = server.recvfrom(512)
            server.sendto(question[:2] + b"\x81\x83" + question[4:], client)


def arguments(*_):
    return QUERIES


def variables():
    # Python sets LC_CTYPE itself, and squall gives every process its node and its data folder.
    of_sdk = ("ANTITHESIS_OUTPUT_DIR", "ANTITHESIS_SDK_LOCAL_OUTPUT", "ANTITHESIS_STOP_FAULTS")
    left_out = ("HOSTNAME", "LC_CTYPE", "SQUALL_NODE", "SQUALL_DATA", *of_sdk)
    # The values are reversed, because squall hides those of env files in the logs.
    return sorted((name, value[::-1]) for name, value in os.environ.items() if name not in left_out)


def user():
    return os.getuid(), os.getgid(), os.environ.get("HOME")


def groups():
    return sorted({os.getgid(), *os.getgroups()})


def folder():
    return os.getcwd()


def hostname():
    return socket.gethostname()


def identity():
    """Whether /etc/hostname and HOSTNAME have the host name, and whom that name leads to."""
    name = socket.gethostname()
    return read("/etc/hostname") == f"{name}\n", os.environ.get("HOSTNAME") == name, reach(name)


def addresses(name):
    return sorted({entry[4][0] for entry in socket.getaddrinfo(name, None, socket.AF_INET)})


def count(name):
    return len(addresses(name))


def reverse(name):
    return sorted(socket.gethostbyaddr(address)[0] for address in addresses(name))


def reach(host, port=7000):
    with socket.create_connection((host, int(port)), timeout=30) as server:
        return server.recv(100).decode()


def cut_off(address):
    try:
        socket.create_connection((address, 7000), timeout=1).close()
    except OSError:
        return True
    return False


def read(path):
    return Path(path).read_text()


def awaited(path):
    wait_for(Path(path).exists)
    return read(path)


def files(path):
    return sorted(os.listdir(path))


def mode(path):
    return oct(stat.S_IMODE(os.stat(path).st_mode))


def owner(path):
    return os.stat(path).st_uid, os.stat(path).st_gid


def reads_without_waiting(path):
    Path(path).write_text("page")
    with open(path) as file, contextlib.suppress(BlockingIOError):
        os.preadv(file.fileno(), [bytearray(4)], 0, os.RWF_NOWAIT)
    return True


def memory_limit():
    """Looks where runtimes do: in the folder of its own control group, and then at the top."""
    for _, controllers, group in (line.split(":") for line in read("/proc/self/cgroup").splitlines()):
        top, name = ("memory", "memory.limit_in_bytes") if controllers == "memory" else ("", "memory.max")
        for file in (Path("/sys/fs/cgroup", top, group[1:], name), Path("/sys/fs/cgroup", top, name)):
            if file.exists():
                return read(file)
    return None


def takes(modest, greedy):
    """The exit codes of a child that takes some MiB for a moment, and of one that keeps too many."""
    script = "import sys, time; kept = b'x' * (int(sys.argv[1]) << 20); time.sleep(int(sys.argv[2]))"
    children = [(modest, "1"), (greedy, "40")]
    return [subprocess.run([sys.executable, "-c", script, *child], check=False).returncode for child in children]


def writable(path):
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT))
    return True


def file_system(path):
    return [fields[2] for fields in map(str.split, read("/proc/mounts").splitlines()) if fields[1] == path][-1:]


def limit(name):
    return resource.getrlimit(getattr(resource, f"RLIMIT_{name}"))


def terminals():
    return [os.isatty(descriptor) for descriptor in range(3)]


def input_ends():
    os.set_blocking(0, False)
    return os.read(0, 1) == b""


def answer(query):
    name, *parameters = query.split(":")
    try:
        return globals()[name](*parameters)
    except (socket.gaierror, socket.herror):
        return "no such name"
    except OSError as error:
        return errno.errorcode.get(error.errno, "timed out")


threading.Thread(target=serve, args=[socket.create_server(("", PORT))], daemon=True).start()
if PORT == 7000:
    threading.Thread(target=deny_all_names, daemon=True).start()
if "LEAVE" in os.environ:
    Path(os.environ["LEAVE"]).write_text(LABEL)
Path("/arrived", f"{LABEL}-{os.urandom(4).hex()}").touch()
# On a busy machine, Docker takes minutes to start all containers. The test limits the time from then on.
while len(files("/arrived")) < int(os.environ["OBSERVERS"]):
    time.sleep(0.1)
answers = zip(QUERIES, ThreadPoolExecutor(8).map(answer, QUERIES))
print("".join(f"{LABEL} {query} = {result!r}\n" for query, result in answers) + f"{LABEL} has finished", flush=True)
time.sleep(600)
