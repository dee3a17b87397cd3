"""Runs one call, from its INVOKE frame to its response."""

import io
import os
import sys
import threading
import time
from functools import lru_cache

from covey import Cancelled, Context, Error, Interrupted
from covey._context import _current
from covey._host import decode_payload, encode

from . import failure, wire

_new_context = Context.__new__
# Result types that cannot be generators or awaitables.
_PLAIN = frozenset((dict, list, str, bytes, int, float, bool, type(None)))
_BLOCK = 256 << 10
_END = (wire.CHUNK, wire.REPLY | wire.END, b"", b"")


@lru_cache(maxsize=128)
def _parse_rest(data):
    """Decode the fields after the deadline, which the calls of one task usually share."""
    d = wire.Decoder(data)
    call = d.string(), d.string(), d.uint(), d.string(), d.string(), d.string(), min(d.uint(), 255), d.attributes()
    return call, d.uint() != 0, d.string(), d.uint(), d.uint() != 0, d.string()


def parse_context(head, body):
    """Build a Context from an INVOKE frame."""
    d = wire.Decoder(head)
    c = _new_context(Context)
    c.request_id = d.string()
    c.attempt = d.uint32()
    remaining = d.duration()
    c._deadline = time.monotonic() + remaining if remaining else None
    call, c._large_output, c._input_file, postponements, c.last_attempt, c.task = _parse_rest(d.rest())
    c.runs = c.attempt + postponements
    c.app, c.function, c.version, c.node, c.content_type, c.trace, c.depth, attributes = call
    c.attributes = dict(attributes)
    c._payload = body
    c._event = None
    c._is_abandoned = c._is_cancelled = False
    c._reply_content_type = ""
    c._reply_status = 0
    c._reply_attributes = None
    c._running = None
    return c


def event(context, raw=False):
    """Decode the payload into the handler's event."""
    if raw:
        return _open_payload(context) if raw == "file" else context.payload
    return decode_payload(context.payload if context._input_file else context._payload, context.content_type)


def _open_payload(context):
    """Return the payload as a file. A small one gets a descriptor too, which a subprocess can inherit."""
    if context._input_file:
        return open(context._input_file, "rb")
    fd = os.memfd_create("payload")
    with open(fd, "wb", closefd=False) as file:
        file.write(context._payload)
    os.lseek(fd, 0, os.SEEK_SET)
    return open(fd, "rb")


def is_file(output):
    """Return whether a handler's result is a binary file, whose lines could be of any length."""
    file = getattr(output, "file", output)  # tempfile wraps its files
    return isinstance(file, io.IOBase) and not isinstance(file, io.TextIOBase)


def blocks(file):
    """Yield the rest of a binary file, and close it."""
    read = getattr(file, "read1", file.read)  # read would wait until a pipe has filled the block
    try:
        while block := read(_BLOCK):
            yield block
    finally:
        file.close()


