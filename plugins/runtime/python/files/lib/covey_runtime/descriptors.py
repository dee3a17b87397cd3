"""Gives a forked worker its own descriptor for each one that the import has left open.

A fork shares a file's position, and takes its siblings' data from a pipe or a socket. So it keeps none of
them. _opener lists the kinds that can be replaced, and any other kind fails the start.
"""

import fcntl
import gc
import io
import os
import socket
import stat

import covey

# The sandbox allows so many descriptors.
_MAX_DESCRIPTOR = 1 << 16
# More descriptors than the supervisor and its threads open between before_fork and the fork.
_MARGIN = 256
# The major number of /dev/null, /dev/zero and /dev/urandom, which keep no data.
_MEMORY_DEVICES = 1
# The kernel gives a socket a port from here on when it first sends.
_EPHEMERAL_PORTS = 32768
_REOPEN_FLAGS = os.O_ACCMODE | os.O_APPEND | os.O_NONBLOCK | os.O_SYNC | os.O_PATH
_SOCKET_OPTIONS = socket.SO_BROADCAST, socket.SO_KEEPALIVE, socket.SO_RCVTIMEO, socket.SO_SNDTIMEO
_MAX_NAMED = 8


class _Shared(Exception):
    """A descriptor has no safe replacement. The message says what it is."""


class Descriptors:
    """The descriptors of the supervisor. Create it before the import, which may redirect the output."""

    def __init__(self):
        self._output = {_identity(fd): fd for fd in (1, 2)}
        self._foreign = {fd: _identity(fd) for fd in _listed(())}  # not the function's, so workers need none
        self._originals = {}  # for each dup of a file, the lowest descriptor with the same position
        self._below = _MAX_DESCRIPTOR

    def check(self, own, without_forks):
        """Fail the start if workers would share anything but the descriptors in own. without_forks says how to do without workers."""
        own = own | {fd for fd, identity in self._foreign.items() if _identity(fd) == identity}
        shared = self._shared(own)
        if shared:
            gc.collect()  # The import ran without the collector, so garbage may hold them.
            shared = self._shared(own)
        if shared:
            more = f" and {len(shared) - _MAX_NAMED} more" if len(shared) > _MAX_NAMED else ""
            problem = f"with preload, all workers would share {', '.join(shared[:_MAX_NAMED])}{more}"
            remedy = f"open each in a hook of register_after_restore instead of during the import, or {without_forks}"
            raise covey.Error("SharedDescriptor", f"{problem}; {remedy}")
        self._prepare_files(own)

    def before_fork(self):
        """Spare a worker that cannot list its descriptors from trying every number."""
        self._below = max(_listed(())) + _MARGIN

    def separate(self, own):
        """Replace all of a new worker's descriptors but those in own. Each keeps its number."""
        if _identity(0) == self._foreign.get(0):  # The import has not redirected the input.
            own = own | {0}
        for fd in _listed(own, self._below):
            try:
                fresh = self._replacement(fd)
            except _Shared:
                # It is foreign, or a thread of the supervisor has opened it since the check. Any use of
                # this one fails, whereas a closed number would soon belong to another file.
                fresh = os.open("/", os.O_PATH)
            os.dup2(fresh, fd, inheritable=os.get_inheritable(fd))
            os.close(fresh)

    def _shared(self, own):
        shared = []
        for fd in _listed(own):
            try:
                os.close(self._replacement(fd))
            except _Shared as what:
                if _identity(fd):  # or a thread has closed it
                    shared.append(f"descriptor {fd} ({what})")
        return shared + _shared_memory()

    def _replacement(self, fd):
        """Return a new descriptor that can take the place of fd, or raise _Shared."""
        identity = _identity(fd)
        original = self._originals.get((fd, identity))
        try:
            if identity in self._output:
                return os.dup(self._output[identity])
            if original and _identity(original) == identity:
                return os.dup(original)
            return _opener(fd)(fd)
        except OSError as err:
            raise _Shared(f"{_name(fd)}, which cannot be reopened: {err.strerror}") from None

    def _prepare_files(self, own):
        """Find the dups, and flush what each worker would otherwise append again."""
        seen, appends = {}, False
        for fd in _listed(own):
            if not os.path.isfile(fd):
                continue
            identity = _identity(fd)
            earlier = seen.setdefault(identity, [])
            try:
                self._originals[fd, identity] = next((other for other in earlier if _is_dup(fd, other)), None)
                appends = appends or fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_APPEND
            except OSError:  # A thread has closed it.
                continue
            earlier.append(fd)
        if appends:
            _flush_files()


def other_servers():
    """Return the addresses to which this process is connected, except for those of Covey's APIs."""
    own = os.environ.get("AWS_ENDPOINT_URL", "")
    peers = set()
    for fd in _listed(()):
        try:
            with _Borrowed(fd) as sock:
                if sock.type == socket.SOCK_STREAM:
                    peers.add(_address(sock.getpeername()))
        except OSError:  # It is no socket, or not connected.
            pass
    return sorted(peer for peer in peers if peer and not own.endswith("//" + peer.removesuffix(":80")))


def _listed(own, below=_MAX_DESCRIPTOR):
    """Return the open descriptors in ascending order, without the output and those in own."""
    try:
        numbers = sorted(int(name) for name in os.listdir("/proc/self/fd"))
    except OSError:  # Landlock hides it from a fork.
        numbers = range(below)
    return [fd for fd in numbers if fd not in (1, 2) and fd not in own and _identity(fd)]


