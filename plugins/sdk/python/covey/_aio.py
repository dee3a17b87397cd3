"""One HTTP exchange on the caller's event loop, with aiohttp."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import inspect
import io
import math
import os
import threading
import time
import weakref
from collections import defaultdict
from collections.abc import AsyncIterator
from typing import Any

from ._http import IDLE_SECONDS, LARGE, Blocking, Broken, Exchange, Response, Signal, Untrusted, run

# The requests in progress on one node. Those that it holds have their own places, so that they delay no others.
# _remote.py limits the waits, and _transport.py the probes.
_LANES = {"quick": 64, "invoke": 256}
_MAX_HEADER = 128 << 10


async def on_this_loop(loops: dict[Any, OnLoop], blocking: Blocking) -> OnLoop:
    """Return the running loop's entry of loops, which lasts until that loop shuts down."""
    loop = asyncio.get_running_loop()
    if loop not in loops:
        for other in list(loops):
            if other.is_closed():
                loops.pop(other, None)
        loops[loop] = OnLoop(blocking)
        await loops[loop].lifetime.__anext__()
    return loops[loop]


class OnLoop:
    """The IO of one event loop. It leaves no task behind."""

    def __init__(self, blocking: Blocking) -> None:
        self.lines: dict[Any, Any] = {}
        self.lifetime = self._live()
        self._blocking, self._pid = blocking, os.getpid()
        self._session: Any = None
        self._places: defaultdict[str, dict[str, asyncio.Semaphore]] = defaultdict(lambda: {lane: asyncio.Semaphore(n) for lane, n in _LANES.items()})

    async def _live(self) -> AsyncIterator[None]:
        """Close the connections when the loop shuts down its asynchronous generators, which is the only notice that it gives."""
        try:
            yield
        finally:
            session, self._session = self._session, None
            if session and self._pid == os.getpid():  # A fork must not end its parent's TLS sessions.
                await session.close()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def signal(self) -> Signal:
        return _Signal()

    async def send(self, exchange: Exchange) -> Response:
        sending = asyncio.ensure_future(self._send_in_turn(exchange))
        try:
            while not sending.done():
                tick = time.monotonic()
                await asyncio.wait([sending], timeout=exchange.left(1))
                if not sending.done() and exchange.on_stall and exchange.moved < tick:
                    exchange.left(0)
                    await exchange.on_stall(self)
            return sending.result()
        finally:
            exchange.deadline = 0  # This stops a thread too.
            if not sending.cancel() and not sending.cancelled():
                sending.exception()  # Otherwise asyncio logs a failure that came too late.

    async def _send_in_turn(self, exchange: Exchange) -> Response:
        async with self._places[exchange.base].get(exchange.lane) or contextlib.AsyncExitStack():
            try:
                return await (self._send(exchange) if _aiohttp() else self._send_on_thread(exchange))
            except RuntimeError:
                if exchange.sent or threading.main_thread().is_alive():
                    raise
                # Once the main thread has ended, Python refuses work for the thread pool in which asyncio resolves names.
                return await self._blocking.send(exchange)

    async def _send(self, exchange: Exchange) -> Response:
        aiohttp, yarl = _aiohttp()
        if self._session is None:
            self._session = _open_session(aiohttp)
            weakref.finalize(self, _abandon, self._session, self._pid)
        is_large = len(exchange.body) > LARGE
        try:
            async with self._session.request(
                exchange.method,
                yarl.URL(exchange.base + exchange.path, encoded=True),
                headers=exchange.headers,
                data=_Upload(exchange) if is_large else exchange.body or None,
                ssl=exchange.tls or True,
                expect100=is_large,  # A node that refuses a request closes the connection, so an upload would see only a broken pipe.
                allow_redirects=False,  # Nodes never redirect, and the token must not follow.
                trace_request_ctx=exchange,
            ) as response:
                chunks = []
                async for chunk in response.content.iter_any():
                    chunks.append(chunk)
                    exchange.moved = time.monotonic()
                return Response(response.status, {name.lower(): value for name, value in response.headers.items()}, b"".join(chunks))
        except aiohttp.ClientConnectorCertificateError as err:
            raise Untrusted(str(err.certificate_error)) from err
        except (aiohttp.ClientError, OSError) as err:
            raise Broken(str(err) or type(err).__name__) from err

    async def _send_on_thread(self, exchange: Exchange) -> Response:
        """Serve a copy of the SDK that was not installed, and so lacks aiohttp. The loop's own pool has too few threads for waits."""
        outcome: concurrent.futures.Future[Response] = concurrent.futures.Future()
        outcome.set_running_or_notify_cancel()

        def work() -> None:
            try:
                outcome.set_result(run(self._blocking.send(exchange, is_watched=True)))
            except Exception as err:
                outcome.set_exception(err)

        threading.Thread(target=work, daemon=True).start()
        return await asyncio.wrap_future(outcome)


class _Signal(asyncio.Event):
    async def wait(self, seconds: float = math.inf) -> None:  # type: ignore[override]
        timer = None if seconds == math.inf else asyncio.get_running_loop().call_later(seconds, self.set)
        try:
            await super().wait()
            self.clear()
        finally:
            if timer:
                timer.cancel()


class _Upload(io.BytesIO):
    """A large body. aiohttp writes a file in pieces, and lets other requests go on between them."""

    def __init__(self, exchange: Exchange) -> None:
        super().__init__(exchange.body)
        self._exchange = exchange

    def read(self, size: int | None = -1) -> bytes:
        self._exchange.moved = time.monotonic()
        return super().read(size)


@functools.cache
def _aiohttp() -> Any:
    """Return the modules aiohttp and yarl, or None if they are not installed."""
    try:
        import aiohttp
        import yarl
    except ImportError:
        return None
    return aiohttp, yarl


def _abandon(session: Any, pid: int) -> None:
    """Close the session of a loop that was dropped without a shutdown. aiohttp would log that it is still open."""
    if pid == os.getpid():
        with contextlib.suppress(RuntimeError):  # The loop does not run, so nothing can wait for the connections to end.
            run(session.close())


def _open_session(aiohttp: Any) -> Any:
    async def note_sent(_: object, trace: Any, __: object) -> None:
        exchange = trace.trace_request_ctx
        exchange.resent = exchange.sent
        exchange.sent = True

    # Only the later versions of aiohttp limit the number of headers, and have this option.
    limits = {"max_headers": _MAX_HEADER} if "max_headers" in inspect.signature(aiohttp.ClientSession).parameters else {}
    tracing = aiohttp.TraceConfig()
    tracing.on_request_headers_sent.append(note_sent)
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0, keepalive_timeout=IDLE_SECONDS),
        timeout=aiohttp.ClientTimeout(),
        cookie_jar=aiohttp.DummyCookieJar(),
        skip_auto_headers=("Content-Type", "Accept-Encoding"),
        auto_decompress=False,
        max_field_size=_MAX_HEADER,
        **limits,
        trace_configs=[tracing],
    )
