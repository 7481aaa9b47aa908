"""The bug that the variable BUG switches on. README.md describes each."""

import os

KNOWN = [
    *["none", "oversell", "double-charge", "stale-cache", "early-ack", "dual-write", "new-key", "retry-commit"],
    *["ack-first", "expired-lock", "cancel-on-error", "ignore-status", "lost-invalidation"],
]
BUG = os.environ.get("BUG", "none")

if BUG not in KNOWN:
    raise SystemExit(f"BUG is {BUG!r}, but must be one of {', '.join(KNOWN)}")
