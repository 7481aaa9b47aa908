"""A test of the example that hides the errors of its requests, so that it fails only by its assertion."""

import contextlib
import json
import os
import time
from urllib.request import urlopen


def test_once():
    order, charges = time.time_ns(), []
    with contextlib.suppress(OSError):
        urlopen("http://localhost:8080/orders", json.dumps({"order": order}).encode())
        charges = json.load(urlopen(f"http://{os.environ['SQUALL_IP_PAYMENTS']}:8080/charges"))
    assert charges.count(order) == 1
