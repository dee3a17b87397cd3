"""One HTTP exchange on a blocking socket. _aio.py has the same for an event loop.

The modules above these two are coroutines that wait only through an IO. Blocking never suspends a coroutine, so it runs
one to its end on the caller's thread, without an event loop.
"""

from __future__ import annotations

import contextlib
import http.client
import io
import math
import socket
import ssl
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Protocol, TypeVar

from . import _trust

T = TypeVar("T")

# A body above this size may fill the link, and a node may need long to store it.
LARGE = 1 << 20
IDLE_SECONDS = 45  # less than a node's, so that the client closes first
SILENCE = "the node does not respond"
_CONNECT_SECONDS = 3
_MAX_IDLE = 256  # connections to one node


@dataclass
class Exchange:
    """One attempt at a request."""

    method: str
    base: str
    path: str  # escaped, with its query
    headers: dict[str, str]
    body: bytes = b""
    lane: str = "quick"
    deadline: float = math.inf  # by time.monotonic
    # This is called after each second in which no byte has moved. It raises Broken to end the exchange.
    on_stall: Callable[[IO], Coroutine[Any, Any, None]] | None = None
    tls: ssl.SSLContext | None = None
    sent: bool = False  # Until this is set, the server cannot have acted.
    resent: bool = False  # If a connection breaks, aiohttp itself repeats a request whose method is idempotent.
    moved: float = 0  # when a byte last did

    def left(self, limit: float) -> float:
        """Return the seconds until the deadline, up to limit. Raise Broken once it has passed."""
        seconds = self.deadline - time.monotonic()
        if seconds <= 0:
            raise Broken(SILENCE)
        return min(seconds, limit)


@dataclass
class Response:
    status: int
    headers: dict[str, str]  # with lowercase names
    body: bytes


class Broken(Exception):
    """An exchange got no complete response."""


class Untrusted(Broken):
    """The server's certificate was rejected."""


class Signal(Protocol):
    """Wakes one waiting caller. If none waits, the next wait returns at once."""

    def set(self) -> None: ...

    async def wait(self, seconds: float) -> None: ...


class IO(Protocol):
    """The ways to wait: those of a process's threads, or of one event loop."""

    lines: dict[Any, Any]  # of _merge.py

    async def send(self, exchange: Exchange) -> Response:
        """Return the whole response, or raise Broken."""

    async def sleep(self, seconds: float) -> None: ...

    def signal(self) -> Signal: ...


def run(work: Coroutine[Any, Any, T]) -> T:
    """Return the result of a coroutine that waits only through Blocking."""
    try:
        work.send(None)
    except StopIteration as end:
        return end.value
    raise RuntimeError("a blocking call has waited for an event loop")


class Blocking:
    """The IO of all threads of a process. Under gevent, its sockets and locks yield to other greenlets."""

    def __init__(self) -> None:
        self.lines: dict[Any, Any] = {}
        self._idle: defaultdict[object, deque[_Connection]] = defaultdict(lambda: deque(maxlen=_MAX_IDLE))

    async def send(self, exchange: Exchange, is_watched: bool = False) -> Response:
        """is_watched means that an event loop calls on_stall."""
        idle = self._idle[exchange.base, exchange.tls]
        connection = None
        try:
            connection = _reuse(idle) or _Connection(exchange)
            response = connection.perform(exchange, None if is_watched else self)
            if connection.is_open():
                idle.append(connection)
                connection = None
            return response
        except ssl.SSLCertVerificationError as err:
            raise Untrusted(str(err)) from err
        except (OSError, http.client.HTTPException) as err:
            raise Broken(str(err) or type(err).__name__) from err
        finally:
            if connection:
                connection.close()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def signal(self) -> Signal:
        return _Signal()


class _Signal:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    def set(self) -> None:
        with contextlib.suppress(RuntimeError):  # It is set already.
            self._lock.release()

    async def wait(self, seconds: float) -> None:
        self._lock.acquire(timeout=seconds if seconds < threading.TIMEOUT_MAX else -1)


