"""The lifecycle of the process, from prewarming to exit."""

import gc
import logging
import os
import socket
import stat
import sys
import time

from . import preload

_DATA_PLANE = 3


def main():
    """Run the process. It does not return."""
    sock = _open()
    if sock is None:
        sys.stderr.write("covey: a runtime needs the data plane on descriptor 3; a node starts it\n")
        os._exit(2)
    preload.load()
    # Import these after preload, which must be the first to import asyncio.
    import asyncio

    import covey

    from . import aio, failure, loader  # noqa: F401
    from .host import Node
    from .instance import Instance

    for stream in (sys.stdout, sys.stderr):
        if stream is not None:
            # Pipes are block-buffered by default.
            stream.reconfigure(line_buffering=True)
    root = logging.getLogger()
    root.addHandler(covey.LogHandler())
    root.setLevel(logging.INFO)
    preload.warm_up()
    asyncio.set_event_loop(asyncio.new_event_loop())
    instance = Instance(sock)
    covey._host._node = Node(instance)
    # Preloaded objects are permanent, so exclude them from future collections.
    gc.collect()
    gc.freeze()
    gc.disable()
    instance.greet()
    try:
        setup = instance.wait_for_setup()
        if setup is None:
            instance.exit_now(0)
        serve = _initialise(instance, setup, time.perf_counter())
        serve()
    except SystemExit as exc:
        instance.exit(exc)
    except BaseException as exc:
        os.write(2, failure.trace(exc).encode(errors="backslashreplace"))
        instance.exit_now(1)
    instance.shut_down(0)


def _open():
    """Return the data plane socket. Child processes do not inherit it."""
    try:
        if not stat.S_ISSOCK(os.fstat(_DATA_PLANE).st_mode):
            return None
    except OSError:
        return None
    os.set_inheritable(_DATA_PLANE, False)
    sock = socket.socket(fileno=_DATA_PLANE)
    sock.setblocking(True)
    return sock


def _initialise(instance, setup, began):
    """Load the function, send READY and return the serve loop."""
    from . import aio, loader

    if setup.preparing:
        gc.enable()
        if setup.cache:
            loader.compile_all(setup.code, setup.cache)
        instance.exit_now(0)
    try:
        loader.prepare_process(setup)
        handler = loader.load(setup)
        instance.import_loop = aio.import_loop()
        tasks = aio.Tasks(instance) if loader.is_async(handler) else None
    except SystemExit:
        raise
    except BaseException as exc:
        try:
            instance.init_failed(exc)
        except OSError:
            pass
        instance.shut_down(1)
    gc.freeze()
    gc.enable()
    raw = getattr(handler, "__covey_raw__", False)
    instance.ready(handler, raw, int((time.perf_counter() - began) * 1e6))
    return instance.serve if tasks is None else tasks.serve
