"""Worker threads for calls that arrive while the main thread is busy."""

import threading
from _thread import allocate_lock
from _queue import SimpleQueue

# The sandbox allows 256 threads and processes. Leave some for the function.
_MAX_THREADS = 192


class WorkerPool:
    """Starts threads on demand and keeps them. Only the reading thread calls put."""

    def __init__(self, instance, concurrency):
        self._instance = instance
        self._max_threads = min(concurrency, _MAX_THREADS)
        self._queue = SimpleQueue()
        self._lock = allocate_lock()
        self._free = 0  # idle threads minus queued calls
        self._threads = 0

    def put(self, call):
        """Queue a call. Returns False if there are no workers and none can be started."""
        with self._lock:
            self._free -= 1
            if self._free < 0 and self._threads < self._max_threads:
                self._threads += 1
                self._free += 1
                if not self._start() and self._threads == 0:
                    self._free += 1
                    return False
        self._queue.put(call)
        return True

    def _start(self):
        try:
            threading.Thread(target=self._work, name=f"call-{self._threads}", daemon=True).start()
        except RuntimeError:  # Thread limit reached; an existing worker will run the call.
            self._threads -= 1
            self._free -= 1
            return False
        return True

    def _work(self):
        instance = self._instance
        while True:
            call = self._queue.get()
            try:
                frame = call.run(instance.handler, instance.raw)
            except SystemExit as exc:
                instance.exit(exc)
            instance.finish(call, frame)
            with self._lock:
                self._free += 1
