"""Checks that no order is charged twice: `squall check FILE --checker charges_checker.py`."""

import json
import sys

charges: dict[int, list[int]] = {}
for line in sys.stdin:
    event = json.loads(line)
    if event["f"] == "charge" and event["type"] == "ok":
        charges.setdefault(event["value"]["order"], []).append(event["index"])

for order, events in charges.items():
    if len(events) > 1:
        message = f"order {order} was charged {len(events)} times"
        print(json.dumps({"anomaly": "double-charge", "message": message, "witness": events, "safety": True}))
print(json.dumps({"checked": sum(map(len, charges.values()))}))
