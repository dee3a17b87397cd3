"""Separates a forked worker from the state that it must not share with its siblings."""

import gc
import os
import socket
import stat
import sys

from . import loader

# Without /proc, only the descriptors below this are found.
_MAX_DESCRIPTOR = 1024


def disconnect(keep):
    """Make each inherited connection to a server look as if the server had closed it.

    Workers that shared one would read each other's replies. Connection pools, such as boto3's, notice
    the end and reconnect, as they do after SnapStart has restored a snapshot.
    """
    connections = [fd for fd in _connections() if fd != keep]
    if not connections:
        return
    dead, peer = socket.socketpair()
    peer.close()
    with dead:
        for fd in connections:
            # Closing it instead would let the client write to the next file that gets this number.
            os.dup2(dead.fileno(), fd, inheritable=False)


def other_servers():
    """Return the addresses to which this process is connected, except for those of Covey's APIs."""
    own = os.environ.get("AWS_ENDPOINT_URL", "")
    peers = {f"{peer[0]}:{peer[1]}" if isinstance(peer, tuple) else os.fsdecode(peer) for peer in _connections().values()}
    return sorted(peer for peer in peers if not own.endswith("//" + peer.removesuffix(":80")))


def _connections():
    """Return the peer of each connected stream socket, by descriptor. Socket pairs have none."""
    try:
        descriptors = [int(name) for name in os.listdir("/proc/self/fd")]
    except OSError:
        descriptors = range(_MAX_DESCRIPTOR)
    timeout = socket.getdefaulttimeout()
    socket.setdefaulttimeout(None)  # A timeout would make each socket non-blocking, in all processes.
    peers = {fd: _peer(fd) for fd in descriptors}
    socket.setdefaulttimeout(timeout)
    return {fd: peer for fd, peer in peers.items() if peer}


def _peer(fd):
    try:
        if not stat.S_ISSOCK(os.fstat(fd).st_mode):
            return None
        with socket.socket(fileno=os.dup(fd)) as sock:
            return sock.getpeername() if sock.type == socket.SOCK_STREAM else None
    except OSError:  # It is closed, or not connected.
        return None


def reseed():
    """Reseed NumPy's global generator. Python itself reseeds that of random after a fork."""
    numpy_random = sys.modules.get("numpy.random")
    if numpy_random is not None:
        numpy_random.seed()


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

    def renew(self):
        """Give each loop descriptors of its own. asyncio has no public way (python/cpython#66285)."""
        for loop in self._loops:
            if not loop.is_closed() and not loop.is_running():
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
    loop._default_executor = None  # Its threads are gone.