def _identity(fd):
    """Return what identifies a descriptor's file, or None if it is closed."""
    try:
        info = os.fstat(fd)
    except OSError:
        return None
    return info.st_dev, info.st_ino


def _name(fd):
    try:
        return os.readlink(f"/proc/self/fd/{fd}")
    except OSError:
        return "a file"


def _opener(fd):
    """Return the function that replaces a descriptor of this kind, or raise _Shared."""
    info, flags = os.fstat(fd), fcntl.fcntl(fd, fcntl.F_GETFL)
    name = _name(fd)
    if name.startswith("anon_inode:"):
        raise _Shared("an object of the kernel: " + name.removeprefix("anon_inode:").strip("[]"))
    if stat.S_ISSOCK(info.st_mode):
        return _new_socket
    if stat.S_ISFIFO(info.st_mode):
        raise _Shared("a pipe")
    if stat.S_ISCHR(info.st_mode) and os.major(info.st_rdev) == _MEMORY_DEVICES:
        return _reopen
    if not stat.S_ISREG(info.st_mode) and not stat.S_ISDIR(info.st_mode):
        raise _Shared(name)
    only_appends = flags & (os.O_APPEND | os.O_ACCMODE) == os.O_APPEND | os.O_WRONLY
    is_log = only_appends and info.st_nlink > 0
    if is_log or flags & os.O_ACCMODE == os.O_RDONLY:
        return _reopen
    # Even with positions of their own, workers would overwrite each other's data.
    raise _Shared(f"{name}, open for writing")


def _reopen(fd):
    """Open the same file at the same position, even if it has been renamed or deleted."""
    flags = fcntl.fcntl(fd, fcntl.F_GETFL)
    position = 0 if flags & os.O_PATH else os.lseek(fd, 0, os.SEEK_CUR)
    fresh = os.open(f"/proc/self/fd/{fd}", flags & _REOPEN_FLAGS)
    if position:
        os.lseek(fresh, position, os.SEEK_SET)
    return fresh


def _is_dup(fd, other):
    """Report whether two descriptors of a file share their flags. O_NONBLOCK has no effect on a file."""
    blocking, before = os.get_blocking(fd), os.get_blocking(other)
    os.set_blocking(fd, not blocking)
    changed = os.get_blocking(other) != before
    os.set_blocking(fd, blocking)
    return changed


def _flush_files():
    for file in gc.get_objects():
        if issubclass(type(file), (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)):
            try:
                file.flush()
            except ValueError:  # It is closed or detached.
                pass


class _Borrowed:
    """Provides a socket object for a descriptor, and leaves that as it is."""

    def __init__(self, fd):
        timeout = socket.getdefaulttimeout()
        socket.setdefaulttimeout(None)  # A timeout would make the socket non-blocking, in all processes.
        try:
            self._sock = socket.socket(fileno=fd)
        finally:
            socket.setdefaulttimeout(timeout)

    def __enter__(self):
        return self._sock

    def __exit__(self, *_):
        self._sock.detach()


def _new_socket(fd):
    """Replace the socket of a client, or raise _Shared."""
    with _Borrowed(fd) as sock:
        if sock.family not in (socket.AF_INET, socket.AF_INET6, socket.AF_UNIX):
            raise _Shared(f"a socket of the family {int(sock.family)}")
        local = sock.getsockname()
        try:
            peer = sock.getpeername()
        except OSError:  # It is not connected.
            peer = None
        if peer == "":
            raise _Shared("one of a pair of sockets")
        if _listens(sock, local, peer):
            raise _Shared(f"a socket that listens on {_address(local)}")
        has_port = isinstance(local, tuple) and local[1] > 0  # A connection that was reset has no peer.
        if sock.type != socket.SOCK_DGRAM and (peer or has_port):
            return _closed_connection()
        with socket.socket(sock.family, sock.type, sock.proto) as fresh:  # as for StatsD, syslog and X-Ray
            for option in _SOCKET_OPTIONS:
                fresh.setsockopt(socket.SOL_SOCKET, option, sock.getsockopt(socket.SOL_SOCKET, option, 16))
            if peer:
                fresh.connect(peer)
            fresh.setblocking(os.get_blocking(fd))
            return fresh.detach()


def _listens(sock, local, peer):
    if sock.type != socket.SOCK_DGRAM:
        return sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
    if sock.family == socket.AF_UNIX:
        return bool(local)
    chose_host = not peer and local[0] not in ("0.0.0.0", "::")
    return chose_host or 0 < local[1] < _EPHEMERAL_PORTS


def _closed_connection():
    """Return a connection that looks as if the server had closed it.

    Connection pools, such as boto3's, notice the end and reconnect, as they do after SnapStart has
    restored a snapshot.
    """
    dead, peer = socket.socketpair()
    peer.close()
    return dead.detach()


def _address(address):
    return f"{address[0]}:{address[1]}" if isinstance(address, tuple) else os.fsdecode(address)


def _shared_memory():
    """Name the mappings in which workers would see each other's writes. They need no open descriptor."""
    try:
        with open("/proc/self/maps", errors="replace") as maps:
            rows = [line.split(maxsplit=5) for line in maps]
    except OSError as err:
        return [f"any shared memory, because /proc/self/maps is unreadable: {err.strerror}"]
    names = {row[-1].strip().removesuffix(" (deleted)") for row in rows if row[1][1] == "w" and row[1][3] == "s"}
    # A semaphore, such as tqdm's lock, is made for several processes and holds no data.
    names = {"anonymous memory" if name == "/dev/zero" else name for name in names if not name.startswith("/dev/shm/sem.")}
    return [f"a writable mapping of {name}" for name in sorted(names)]
