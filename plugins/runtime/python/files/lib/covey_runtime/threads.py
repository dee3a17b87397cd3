"""The threads that native libraries have started during the import.

A fork has none of them, but its copy of the library still counts on them, and waits for them forever.
"""

import os
import threading
import time

import covey

# jemalloc, which PyArrow and Polars bring, does without its thread in a fork.
_HARMLESS = {"jemalloc_bg_thd"}
# How long a thread may take to exit once its library has ended it, in seconds. Only a warning depends on the second.
_EXIT_TIME, _BRIEF_EXIT_TIME = 3, 0.2
_OMP_PAUSE_SOFT = 1


def check(without_forks):
    """End the pools that their libraries can start again. If other native threads remain, fail a deploy's start check.

    Other starts only warn, because a version that is live may never wait for those threads.
    """
    strict = os.environ.pop("COVEY_START_CHECK", None)
    if not _native():
        return
    _pause_openmp()
    if (child := os.fork()) == 0:  # OpenBLAS ends its pool before a fork
        os._exit(0)
    os.waitpid(child, 0)
    deadline = time.monotonic() + (_EXIT_TIME if strict else _BRIEF_EXIT_TIME)
    while (names := _native()) and time.monotonic() < deadline:
        time.sleep(0.01)
    if not names:
        return
    problem = (
        f"the import has started native threads ({', '.join(sorted(set(names)))}), for which a call under preload could wait forever; "
        f"{without_forks}, make the library use one thread, or first use it in register_after_restore"
    )
    if strict:
        raise covey.Error("NativeThreads", problem)
    covey._log.write_line(30, f"preload: {problem}")


def _native():
    """Return the names of the threads that Python has not started."""
    ours = {str(thread.native_id) for thread in threading.enumerate()}
    names = []
    for tid in set(os.listdir("/proc/self/task")) - ours if os.path.isdir("/proc/self/task") else ():
        try:
            with open(f"/proc/self/task/{tid}/comm", errors="replace") as file:
                names.append(file.read().strip())
        except OSError:  # it has exited
            pass
    return [name for name in names if name not in _HARMLESS]


def _pause_openmp():
    """End the pool of each GNU OpenMP in this process, unless it is older than GCC 9. Its next parallel region starts another."""
    import ctypes

    with open("/proc/self/maps", errors="replace") as maps:
        paths = {line.split(None, 5)[-1].strip() for line in maps if "/libgomp" in line}
    for path in paths:
        try:
            ctypes.CDLL(path).omp_pause_resource_all(_OMP_PAUSE_SOFT)
        except (OSError, AttributeError):
            pass
