"""End-to-end tests of the example, which know nothing of squall."""

import json
import time
from pathlib import Path
from urllib.request import urlopen


def test_order():
    for _ in range(5):
        urlopen("http://localhost:8080/orders", json.dumps({"order": time.time_ns()}).encode())


def test_front_page():
    urlopen("http://localhost:8080/")


def test_that_passes_only_once():
    Path("/run/once").touch(exist_ok=False)


def test_that_never_passes():
    urlopen("http://localhost:8081/")