class Call:
    """A call in flight. Only the thread running the handler sends its frames."""

    __slots__ = ("instance", "conn", "id", "context", "assembly", "stream", "on_cancel", "host_calls", "task", "interruptible")

    def __init__(self, instance, conn, id_, context):
        self.instance = instance
        self.conn = conn
        self.id = id_
        self.context = context
        context._running = self
        self.assembly = None
        self.stream = None
        self.on_cancel = None
        self.host_calls = None
        self.task = None  # set if the call shares an event loop
        self.interruptible = False  # set while a plain handler runs, until it has learned of a cancellation

    def is_current(self):
        """Return whether the running code, which has this call's context, works for this call alone.

        A task keeps the context of the call that created it, even while it serves other calls.
        """
        if self.conn.calls.get(self.id) is not self:
            return False
        if self.task is None:
            return True
        import asyncio

        try:
            return asyncio.current_task() is self.task
        except RuntimeError:  # a thread without a loop
            return False

    def cancel(self):
        """Cancel the call, once. Runs on the reading thread, or on one whose host call has reached the deadline."""
        if self.context._is_cancelled:
            return
        self.context._cancel()
        if self.on_cancel is not None:  # This comes first, or a task that a host call has woken would be cancelled in its cleanup.
            self.on_cancel()
        if self.stream is not None:
            self.stream.wake()
        if self.host_calls:
            for host_call in list(self.host_calls):
                host_call.fail(Cancelled())
        if self.interruptible:
            self.instance.interrupter.start(self)

    def run(self, handler, raw):
        """Run a synchronous handler and return the call's final frame."""
        began = time.perf_counter()
        context = self.context
        token = _current.set(context)
        self.interruptible = True
        try:
            if context._is_cancelled:
                raise Cancelled()
            if "django.db" in sys.modules:
                _release_connections()
            output = handler(event(context, raw), context)
            if type(output) in _PLAIN:
                return self._respond_or_stream(output, began)
            if is_file(output):
                output = blocks(output)
            if hasattr(output, "__next__"):
                return self._run_stream(output)
            if hasattr(output, "__await__") or hasattr(output, "__anext__"):
                return self.instance.background().run(self, output, began)
            return self._respond_or_stream(output, began)
        except SystemExit:
            raise
        except Interrupted:
            if self.stream is None and threading.active_count() > 1:
                # Another thread may still do the call's work. The node kills a process that does not answer.
                threading.Event().wait()
            return self.failed(Cancelled())
        except BaseException as exc:
            return self.failed(exc)
        finally:
            self.interruptible = False
            if "django.db" in sys.modules:
                _release_connections()
            _current.reset(token)

    def _respond_or_stream(self, output, began):
        body, content_type = encode_result(output)
        if self.must_stream(body):
            self.open_stream(content_type, Stream).write(body)
            return _END
        return self.respond(body, content_type, began)

    def must_stream(self, body):
        """Return whether body is too large for one reply, and the call takes it as a stream."""
        return self.context._large_output and 0 < self.instance.max_output < len(body)

    def respond(self, body, content_type, began):
        """Return the final frame for a handler's encoded output."""
        instance = self.instance
        if instance.max_output and len(body) > instance.max_output:
            message = (
                f"the response exceeds the limit of {instance.max_output} bytes; "
                "put the data in a bucket, or raise `covey start --max-body` on every node"
            )
            return wire.ERROR, 0, b"", wire.failure(wire.KIND_FUNCTION, "ResponseTooLarge", message)
        context = self.context
        head = wire.result(
            context._reply_content_type or content_type,
            context._reply_status,
            context._reply_attributes,
            int((time.perf_counter() - began) * 1e6),
            *instance.usage(),
        )
        if len(head) > wire.MAX_HEAD:
            message = f"attributes are {len(head)} bytes, limit is {wire.MAX_HEAD}"
            return wire.ERROR, 0, b"", wire.failure(wire.KIND_FUNCTION, "ResponseTooLarge", message)
        return wire.RESULT, 0, head, body

    def failed(self, exc):
        """Return the final frame for a handler that raised exc."""
        return wire.ERROR, 0, b"", wire.failure(*failure.of(exc), *failure.advice(exc))

    def _run_stream(self, chunks):
        try:
            for chunk in chunks:
                self.open_stream(stream_type(chunk), Stream).write(chunk)
        finally:
            close = getattr(chunks, "close", None)
            if close is not None:
                close()
        return self.end_of_stream()

    def end_of_stream(self):
        """Return the frame that closes the stream, or an empty response if it had no chunks."""
        if self.stream is None:
            return self.respond(b"", "", time.perf_counter())
        return _END

    def open_stream(self, default_type, make):
        """Return the response stream, opening it if needed."""
        if self.stream is None:
            context = self.context
            content_type = context._reply_content_type or default_type
            head = wire.result(content_type, context._reply_status, context._reply_attributes, 0, 0, 0, 0)
            if len(head) > wire.MAX_HEAD:
                raise Error("ResponseTooLarge", f"attributes are {len(head)} bytes, limit is {wire.MAX_HEAD}")
            self.stream = make(self, self.instance.window)
            self.conn.send(wire.RESULT, wire.STREAM, self.id, head)
        return self.stream


def _release_connections():
    from .django_support import release_connections

    release_connections()


def stream_type(chunk):
    """Return the default content type of a stream that starts with chunk."""
    if isinstance(chunk, str):
        return "text/plain; charset=utf-8"
    if isinstance(chunk, (bytes, bytearray, memoryview)):
        return ""
    return "application/x-ndjson"


def encode_result(value):
    """Encode what a handler has returned or yielded. A failure is final, because a retry would repeat the handler's work."""
    try:
        return encode(value)
    except Exception as err:
        raise Error("BadResult", f"the handler's result cannot be encoded: {err}", final=True) from None


def encode_chunk(chunk):
    """Encode a yielded value. Values other than bytes and text become a line of JSON."""
    data, content_type = encode_result(chunk)
    return data + b"\n" if content_type == "application/json" else data


class Stream:
    """A generator's streamed response, with credit-based flow control."""

    def __init__(self, call, credit):
        self._call = call
        self._credit = credit
        self._changed = threading.Condition()

    def grant(self, n):
        """Add n bytes of credit."""
        with self._changed:
            self._credit += n
            self._changed.notify()
        if self._credit > 1 << 32:
            raise wire.ProtocolError("credit overflows")

    def wake(self):
        """Wake a blocked write so that it notices cancellation."""
        with self._changed:
            self._changed.notify()

    def write(self, chunk):
        """Send a chunk, waiting for credit if necessary. Raises Cancelled if the call is cancelled."""
        data = memoryview(encode_chunk(chunk))
        while data:
            n = self._take(len(data))
            self._call.conn.send(wire.CHUNK, wire.REPLY, self._call.id, b"", data[:n])
            data = data[n:]

    def _take(self, want):
        with self._changed:
            while self._credit <= 0 and not self._call.context._is_cancelled:
                self._changed.wait()
            if self._call.context._is_cancelled:
                self._call.interruptible = False
                raise Cancelled()
            n = min(self._credit, want, wire.MAX_PAYLOAD)
            self._credit -= n
            return n
