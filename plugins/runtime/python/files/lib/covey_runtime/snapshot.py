"""The setting preload: the supervisor imports the function, and its workers are forks of the result.

The runtime lambda uses this too. See plugins/DESIGN.md.
"""

import atexit
import gc
import sys
import threading

import covey

from . import descriptors, failure, inherited, loader, threads, workers
from .instance import flush

# A worker copies the pages in which it changes a reference count. After calls to DynamoDB, that is
# about one part in so many of what the import of boto3 took.
_COPIED = 8
# Sentry and OpenTelemetry start the threads with these names again in a fork.
_RESTARTED = ("sentry", "Otel")


def serve(instance, load, serves_tasks=False):
    """Call load once, and run the handler that it returns in workers until the node drains the instance."""
    before = workers.private_memory()
    snapshot = instance.load(lambda: _Snapshot(instance, load, serves_tasks))
    used = workers.private_memory()
    covey._host._node.move(_Supervising)
    instance.stop_reading()
    capacity = workers.capacity(instance.setup.memory, used, max(used - before, 0) // _COPIED)
    allowance = None
    if serves_tasks and instance.setup.memory:
        from .growth import Allowance

        allowance = Allowance(workers.room(instance.setup.memory, used))
    workers.Supervisor(instance, workers.output_slots(), snapshot, allowance=allowance).serve(capacity)


class _Snapshot:
    """The source of workers that inherit a loaded function."""

    def __init__(self, instance, load, serves_tasks):
        self._descriptors = descriptors.Descriptors()
        handler = load()
        if loader.is_async(handler):
            advice = "preload forks workers for a plain handler, but this one is async; remove preload, and set concurrency"
            raise covey.Error("BadHandler", advice)
        self._handler = handler
        self._flush = handler.flush if serves_tasks else None
        if self._flush:
            self._flush()
        without_forks = "set `concurrency: 1`, with which tasks are not forked" if serves_tasks else "remove preload"
        _run_hooks(reversed(_hooks("get_before_snapshot")), "Runtime.BeforeSnapshotError")
        if "django.db" in sys.modules:
            from .django_support import close_before_fork

            close_before_fork()
        self._loops = inherited.EventLoops()
        self._descriptors.check({*instance.descriptors(), *instance.first.files, *self._loops.descriptors()}, without_forks)
        self._directories = inherited.TemporaryDirectories()
        self._directories.check()
        threads.check(without_forks)
        _warn()
        gc.freeze()  # A collection would copy every page that it visits.
        gc.enable()  # The module's threads go on in this process.

    def before_fork(self):
        """Keep a worker from repeating buffered output."""
        flush()
        self._descriptors.before_fork()

    def handler(self, worker):
        """Return the handler of a new worker."""
        return worker.load(lambda: self._restore(worker))

    def _restore(self, worker):
        # The supervisor runs the module's exit handlers. Here they would remove the files of all workers.
        atexit._clear()
        if self._flush:
            atexit.register(self._flush)
        self._directories.disown()
        self._descriptors.separate({*worker.descriptors(), *worker.output.readers, *self._loops.descriptors()})
        self._loops.renew()
        inherited.reseed()
        _run_hooks(_hooks("get_after_restore"), "Runtime.AfterRestoreError")
        return self._handler


class _Supervising:
    """Takes the place of the Instance for the module's threads, because the supervisor reads its connection."""

    loop = None

    def watch(self, _):
        """Refuse a host call."""
        raise covey.Error("NoWorker", "with preload, a thread from the import cannot call Covey; start it in register_after_restore")


def _hooks(getter):
    module = sys.modules.get("snapshot_restore_py")
    return list(getattr(module, getter)()) if module else []


def _run_hooks(hooks, error_type):
    for hook, args, kwargs in hooks:
        try:
            hook(*args, **kwargs)
        except Exception as exc:
            raise covey.Error(error_type, f"{type(exc).__name__}: {exc}", stack=failure.trace(exc)) from None


def _warn():
    """Name what the import has left behind that workers will lack."""
    names = sorted(t.name for t in threading.enumerate() if t is not threading.current_thread() and not t.name.startswith(_RESTARTED))
    if names:
        text = f"preload: these threads do not run in workers: {', '.join(names)}; start them in register_after_restore"
        covey._log.write_line(30, text)
    servers = descriptors.other_servers()
    if servers:
        text = f"preload: workers find the connections to {', '.join(servers)} closed"
        covey._log.write_line(30, text + "; if their client does not reconnect, connect in register_after_restore")
