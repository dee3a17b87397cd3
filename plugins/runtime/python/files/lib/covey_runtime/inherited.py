"""Separates a forked worker from the state of libraries. For open files, see descriptors.py."""

import gc
import os
import signal
import sys

import covey

from . import loader


def reseed():
    """Reseed NumPy's global generator. Python itself reseeds that of random after a fork."""
    numpy_random = sys.modules.get("numpy.random")
    if numpy_random is not None:
        numpy_random.seed()


class TemporaryDirectories:
    """The TemporaryDirectory objects of the import. Without preload, each worker would have its own."""

    def __init__(self):
        module = sys.modules.get("tempfile")
        objects = gc.get_objects() if module else ()
        found = (o for o in objects if issubclass(type(o), module.TemporaryDirectory))
        self._all = [o for o in found if os.path.isdir(getattr(o, "name", ""))]

    def check(self):
        """Fail the start for an empty one, which can only be meant for writing. A filled one may hold a model."""
        for directory in self._all:
            problem = f"all workers share the TemporaryDirectory {directory.name}"
            remedy = "create it in a hook of register_after_restore, or in the handler"
            if not os.listdir(directory.name):
                raise covey.Error("SharedDirectory", f"with preload, {problem}; {remedy}")
            covey._log.write_line(30, f"preload: {problem}; if calls write there, {remedy}")

    def disown(self):
        """Keep a worker that drops such an object from deleting the files of all workers."""
        for directory in self._all:
            directory._finalizer.detach()


class EventLoops:
    """The asyncio loops that the import has created, as adapters such as Mangum do.

    Forks would share a loop's epoll and its wakeup socket, and one would take the wakeup of another.
    """

    def __init__(self):
        module = sys.modules.get("asyncio.selector_events")
        objects = gc.get_objects() if module else ()
        # isinstance would evaluate lazy proxies.
        self._loops = [o for o in objects if issubclass(type(o), module.BaseSelectorEventLoop)]
        self._current = loader.import_loop()

    def descriptors(self):
        """Return the descriptors that renew replaces."""
        parts = (part for loop in self._idle() for part in (loop._selector, loop._ssock, loop._csock))
        return [part.fileno() for part in parts if hasattr(part, "fileno")]  # A PollSelector has none.

    def _idle(self):
        return [loop for loop in self._loops if not loop.is_closed() and not loop.is_running()]

    def renew(self):
        """Give each loop descriptors of its own. asyncio has no public way (python/cpython#66285)."""
        for loop in self._idle():
            _renew(loop)
        if self._current is not None:  # From version 3.12, Python forgets it at a fork.
            sys.modules["asyncio.events"].set_event_loop(self._current)


def _renew(loop):
    shared = loop._selector
    loop._selector = type(shared)()
    for key in shared.get_map().values():
        if key.fd != loop._ssock.fileno():
            loop._selector.register(key.fileobj, key.events, key.data)
    shared.close()  # Unlike unregistering, this does not affect other processes.
    loop._ssock.close()
    loop._csock.close()
    loop._make_self_pipe()
    if getattr(loop, "_signal_handlers", None):
        signal.set_wakeup_fd(loop._csock.fileno())
    loop._default_executor = None  # Its threads are gone.
