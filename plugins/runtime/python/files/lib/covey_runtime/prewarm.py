"""Prewarming: imports common modules and exercises the call path."""

import importlib
import os

# Each module costs a little memory and prewarming time, and saves milliseconds of cold
# start. hashlib, ssl and their dependents are omitted because libcrypto takes 3 MB, and
# asyncio because it takes as long as the rest of the start.
_MODULES = (
    "__future__",
    "base64",
    "collections.abc",
    "contextlib",
    "copy",
    "csv",
    "dataclasses",
    "datetime",
    "enum",
    "functools",
    "io",
    "itertools",
    "json",
    "logging",
    "math",
    "operator",
    "random",
    "re",
    "string",
    "time",
    "traceback",
    "typing",
)


def load(wanted):
    """Import the modules that are installed and warm up, but stop as soon as wanted() is true."""
    for name in _MODULES:
        if wanted():
            return
        try:
            importlib.import_module(name)
        except ImportError:
            pass
    warm_up()


def warm_up():
    """Exercise the call path so that the first real call is fast."""
    import socket
    import time

    from covey import LogHandler
    from covey._host import encode
    from covey._log import write_line

    from . import call, wire
    from .connection import Connection

    left, right = socket.socketpair()
    with left, right:
        out, back = Connection(left), Connection(right, carries_files=True)
        head = wire.string("id") + wire.uint(1) + wire.duration(1) + wire.string("app") + wire.string("function")
        head += wire.uint(1) + wire.string("node") + wire.string("application/json") + b"\0\0\1" + wire.string("a") * 2
        for _ in range(20):
            out.send(wire.INVOKE, 0, 1, head, b'{"a": [1, 2.5, "x", null, true]}')
            for _, _, n, _, payload in back.read():
                context = call.parse_context(payload[:n], payload[n:])
                value = call.event(context)
                wire.result("application/json", 0, None, 1000, 1000, 1000, 1 << 24)
                encode(value)
    null = os.open(os.devnull, os.O_WRONLY)
    try:
        write_line(20, "warm", "id", None, time.time(), null)
        LogHandler(null)
    finally:
        os.close(null)
