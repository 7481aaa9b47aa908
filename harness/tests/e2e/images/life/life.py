"""life.py SERVICE: lives the life of one service, and prints what it meets as lines `SERVICE QUESTION = ANSWER`."""

import os
import resource
import signal
import socket
import stat
import subprocess
import sys
import time
from pathlib import Path

SERVICE = sys.argv[1]


def say(question, answer, to=None):
    line = f"{SERVICE} {question} = {answer}\n"
    Path(to).write_text(line) if to else os.write(1, line.encode())


def sh(command):
    return subprocess.run(command, shell=True, check=False, capture_output=True, text=True).stdout.split()


def outcome(act, *arguments):
    try:
        act(*arguments)
    except OSError as error:
        return error.strerror
    return "done"


def ids():
    return os.getresuid(), os.getresgid(), os.getgroups()


def starts():
    """The number of this start. A file outside of the volumes outlasts a restart."""
    with open("/starts", "a") as file:
        file.write("x")
        return file.tell()


def root():
    say("ids", ids())
    say("owners of files", [os.stat(it)[4:6] for it in ("/home/app", "/home/app/key", "/volume", "/etc")])
    say("in a child", sh("setpriv --reuid app --regid app --init-groups id"))
    os.mkdir("/given")
    os.chown("/given", 1000, 1000)
    os.setgroups([7, 5])
    os.setgid(1000)
    os.seteuid(1000)
    say("for a while", (ids(), outcome(os.setuid, 7), outcome(os.seteuid, 0), ids()))
    os.setreuid(1000, 1000)
    say("for good", (os.geteuid(), ids(), outcome(os.setuid, 0), outcome(os.setgid, 0), outcome(os.setgroups, [])))
    for folder in ("/given", "/home/app", "/volume"):
        say(folder, (outcome(os.mkdir, f"{folder}/new"), os.stat(folder).st_uid))
    say("owners keep others out", outcome(os.mkdir, "/etc/new"))


def app():
    say("ids", (ids(), os.environ["HOME"], os.umask(0)))
    say("owners of setuid programs", sh("id-as-root -u"))
    say("output", "appended", to="/dev/stderr")


def first():
    say("pids", (os.getpid(), os.getppid(), os.readlink("/proc/self")))
    os.kill(1, signal.SIGTERM)
    say("ignores", "a signal without a handler")
    say("output is a pipe", stat.S_ISFIFO(os.fstat(1).st_mode))
    for path in ("/dev/stderr", "/proc/1/fd/1"):
        say(path, "appended", to=path)
    say("files", (os.path.exists("/.dockerenv"), os.path.ismount("/dev/mqueue"), int(os.stat(__file__).st_mtime)))
    say("links", sorted(os.listdir("/sys/class/net")) == sorted(name for _, name in socket.if_nameindex()))
    say("default route", "eth0\t00000000" in Path("/proc/net/route").read_text())
    say("many open files", resource.getrlimit(resource.RLIMIT_NOFILE)[0] > 1024)
    say("settings of the machine", os.access("/proc/sys/vm/swappiness", os.W_OK))


def child():
    say("pids", (os.getpid() > 1, os.getppid()), to="/proc/1/fd/1")
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    os.kill(1, signal.SIGUSR1)
    say("init passes on", int(signal.sigwait([signal.SIGUSR1])))


def slow():
    def stop(number, _):
        say("stop signal", number)
        time.sleep(6)
        say("grace", "was enough")
        time.sleep(60)
        say("grace", "was endless")

    signal.signal(signal.SIGINT, stop)
    if starts() > 1:
        Path("/sick").touch()


def worker():
    number = starts()
    say(f"start {number} has an empty tmpfs", not os.listdir("/scratch") + os.listdir("/dev/shm"))
    Path("/dev/shm/used").touch()
    Path("/scratch/used").touch()
    if number == 1:
        for replicas in (2, 1):
            while len(socket.gethostbyname_ex("pair")[2]) != replicas:
                time.sleep(0.05)
    else:
        say(f"start {number} has waited", time.time() - float(Path("/exited").read_text()) > 0.024 * 2**number)
    if number < 5:
        Path("/exited").write_text(str(time.time()))
        sys.exit(number % 2)


globals()[SERVICE]()
say("has", "finished")
time.sleep(3600)
