"""Prewarming: imports common modules and exercises the call path."""

import importlib
import os
import sys

# Each module costs a little memory and prewarming time, and saves milliseconds of cold
# start. hashlib, ssl and their dependents are omitted because libcrypto takes 3 MB.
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


def load():
    """Import the modules, skipping any that are not installed."""
    _load_asyncio()
    for name in _MODULES:
        try:
            importlib.import_module(name)
        except ImportError:
            pass


class _LateSSL:
    """A placeholder in asyncio that imports ssl on first use."""

    def __getattr__(self, name):
        import ssl

        for module in list(sys.modules.values()):
            if getattr(module, "ssl", None) is self:
                module.ssl = ssl
        # Python 3.11 and later define this at import time, but only if ssl is
        # available.
        sys.modules["asyncio.sslproto"].SSLAgainErrors = (ssl.SSLWantReadError, ssl.SSLSyscallError)
        return getattr(ssl, name)


def _load_asyncio():
    """Import asyncio without ssl, which doubles memory use and is needed only with a network."""
    if "ssl" in sys.modules or "asyncio" in sys.modules:
        return
    sys.modules["ssl"] = None
    try:
        importlib.import_module("asyncio")
    finally:
        del sys.modules["ssl"]
    late = _LateSSL()
    for name, module in list(sys.modules.items()):
        if name.startswith("asyncio.") and "ssl" in vars(module) and module.ssl is None:
            module.ssl = late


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
