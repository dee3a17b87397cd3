"""Async handlers: one event loop that reads the node's frames and runs every call as a task."""

import asyncio
import sys
import time
from _thread import get_ident, start_new_thread

from concurrent.futures import Future, ThreadPoolExecutor

from covey import Cancelled
from covey._context import _current

from . import wire
from .call import blocks, encode_chunk, encode_result, event, is_file, stream_type
from .output import tag_streams


def _usable(loop):
    return loop if loop and not loop.is_closed() and not loop.is_running() else asyncio.new_event_loop()


class Tasks:
    """Runs calls of an async function on the main thread."""

    def __init__(self, instance):
        self._instance = instance
        self._loop = _usable(instance.import_loop)
        self._thread = get_ident()
        self._tasks = set()
        asyncio.set_event_loop(self._loop)
        if getattr(self._loop, "_default_executor", None) is None:
            # By default, all calls together could run only a few asyncio.to_thread at a time.
            self._loop.set_default_executor(ThreadPoolExecutor(512, "asyncio"))
        self._streams = tag_streams() if instance.setup.concurrency > 1 else ()

    def serve(self):
        """Run calls until the node drains the instance."""
        instance, loop = self._instance, self._loop
        instance.start_task = self._start
        instance.loop = loop
        loop.call_soon(instance.start_pending)
        for conn in instance.connections():
            instance.add_reader(conn)
        loop.run_forever()

    def _start(self, call):
        if get_ident() == self._thread:
            self._create(call)
        else:
            self._loop.call_soon_threadsafe(self._create, call)

    def _create(self, call):
        task = self._loop.create_task(self._run(call))
        self._tasks.add(task)  # The loop holds only a weak reference.
        task.add_done_callback(self._tasks.discard)

    def _cancel(self, task):
        if get_ident() == self._thread:
            task.cancel()
        else:
            self._loop.call_soon_threadsafe(task.cancel)

    async def _run(self, call):
        instance, context = self._instance, call.context
        began = time.perf_counter()
        task = asyncio.current_task()
        # Set this inside the task: a task cancelled before it starts would never
        # respond.
        call.on_cancel = lambda: self._cancel(task)
        if instance.setup.concurrency > 1:
            call.task = task
        _current.set(context)
        try:
            if context._is_cancelled:
                raise Cancelled()
            work = settle(call, instance.handler(event(context, instance.raw), context), began)
            if "django.db" in sys.modules:
                from .django_support import with_own_connections

                work = with_own_connections(work)
            frame = await work
        except asyncio.CancelledError:
            frame = call.failed(Cancelled())
        except SystemExit as exc:
            instance.exit(exc)
        except BaseException as exc:
            frame = call.failed(exc)
        call.on_cancel = call.task = None
        for stream in self._streams:
            stream.end_line(context)
        instance.finish(call, frame)


async def settle(call, output, began):
    """Await a handler's result and return the call's final frame."""
    if hasattr(output, "__await__"):
        output = await output
    if hasattr(output, "__anext__"):
        try:
            async for chunk in output:
                await call.open_stream(stream_type(chunk), AsyncStream).write(chunk)
        finally:
            close = getattr(output, "aclose", None)
            if close is not None:
                await close()
        return call.end_of_stream()
    if is_file(output):
        output = blocks(output)
    if hasattr(output, "__next__"):
        for chunk in output:
            await call.open_stream(stream_type(chunk), AsyncStream).write(chunk)
        return call.end_of_stream()
    body, content_type = encode_result(output)
    if call.must_stream(body):
        await call.open_stream(content_type, AsyncStream).write(body)
        return call.end_of_stream()
    return call.respond(body, content_type, began)


class AsyncStream:
    """The asyncio counterpart of call.Stream."""

    def __init__(self, call, credit):
        self._call = call
        self._credit = credit
        self._loop = asyncio.get_running_loop()
        self._thread = get_ident()
        self._waiting = None

    def grant(self, n):
        """Add n bytes of credit. Safe to call from any thread."""
        if get_ident() == self._thread:
            self._add(n)
        else:
            self._loop.call_soon_threadsafe(self._add, n)

    def _add(self, n):
        self._credit += n
        if self._credit > 1 << 32:
            self._call.instance.fatal(wire.ProtocolError("credit overflows"))
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_result(None)

    def wake(self):
        """Do nothing: cancelling the task already wakes it."""

    async def write(self, chunk):
        """Send a chunk, waiting for credit if necessary."""
        data = memoryview(encode_chunk(chunk))
        if self._call.context._is_cancelled:
            raise Cancelled()
        while data:
            while self._credit <= 0:
                self._waiting = self._loop.create_future()
                await self._waiting
            n = min(self._credit, len(data), wire.MAX_PAYLOAD)
            self._credit -= n
            self._call.conn.send(wire.CHUNK, wire.REPLY, self._call.id, b"", data[:n])
            data = data[n:]


class BackgroundLoop:
    """An event loop on its own thread, for plain handlers that return an awaitable."""

    def __init__(self, loop):
        self._loop = _usable(loop)
        start_new_thread(self._loop.run_forever, ())

    def run(self, call, output, began):
        """Await output on the loop and return the call's final frame."""
        # Wait for the task itself: a cancelled future would report the call while it still runs.
        finished = Future()

        def start():
            task = self._loop.create_task(settle(call, output, began))
            task.add_done_callback(finished.set_result)
            call.on_cancel = lambda: self._loop.call_soon_threadsafe(task.cancel)
            if call.context._is_cancelled:
                task.cancel()

        self._loop.call_soon_threadsafe(start)
        try:
            return finished.result().result()
        except asyncio.CancelledError:
            return call.failed(Cancelled())
        finally:
            call.on_cancel = None
