"""Decides whether a process that has loaded a function may be forked, and separates the copies."""

import gc
import os
import stat
import sys
import time


def open_files():
    """Return what each descriptor refers to, except devices such as /dev/urandom."""
    files = {}
    for fd in range(256):  # New descriptors get the lowest numbers, and /proc may be hidden.
        try:
            info = os.fstat(fd)
        except OSError:
            continue
        if not stat.S_ISCHR(info.st_mode):
            files[fd] = info.st_dev, info.st_ino
    return files


def _describe(fd):
    if stat.S_ISSOCK(os.fstat(fd).st_mode):
        return "a socket"
    try:
        return os.readlink(f"/proc/self/fd/{fd}")
    except OSError:
        return "a file"


def scratch_folders():
    """Return the private temporary folders, such as those of tempfile.mkdtemp."""
    try:
        with os.scandir(os.environ.get("TMPDIR", "/tmp")) as entries:
            return {e.path for e in entries if e.stat(follow_symlinks=False)[:5:4] == (stat.S_IFDIR | 0o700, os.getuid())}
    except OSError:
        return set()


def hazard(files_before, folders_before, own_threads):
    """Describe what loading has left behind that forks must not share, or return None."""
    if open_files() != files_before:
        gc.collect()  # Garbage may hold a file that the module has finished with.
    for fd, target in open_files().items():
        if files_before.get(fd) != target:
            return _describe(fd) + " open"
    for folder in scratch_folders() - folders_before:
        return f"the folder {folder} behind"
    try:
        if os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
            return "a child process running"
    except ChildProcessError:
        pass
    if _threads() > own_threads >= len(sys._current_frames()):
        # Native libraries such as OpenBLAS stop their threads at a fork, and restart them on demand.
        pid = os.fork()
        if pid == 0:
            os._exit(0)
        os.waitpid(pid, 0)
    if _threads() > own_threads:
        time.sleep(0.005)  # The kernel lists a thread for a moment after it was joined.
    return "a thread running" if _threads() > own_threads else None


def _threads():
    try:
        return len(os.listdir("/proc/self/task"))
    except OSError:
        return len(sys._current_frames())


def generators():
    """Return a function for each random generator that gives it a new seed.

    Python reseeds the functions of module random by itself.
    """
    seeds = []
    plain = getattr(sys.modules.get("random"), "Random", None)
    bits = getattr(sys.modules.get("numpy.random"), "BitGenerator", ())
    for o in gc.get_objects():
        if type(o) is plain:
            seeds.append(o.seed)
        elif issubclass(type(o), bits):
            seeds.append(lambda o=o: setattr(o, "state", type(o)().state))
    for name, function in (("numpy.random", "seed"), ("torch", "seed")):
        if hasattr(sys.modules.get(name), function):
            seeds.append(getattr(sys.modules[name], function))
    return seeds
