"""One HTTP exchange, and the thread on which a process has them all.

Blocking callers and every event loop hand their requests to that thread, so they share one pool of connections.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import http.client
import io
import os
import selectors
import socket
import ssl
import threading
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any, TypeVar

try:
    import aiohttp
    import yarl

    _HAS_AIOHTTP = True
except ImportError:
    _HAS_AIOHTTP = False

T = TypeVar("T")

# A node that refuses a request closes the connection, so a client that still sent a large body would see only a broken pipe.
CONFIRM_ABOVE = 1 << 20
_IDLE_SECONDS = 45  # less than a node's, so that the client closes first


@dataclass
class Exchange:
    """One attempt at a request."""

    method: str
    base: str
    path: str  # escaped, with its query
    headers: dict[str, str]
    body: bytes = b""
    tls: ssl.SSLContext | None = None
    sent: bool = False  # Until this is set, the server cannot have acted.


@dataclass
class Response:
    status: int
    headers: dict[str, str]  # with lowercase names
    body: bytes


class Broken(Exception):
    """An exchange got no complete response."""


class Untrusted(Broken):
    """The server's certificate was rejected."""


class Background:
    """A process's thread, with its event loop and its connections.

    A fork makes its own, and must never close or free its parent's, which would end the parent's TLS sessions.
    The thread's frame keeps them alive for good, also in a fork and at exit.
    """

    def __init__(self) -> None:
        self.shared: dict[Any, Any] = {}
        """What else belongs to the loop."""
        # Unlike epoll, poll keeps no state in the kernel that a fork would share.
        self.loop = asyncio.SelectorEventLoop(getattr(selectors, "PollSelector", selectors.SelectSelector)())
        self._session: Any = None

    def _serve(self) -> None:
        self.loop.run_forever()

    def run(self, work: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        return asyncio.run_coroutine_threadsafe(work, self.loop)

    async def send(self, exchange: Exchange) -> Response:
        """Return the whole response, or raise Broken. The caller limits the time."""
        if not _HAS_AIOHTTP:
            return await _send_plainly(exchange)
        if self._session is None:
            self._session = _open_session()
        try:
            async with self._session.request(
                exchange.method,
                yarl.URL(exchange.base + exchange.path, encoded=True),
                headers=exchange.headers,
                data=_body_of(exchange),
                ssl=exchange.tls or True,
                expect100=len(exchange.body) > CONFIRM_ABOVE,
                allow_redirects=False,  # Nodes never redirect, and the token must not follow.
                trace_request_ctx=exchange,
            ) as response:
                return Response(response.status, {name.lower(): value for name, value in response.headers.items()}, await response.read())
        except aiohttp.ClientConnectorCertificateError as err:
            raise Untrusted(str(err.certificate_error)) from err
        except (aiohttp.ClientError, OSError) as err:
            raise Broken(str(err) or type(err).__name__) from err


_by_process: dict[int, Background] = {}


def background() -> Background:
    """Return this process's Background. It takes no lock, which a fork could inherit while it is held."""
    found = _by_process.get(os.getpid())
    if found is None:
        new = Background()
        found = _by_process.setdefault(os.getpid(), new)
        if found is new:
            threading.Thread(target=new._serve, name="covey", daemon=True).start()
        else:
            new.loop.close()
    return found


def _open_session() -> Any:
    async def note_sent(_: object, trace: Any, __: object) -> None:
        trace.trace_request_ctx.sent = True

    tracing = aiohttp.TraceConfig()
    tracing.on_request_headers_sent.append(note_sent)
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0, keepalive_timeout=_IDLE_SECONDS),
        timeout=aiohttp.ClientTimeout(),
        cookie_jar=aiohttp.DummyCookieJar(),
        skip_auto_headers=("Content-Type", "Accept-Encoding"),
        auto_decompress=False,
        trace_configs=[tracing],
    )


def _body_of(exchange: Exchange) -> Any:
    if len(exchange.body) > CONFIRM_ABOVE:  # aiohttp writes a file in pieces, and lets other requests go on between them
        return io.BytesIO(exchange.body)
    return exchange.body or None


async def _send_plainly(exchange: Exchange) -> Response:
    """Serve a copy of the SDK that was not installed, and so lacks aiohttp. Each exchange has a thread and a connection."""
    host = exchange.base.partition("://")[2]
    connection = http.client.HTTPSConnection(host, context=exchange.tls) if exchange.tls else http.client.HTTPConnection(host)
    outcome: concurrent.futures.Future[Response] = concurrent.futures.Future()
    outcome.set_running_or_notify_cancel()
    abandoned = False

    def work() -> None:
        try:
            connection.connect()
            exchange.sent = True
            if abandoned:
                raise ConnectionAbortedError
            headers = {name: value.encode() for name, value in exchange.headers.items()}
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):  # The node may have refused a large body, and said why.
                connection.request(exchange.method, exchange.path, exchange.body, headers)
            response = connection.getresponse()
            outcome.set_result(Response(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read()))
        except Exception as err:
            outcome.set_exception((Untrusted if isinstance(err, ssl.SSLCertVerificationError) else Broken)(str(err)))
        finally:
            connection.close()

    threading.Thread(target=work, daemon=True).start()
    try:
        return await asyncio.wrap_future(outcome)
    except asyncio.CancelledError:
        abandoned = True
        with contextlib.suppress(OSError, AttributeError):  # It may not be connected.
            socket.socket.shutdown(connection.sock, socket.SHUT_RDWR)
        raise
