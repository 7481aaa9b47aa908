"""An event loop on which the threads of the HTTP service call an asynchronous library."""

import asyncio
import threading
from collections.abc import Coroutine
from typing import Any

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def wait_for(call: Coroutine[Any, Any, object]) -> object:
    return asyncio.run_coroutine_threadsafe(call, loop).result()