def _reuse(idle: deque[_Connection]) -> _Connection | None:
    with contextlib.suppress(IndexError):
        while not (connection := idle.pop()).is_fresh():
            connection.close()
        return connection
    return None


class _Connection:
    """A connection of http.client. It follows no redirect and uses no proxy, so the token reaches only the node."""

    def __init__(self, exchange: Exchange) -> None:
        host, seconds, tls = exchange.base.partition("://")[2], exchange.left(_CONNECT_SECONDS), exchange.tls
        self._http = http.client.HTTPSConnection(host, timeout=seconds, context=tls) if tls else http.client.HTTPConnection(host, timeout=seconds)
        self._http.connect()
        self._stream = self._http.sock = _Stream(self._http.sock)
        if tls:
            _trust.check_peer(tls, self._stream.socket)

    def perform(self, exchange: Exchange, watcher: Blocking | None) -> Response:
        headers = {name: value.encode() for name, value in exchange.headers.items()}
        self._stream.exchange, self._stream.watcher = exchange, watcher
        try:
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):  # The node may have refused a large body, and said why.
                self._http.request(exchange.method, exchange.path, exchange.body or None, headers)
            response = self._http.getresponse()
            return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())
        finally:
            self._used = time.monotonic()
            del self._stream.exchange, self._stream.watcher

    def is_open(self) -> bool:
        return self._http.sock is not None

    def is_fresh(self) -> bool:
        """Report whether an idle connection is recent, and the server has not closed it."""
        try:
            self._stream.socket.settimeout(0)
            self._stream.socket.recv(1)
        except (BlockingIOError, ssl.SSLWantReadError):
            return time.monotonic() - self._used < IDLE_SECONDS
        except OSError:
            pass
        return False

    def close(self) -> None:
        self._stream.socket.close()


class _Reader(io.BufferedReader):
    """Reads one response. http.client accepts only 100 lines of headers, but a function may set more, so several count as one line."""

    _is_in_head = False

    def readline(self, size: int | None = -1) -> bytes:
        line = super().readline(size)
        if not self._is_in_head or not line.strip():
            self._is_in_head = line.startswith(b"HTTP/")
            return line
        ahead = self.peek()[: max((size or 0) - len(line) - 1, 0)]
        if ahead.startswith((b"\r", b"\n")):
            return line
        blank = ahead.find(b"\n\r\n")
        return line + self.read((blank if blank >= 0 else ahead.rfind(b"\n")) + 1)


class _Stream(io.RawIOBase):
    """What http.client takes for its socket. A socket's own timeout would end the response, whereas on_stall may let it go on."""

    exchange: Exchange
    watcher: Blocking | None

    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected

    def __del__(self) -> None:
        self.socket.close()  # This sends nothing, so in a fork it leaves the parent's TLS session intact.

    def close(self) -> None:
        """Keep the socket open. http.client calls this after each response, and before it reads the last one's body."""

    def readable(self) -> bool:
        return True

    def makefile(self, mode: str) -> io.BufferedReader:
        return _Reader(self)

    def readinto(self, buffer: Any) -> int:
        return self._move(self.socket.recv_into, buffer)

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._move(self._send, rest[: 64 << 10]) :]

    def _send(self, data: memoryview) -> int:
        self.exchange.sent = True
        self.exchange.left(0)  # A loop that gives up on this thread sets the deadline, and then reads sent.
        return self.socket.send(data)

    def _move(self, transfer: Callable[[Any], int], buffer: Any) -> int:
        exchange = self.exchange
        while True:
            self.socket.settimeout(exchange.left(1))
            try:
                count = transfer(buffer)
            except socket.timeout:
                exchange.left(0)
            else:
                exchange.moved = time.monotonic()
                return count
            if exchange.on_stall and self.watcher:
                run(exchange.on_stall(self.watcher))
