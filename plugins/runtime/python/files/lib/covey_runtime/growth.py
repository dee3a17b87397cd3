"""Tells when a worker of tasks has grown so large that a fresh fork should replace it."""

from __future__ import annotations

import mmap
import resource

from covey._log import write_line

# Many workers have small shares, but a new worker's first call takes some memory too.
_SMALLEST_SHARE = 32 << 20


class Allowance:
    """The memory that an instance's workers may add to the import. Each has an equal share. Create it in the supervisor."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._workers = memoryview(mmap.mmap(-1, 4)).cast("I")  # shared with the forks
        self._start = 0

    def divide(self, workers: int) -> None:
        """Note how many workers the supervisor has."""
        self._workers[0] = workers

    def begin(self) -> None:
        """Note the size of a new worker."""
        self._start = _peak()

    def is_spent(self) -> bool:
        """Return whether this worker has exceeded its share, and log that."""
        grown = _peak() - self._start
        if grown <= _SMALLEST_SHARE:
            return False
        share = self._size // max(self._workers[0], 1)
        if grown <= share:
            return False
        remedy = "if that happens often, raise the function's memory, or load large data during the import"
        write_line(20, f"replacing a worker that has grown by {grown >> 20} MiB, more than its share of {share >> 20} MiB; {remedy}")
        return True


def _peak() -> int:
    """The sandbox hides /proc/self from a fork, so its current size is unknown."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss << 10
