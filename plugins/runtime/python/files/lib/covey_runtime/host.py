"""Host calls: requests from a function to its node."""

import os
import time
from _thread import allocate_lock, get_ident

from covey import Cancelled, Error, Reply, Timeout

from . import failure, wire


class HostCall:
    """A pending host call. The first outcome wins."""

    def __init__(self, notify, context, options):
        call = None if context is None else context._running
        # A handler may clean up after its call's end, until the node kills it.
        applies = call is not None and call.is_current() and not context._is_cancelled and context.remaining() != 0
        self.call = call if applies else None
        """The call whose deadline and cancellation apply, if any."""
        self.options = [option for option in options if option[0] != "covey-timeout"]
        self._until = None  # the end of the caller's own timeout
        if len(self.options) < len(options):
            self._until = time.monotonic() + int(dict(options)["covey-timeout"]) / 1000
        self.assembly = None
        self.head = b""
        self._notify = notify
        self._outcome = None
        self._open = allocate_lock()  # acquired by the first outcome

    def remaining(self):
        """Return the seconds until the deadline, or None if there is none."""
        left = None if self.call is None else self.call.context.remaining()
        if self._until is None:
            return left
        own = max(self._until - time.monotonic(), 0.001)
        return own if left is None else min(left, own)

    def expire(self):
        """End the wait. At the call's deadline this cancels the call, so that the node's CANCEL does not disturb its cleanup."""
        left = None if self.call is None else self.call.context.remaining()
        if self._until is not None and (left is None or self._until < time.monotonic() + left):
            self.fail(Timeout())
            return
        self.call.cancel()
        self.fail(Cancelled())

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

    def ended(self):
        """Return whether the call has an outcome."""
        return self._open.locked()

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
        self._pid = os.getpid()

    def move(self, connect):
        """Make later calls through the Instance that connect returns, and return it.

        Threads that the module has started may be making calls, so these finish first.
        """
        with self._moving:
            while self._instance.watched():
                time.sleep(0.001)
            self._instance = connect()
            self._pid = os.getpid()
            return self._instance

    def _refuse_fork(self) -> None:
        """A child that the handler has forked shares the connection, so its parent would read its replies."""
        if os.getpid() != self._pid:
            remedy = "return the values to the handler and call Covey there, use threads, or give the child a covey.Client with an address and a token"
            raise Error("Forked", f"a child process that the handler has forked cannot use its connection to the node; {remedy}", final=True, platform=True)

    def _watch(self):
        """Return the instance, which reads replies until its watch(False)."""
        with self._moving:
            self._instance.watch(True)
            return self._instance

    def call(self, op, target, body, content_type, context, options=(), reads=False):
        """Make a host call and block until it completes. For reads, see Instance.read_reply."""
        self._refuse_fork()
        done = allocate_lock()
        done.acquire()
        interrupter = self._instance.interrupter
        if interrupter is not None:
            interrupter.deliver()
        host_call = HostCall(done.release, context, options)
        instance = self._watch()
        try:
            id_ = self._open(host_call, op, target, body, content_type, context)
            try:
                if reads:
                    instance.read_reply(host_call)
                remaining = host_call.remaining()
                if not done.acquire(timeout=-1 if remaining is None else remaining):
                    host_call.expire()
                return host_call.result()
            finally:
                self._close(host_call, id_)
        except Cancelled:
            if interrupter is not None:
                interrupter.withdraw(host_call.call)
            raise
        finally:
            instance.watch(False)

    async def acall(self, op, target, body, content_type, context, options=()):
        """Make a host call and await its reply."""
        import asyncio

        self._refuse_fork()
        loop = asyncio.get_running_loop()
        done = loop.create_future()

        def end():
            if not done.done():
                done.set_result(None)

        thread = get_ident()
        host_call = HostCall(lambda: end() if get_ident() == thread else loop.call_soon_threadsafe(end), context, options)
        instance = self._instance
        # The instance's loop reads replies itself. Other loops need the watcher.
        needs_watcher = loop is not instance.loop
        if needs_watcher:
            instance = self._watch()
        try:
            id_ = self._open(host_call, op, target, body, content_type, context)
            # Before Python 3.12, wait_for would swallow a cancellation that arrives together with the reply.
            remaining = host_call.remaining()
            timer = None if remaining is None else loop.call_later(remaining, host_call.expire)
            try:
                await done
                return host_call.result()
            finally:
                if timer is not None:
                    timer.cancel()
                self._close(host_call, id_)
        finally:
            if needs_watcher:
                instance.watch(False)

    def _open(self, host_call, op, target, body, content_type, context):
        instance, options = self._instance, host_call.options
        request_id, call = "" if context is None else context.request_id, host_call.call
        if call is not None:
            if call.host_calls is None:
                call.host_calls = set()
            call.host_calls.add(host_call)
            if context._is_cancelled:
                call.host_calls.discard(host_call)
                raise Cancelled()
        id_ = instance.add_host_call(host_call)
        if context is not None and context.trace and "covey-trace" not in dict(options):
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
