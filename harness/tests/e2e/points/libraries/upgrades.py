"""An ASGI application that counts PUT requests. A request takes effect only if its caller stays for a moment."""

import asyncio
import collections

counts = collections.Counter()


async def app(scope, receive, send):
    if scope["type"] != "http":
        return

    async def caller_leaves():
        while (await receive())["type"] != "http.disconnect":
            pass

    if scope["method"] == "PUT":
        try:
            return await asyncio.wait_for(caller_leaves(), 0.03)
        except asyncio.TimeoutError:
            counts[scope["path"]] += scope["http_version"] == "2"
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"%d" % counts[scope["path"]]})
