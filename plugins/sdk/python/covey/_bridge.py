"""Runs a task in a test where the test's own state is: on its thread, which has the database's transaction, or on its event loop."""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")

_caller = threading.local()  # Its loop waits for this thread.


def has_loop() -> bool:
    """Return whether an event loop runs on this thread, which therefore cannot run another."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


async def from_async(work: Callable[[], T]) -> T:
    """Run blocking work for async code. Under Django, asgiref knows which thread has the connections."""
    if "asgiref.sync" in sys.modules:
        return await sys.modules["asgiref.sync"].sync_to_async(work)()
    loop = asyncio.get_running_loop()

    def run() -> T:
        _caller.loop = loop
        try:
            return work()
        finally:
            del _caller.loop

    return await asyncio.to_thread(run)


def from_blocking(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine for blocking code."""

    async def run() -> T:
        return await work

    if "asgiref.sync" in sys.modules:
        return sys.modules["asgiref.sync"].async_to_sync(run)()
    if hasattr(_caller, "loop"):
        return asyncio.run_coroutine_threadsafe(work, _caller.loop).result()
    return asyncio.run(work)
