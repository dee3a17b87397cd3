"""The function of forked.py, with hooks and an event loop, for the setting preload."""

import asyncio
import atexit
import os
import random
import sys
import tempfile
import uuid

from snapshot_restore_py import register_after_restore, register_before_snapshot

import forked

print("imported")
random.seed(1)
numpy_random = sys.modules["numpy.random"] = random.Random(1)  # It has the same seed and random.
loop = asyncio.new_event_loop()
loop.run_until_complete(asyncio.to_thread(int))
restored = []
register_before_snapshot(print, "first before")
register_before_snapshot(print, "second", "before")
register_after_restore(print, "first after")
register_after_restore(restored.append, "first")


@register_after_restore
def restore():
    restored.append(uuid.uuid4())
    atexit.register(print, "worker exits")


def handler(event, context):
    report = forked.handler(event, context)
    assert len(restored) == 2 and restored[0] == "first", restored
    loop.run_until_complete(asyncio.to_thread(int))
    wakeup = os.fstat(loop._ssock.fileno()).st_ino
    own = os.getpid(), random.random(), numpy_random.random(), tempfile.gettempdir(), restored[1], f"socket {wakeup}"
    report["Own"] = [str(value) for value in own]
    return report
