"""The lifecycle of the process, from prewarming to exit."""

import gc
import logging
import os
import select
import socket
import stat
import sys
import time

import covey

from . import loader, prewarm, snapshot, wire, workers
from .host import Node
from .instance import Instance

_DATA_PLANE = 3


def main():
    """Run the process. It does not return."""
    sock = _open()
    if sock is None:
        sys.stderr.write("covey: a runtime needs the data plane on descriptor 3; a node starts it\n")
        os._exit(2)
    for stream in (sys.stdout, sys.stderr):
        if stream is not None:
            # Pipes are block-buffered by default.
            stream.reconfigure(line_buffering=True)
    root = logging.getLogger()
    root.addHandler(covey.LogHandler())
    root.setLevel(logging.INFO)
    instance = Instance(sock)
    covey._host._node = Node(instance)
    # What is loaded now is permanent, so exclude it from collections.
    gc.disable()
    os.write(1, wire.HANDSHAKE)
    instance.greet()
    # The node sends nothing until it has a function for this process.
    prewarm.load(lambda: select.select([sock], [], [], 0)[0])
    gc.freeze()
    instance.run(lambda: _serve(instance))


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


def _serve(instance):
    """Wait for a function, load it and run its calls."""
    setup = instance.wait_for_setup()
    if setup is None:
        instance.exit_now(0)
    began = time.perf_counter()
    if setup.preparing:
        gc.enable()
        if setup.cache:
            loader.compile_all(setup.code, setup.cache)
        instance.exit_now(0)
    loader.prepare_process(setup)
    if setup.preload:
        snapshot.serve(instance, instance.import_function, loader.serves_tasks(setup))
    elif setup.concurrency == 1:
        instance.start(instance.load(), began)
    else:
        workers.serve(instance, began)
