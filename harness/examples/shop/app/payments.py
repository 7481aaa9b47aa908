"""A mock payment provider. It makes one charge for each Idempotency-Key, and one for each request without a key."""

import uuid
from email.message import Message
from typing import Any

import database
import web


def route(request: str, body: Any, headers: Message) -> web.Response:
    if request == "POST /charges":
        key = headers.get("Idempotency-Key") or uuid.uuid4()
        database.query("INSERT INTO charges VALUES ($1, $2) ON CONFLICT DO NOTHING", key, int(body["order"]))
        return 201, "paid"
    if request == "GET /charges":
        return 200, database.count_rows("charges", by="order_id")
    return 404, "no such page"


web.serve(route)
