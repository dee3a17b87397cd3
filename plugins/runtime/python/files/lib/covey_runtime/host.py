"""Host calls: requests from a function to its node."""

import time
from _thread import allocate_lock, get_ident

from covey import Cancelled, Error, Reply

from . import failure, wire


class HostCall:
    """A pending host call. The first outcome wins."""

    def __init__(self, notify, context):
        call = None if context is None else context._running
        self.call = call if call is not None and call.is_current() else None
        """The call whose deadline and cancellation apply, if any."""
        self.assembly = None
        self.head = b""
        self._notify = notify
        self._outcome = None
        self._open = allocate_lock()  # acquired by the first outcome

    def remaining(self):
        """Return the seconds until the deadline, or None if there is none."""
        return None if self.call is None else self.call.context.remaining()

    def respond(self, type_, head, body):
        """Complete the call with the node's reply."""
        try:
            if type_ == wire.HOSTREPLY:
                content_type, attributes = wire.parse_host_result(head)
                self._end(Reply(body, content_type, dict(attributes)))
            else:
                self._end(failure.from_reply(type_, body))
        except wire.ProtocolError as err:
            self._end(Error("BadAnswer", str(err), platform=True))

    def fail(self, exc):
        """Complete the call with an exception."""
        self._end(exc)

    def _end(self, outcome):
        if self._open.acquire(False):
            self._outcome = outcome
            self._notify()

    def result(self):
        """Return the reply or raise the error."""
        if isinstance(self._outcome, BaseException):
            raise self._outcome
        return self._outcome


class Node:
    """The SDK's interface to the node."""

    def __init__(self, instance):
        self._instance = instance
        self._moving = allocate_lock()

    def move(self, connect):
        """Make later calls through the Instance that connect returns, and return it.

        Threads that the module has started may be making calls, so these finish first.
        """
        with self._moving:
            while self._instance.watched():
                time.sleep(0.001)
            self._instance = connect()
            return self._instance

    def _watch(self):
        """Return the instance, which reads replies until its watch(False)."""
        with self._moving:
            self._instance.watch(True)
            return self._instance

    def call(self, op, target, body, content_type, context, options=()):
        """Make a host call and block until it completes."""
        done = allocate_lock()
        done.acquire()
        host_call = HostCall(done.release, context)
        instance = self._watch()
        try:
            id_ = self._open(host_call, op, target, body, content_type, context, options)
            try:
                remaining = host_call.remaining()
                if not done.acquire(timeout=-1 if remaining is None else remaining):
                    host_call.fail(Cancelled("deadline exceeded"))
                return host_call.result()
            finally:
                self._close(host_call, id_)
        finally:
            instance.watch(False)

    async def acall(self, op, target, body, content_type, context, options=()):
        """Make a host call and await its reply."""
        import asyncio

        loop = asyncio.get_running_loop()
        done = loop.create_future()

        def end():
            if not done.done():
                done.set_result(None)

        thread = get_ident()
        host_call = HostCall(lambda: end() if get_ident() == thread else loop.call_soon_threadsafe(end), context)
        instance = self._instance
        # The instance's loop reads replies itself. Other loops need the watcher.
        needs_watcher = loop is not instance.loop
        if needs_watcher:
            instance = self._watch()
        try:
            id_ = self._open(host_call, op, target, body, content_type, context, options)
            try:
                await asyncio.wait_for(done, host_call.remaining())
                return host_call.result()
            except asyncio.TimeoutError:
                raise Cancelled("deadline exceeded") from None
            finally:
                self._close(host_call, id_)
        finally:
            if needs_watcher:
                instance.watch(False)

    def _open(self, host_call, op, target, body, content_type, context, options):
        instance = self._instance
        request_id, call = "" if context is None else context.request_id, host_call.call
        if call is not None:
            if call.host_calls is None:
                call.host_calls = set()
            call.host_calls.add(host_call)
            if context._is_cancelled:
                call.host_calls.discard(host_call)
                raise Cancelled()
        id_ = instance.add_host_call(host_call)
        if context is not None and context.trace:
            options = [*options, ("covey-trace", context.trace)]
        head = wire.host_request(request_id, op, target, content_type, host_call.remaining(), options)
        try:
            instance.first.send(wire.HOSTCALL, 0, id_, head, body)
        except OSError as err:
            instance.host_calls.pop(id_, None)
            raise Error("NodeGone", str(err), platform=True) from err
        return id_

    def _close(self, host_call, id_):
        if host_call.call is not None:
            host_call.call.host_calls.discard(host_call)
        if self._instance.host_calls.pop(id_, None) is not None:
            try:
                self._instance.first.send(wire.CANCEL, 0, id_)
            except OSError:
                pass
