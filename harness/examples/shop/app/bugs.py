"""The bug that the variable BUG switches on. README.md describes each."""

import os

KNOWN = ["none", "oversell", "double-charge", "stale-cache", "early-ack", "dual-write"]
BUG = os.environ.get("BUG", "none")

if BUG not in KNOWN:
    raise SystemExit(f"BUG is {BUG!r}, but must be one of {', '.join(KNOWN)}")
