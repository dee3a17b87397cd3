"""Reads frames, schedules calls and shuts the process down.

The main thread reads a call and runs it itself, which saves two thread switches. While it
is busy, a watcher thread reads cancellations, credit and new calls, which it queues. The
watcher blocks on an epoll that is armed only during a call, so an ordinary call does not wake it.
"""

import atexit
import gc
import os
import resource
import select
import socket
import sys
import time
from _thread import allocate_lock, start_new_thread
from collections import deque

from . import failure, loader, wire
from .call import Call, parse_context
from .connection import Assembly, Connection
from .interrupt import Interrupter

AGENT = "covey-runtime-python/1"
WINDOW = 1 << 20
MAX_CALLS = 1024
MAX_BULK_CONNS = 64
_DONTWAIT = socket.MSG_DONTWAIT


class Instance:
    """The connections to the node and the calls on them."""

    def __init__(self, sock, output=None):
        """output is set in a worker process; see output.Capture."""
        self.first = Connection(sock, carries_files=output is None)
        self.output = output
        self.setup = None
        self.handler = None
        self.raw = False
        self.import_loop = None
        self.loop = None
        """The event loop of an async function. It does its own reading."""
        self.start_task = None
        """Starts a call on that loop, from any thread."""
        self.interrupter = None
        """Stops the plain handler of a call that is cancelled."""
        self.allowance = None
        """Set in a worker that is replaced when it has grown too large; see growth.Allowance."""
        self.host_calls = {}
        self.max_output = 0
        self.drained = False
        self.window = WINDOW
        """Initial stream credit, in bytes."""
        self._connections = {self.first.fd: self.first}
        self._pending = deque()
        self._last_host_call = 0
        self._init_time = 0
        self._cpu = 0
        self._background = None
        # Held by the reading thread, including while the main thread blocks on the
        # socket.
        self._reading = allocate_lock()
        self._watch_lock = allocate_lock()
        self._responding = set()  # calls whose responses are being sent
        self._busy = False  # the main thread is running a call
        self._watchers = 0  # host calls that need the watcher to read their reply
        self._epoll = select.epoll()
        self._epoll.register(self.first.fd, select.EPOLLIN)
        self._watch_epoll = select.epoll()
        self._watch_epoll.register(self._epoll.fileno(), 0)
        self._armed = False
        self._has_watcher = False  # The thread starts late, so that the process can fork.

    def greet(self):
        """Send HELLO. A worker has its connection to itself, and so needs no bulk connections."""
        self.first.send(wire.HELLO, 0, 0, wire.greeting(WINDOW, AGENT, [("input", "1")] + ([("bulk", "0")] if self.output else [])))

    def wait_for_setup(self):
        """Return the node's SETUP, or None if the connection closes first."""
        with self._reading:
            while self.setup is None:
                try:
                    self._take(self.first, 0)
                except EOFError:
                    return None
                except wire.ProtocolError as err:
                    self.fatal(err)
        return self.setup

    def run(self, main):
        """Call main, and then exit the process."""
        try:
            main()
        except SystemExit as exc:
            self.exit(exc)
        except BaseException as exc:
            os.write(2, failure.trace(exc).encode(errors="backslashreplace"))
            self.exit_now(1)
        self.shut_down(0)

    def load(self, load=None):
        """Return the handler that load returns, or import it. On failure, tell the node and exit."""
        try:
            return load() if load else self.import_function()
        except SystemExit:
            raise
        except BaseException as exc:
            if self.output is not None:  # The instance has started, so the node will not log this.
                os.write(2, failure.trace(exc).encode(errors="backslashreplace"))
            try:
                self.first.send(wire.ERROR, 0, 0, b"", wire.failure(*failure.of(exc, wire.KIND_INIT)))
            except OSError:
                pass
            self.shut_down(1)

    def import_function(self):
        """Return the function's handler. If it serves tasks, the instance declares them, and its workers do not."""
        handler = loader.load(self.setup)
        if loader.serves_tasks(self.setup) and self.output is None:
            self.first.send(wire.TASKS, 0, 0, b"", handler.declarations())
        return handler

    def start(self, handler, began):
        """Send READY and run calls until the node drains the instance."""
        self.handler, self.raw = handler, getattr(handler, "__covey_raw__", False)
        self.import_loop = loader.import_loop()
        serve = self.serve
        if loader.is_async(handler):
            from . import aio

            serve = aio.Tasks(self).serve
        gc.freeze()
        gc.enable()
        self.usage()  # Loading is not part of the first call.
        self._init_time = max(int((time.perf_counter() - began) * 1e6), 1)
        self.first.send(wire.READY, 0, 0)
        serve()

    # Serving on the main thread.

    def serve(self):
        """Run calls until the node drains the instance."""
        handler, raw, output = self.handler, self.raw, self.output
        self.interrupter = Interrupter()
        with self._watch_lock:
            self._start_watcher()
        while True:
            call = self._next()
            if call is None:
                return
            with self._watch_lock:
                self._arm(True)
            if output is not None:
                output.begin(call.context.request_id)
            frame = call.run(handler, raw)
            with self._watch_lock:
                self._busy = False
                if not self._watchers:
                    self._arm(False)
            if self.allowance is not None and self.allowance.is_spent():
                self._retire()
            self.finish(call, frame)

    def _retire(self):
        """Ask the node to drain this worker. It must know that before it has the reply, or it would send the next call."""
        try:
            self.first.send(wire.DRAIN, 0, 0)
        except OSError:
            pass  # The node is gone; the reader will see EOF.

    def _next(self):
        """Wait for the next call for the main thread."""
        pending = self._pending
        with self._reading:
            while True:
                if pending:
                    self._busy = True
                    return pending.popleft()
                if self.drained:
                    return None
                try:
                    if len(self._connections) == 1:
                        self._take(self.first, 0)
                    else:
                        self._take_all(-1)
                except EOFError:
                    if not self.drained:
                        self.exit_now(0)
                except wire.ProtocolError as err:
                    self.fatal(err)

    def finish(self, call, frame):
        """Send a call's final frame."""
        # Flush first, so that the log is complete when the caller gets the response.
        flush()
        if self.output is not None:
            self.output.end()
        self._responding.add(call)
        # Release the slot before responding, or the next call could find it in use.
        call.conn.calls.pop(call.id, None)
        try:
            call.conn.send(frame[0], frame[1], call.id, frame[2], frame[3])
        except OSError:
            pass  # The node is gone; the reader will see EOF.
        self._responding.discard(call)
        if self.first.draining:
            self.check_drained()

    def _start_watcher(self):
        if not self._has_watcher:
            start_new_thread(self._watch, ())
            self._has_watcher = True

    def _watch(self):
        """Read while the main thread is busy."""
        while True:
            try:
                self._watch_epoll.poll()
                with self._reading:
                    self._take_all(0)
            except EOFError:
                if not self.drained:
                    self.exit_now(0)
                return
            except BaseException as err:
                self.fatal(err)

    def watch(self, wanted):
        """Add (True) or drop (False) a reference that keeps the watcher reading."""
        with self._watch_lock:
            self._start_watcher()
            self._watchers += 1 if wanted else -1
            self._arm(self._watchers > 0 or self._busy)

    def _arm(self, armed):
        """Make frames wake the watcher, or not. The caller holds _watch_lock."""
        if armed != self._armed:
            self._armed = armed
            self._watch_epoll.modify(self._epoll.fileno(), select.EPOLLIN if armed else 0)

    def read_reply(self, host_call):
        """Read on this thread until a host call has ended, which saves a switch to the watcher and back.

        The caller is between watch(True) and watch(False). It is not the main thread, where a signal could
        cut a frame, and it has no deadline. If another thread must read, this returns early.
        """
        if self.loop is not None or not self._reading.acquire(False):
            return
        try:
            with self._watch_lock:
                self._arm(False)
            while self._busy and not host_call.ended():
                if len(self._connections) == 1:
                    self._take(self.first, 0)
                else:
                    self._take_all(-1)
        except EOFError:
            if not self.drained:
                self.exit_now(0)
        except BaseException as err:
            self.fatal(err)
        finally:
            self._reading.release()
            if not host_call.ended():
                with self._watch_lock:
                    self._arm(True)

    def watched(self):
        """Return whether a host call is waiting for the watcher."""
        return self._watchers > 0

    def stop_reading(self):
        """Leave the main connection to the caller. The watcher will never read it again."""
        self._reading.acquire()

    def descriptors(self):
        """Return the descriptors that the instance owns."""
        return [*self._connections, self._epoll.fileno(), self._watch_epoll.fileno()]

    # Reading.

    def connections(self):
        """Return the open connections."""
        return list(self._connections.values())

    def read_ready(self, conn):
        """Read without blocking. Called by the event loop."""
        with self._reading:
            try:
                self._take(conn, _DONTWAIT)
            except BlockingIOError:
                pass
            except EOFError:
                self._ended(conn)
            except BaseException as err:
                self.fatal(err)

    def _take_all(self, timeout):
        for fd, _ in self._epoll.poll(timeout):
            conn = self._connections.get(fd)
            if conn is None:
                continue
            try:
                self._take(conn, _DONTWAIT)
            except BlockingIOError:
                pass
            except EOFError:
                self._ended(conn)

    def _ended(self, conn):
        if conn is self.first:
            if self.loop is None:
                raise EOFError
            if not self.drained:
                self.exit_now(0)
        elif self.loop is None:
            self._drop(conn)
        else:
            self.loop.call_soon_threadsafe(self._drop, conn)

    def _drop(self, conn):
        """Remove a bulk connection that the node has closed."""
        if self._connections.get(conn.fd) is not conn:
            return
        if self.loop is not None:
            self.loop.remove_reader(conn.fd)
        del self._connections[conn.fd]
        try:
            self._epoll.unregister(conn.fd)
        except OSError:
            pass
        for call in list(conn.calls.values()):
            call.cancel()
        conn.calls.clear()
        conn.sock.close()
        self.check_drained()

    def _take(self, conn, flags):
        for type_, frame_flags, head, id_, payload in conn.read(flags):
            if type_ == wire.INVOKE and not frame_flags & wire.MORE:
                # Use a view to avoid copying a large payload.
                body = payload[head:] if type(payload) is bytes else memoryview(payload)[head:]
                self._admit(conn, id_, payload[:head], body, 0)
            else:
                self._dispatch(conn, type_, frame_flags, head, id_, payload)

    def _dispatch(self, conn, type_, flags, head, id_, payload):
        if type_ == wire.CHUNK:
            if flags & wire.REPLY:
                self._host_chunk(flags, head, id_, payload)
            else:
                self._chunk(conn, flags, head, id_, payload)
        elif type_ == wire.CREDIT:
            n = wire.credit(payload)
            call = conn.calls.get(id_)
            if call is not None and call.stream is not None:
                call.stream.grant(n)
        elif type_ == wire.CANCEL and flags & wire.NOTICE:
            call = conn.calls.get(id_)
            if call is not None:
                call.context._abandon()
        elif type_ == wire.CANCEL:
            self._cancel(conn, id_)
        elif type_ == wire.INVOKE:
            self._admit(conn, id_, payload[:head], b"", wire.size(payload[head:]))
        elif type_ in (wire.HOSTREPLY, wire.ERROR, wire.REFUSED) and id_:
            self._host_reply(type_, flags, head, id_, payload)
        elif type_ == wire.HOSTCALL:
            conn.send(wire.REFUSED, 0, id_, b"", wire.refusal("busy", "instances do not serve host calls"))
        elif type_ == wire.DRAIN:
            self.drain(conn)
        elif conn is not self.first:
            pass  # Bulk connections carry only calls.
        elif type_ == wire.HELLO and flags & wire.BULK:
            self._open_bulk_conn()
        elif type_ == wire.HELLO:
            self.window, self.max_output = wire.parse_greeting(payload[:head])
        elif type_ == wire.PING:
            conn.send(wire.PONG, 0, 0)
        elif type_ == wire.SETUP:
            if self.setup is not None:
                raise wire.ProtocolError("SETUP out of order")
            self.setup = wire.Setup(payload[head:])

    # Incoming calls.

    def _admit(self, conn, id_, head, body, size):
        """Register a call, and start it if its body is complete."""
        if not id_ or id_ in conn.calls:
            raise wire.ProtocolError(f"call id {id_} is in use")
        refusal = None
        if conn.draining:
            refusal = ("draining", "not accepting new calls")
        elif len(conn.calls) >= MAX_CALLS:
            refusal = ("busy", f"{len(conn.calls)} calls are running")
        elif size > wire.MAX_BODY:
            refusal = ("too_large", f"body of {size} bytes, {wire.MAX_BODY} allowed")
        if refusal is not None:
            conn.send(wire.REFUSED, 0, id_, b"", wire.refusal(*refusal))
            return
        try:
            context = parse_context(head, body)
        except wire.ProtocolError:
            failed = wire.failure(wire.KIND_PLATFORM, "BadCall", "malformed call")
            conn.send(wire.ERROR, 0, id_, b"", failed)
            return
        call = Call(self, conn, id_, context)
        conn.calls[id_] = call
        if size:
            call.assembly = Assembly(size)
        else:
            self._start(call)

    def _chunk(self, conn, flags, head, id_, payload):
        call = conn.calls.get(id_)
        if call is None or call.assembly is None:
            return  # The call was refused or cancelled while chunks were in flight.
        if call.assembly.add(flags, head, payload):
            call.context._payload = call.assembly.body
            call.assembly = None
            self._start(call)

    def _cancel(self, conn, id_):
        call = conn.calls.get(id_)
        if call is None:
            return
        if call.assembly is not None:
            del conn.calls[id_]
        call.cancel()

    def _start(self, call):
        """Schedule a complete call. Runs on the reading thread."""
        if self.loop is not None:
            self.start_task(call)
        else:
            self._pending.append(call)

    def start_pending(self):
        """Start calls that arrived before the event loop started. Runs on the loop's thread."""
        with self._reading:
            while self._pending:
                self.start_task(self._pending.popleft())

    def background(self):
        """Return the event loop for handlers that turn out to be async when they are called."""
        from . import aio

        with self._watch_lock:
            if self._background is None:
                self._background = aio.BackgroundLoop(self.import_loop)
            return self._background

    def usage(self):
        """Return (init time, CPU time, peak memory) for a RESULT frame.

        CPU time used by concurrent calls is charged to whichever finishes next, so the
        total matches the process's.
        """
        used = resource.getrusage(resource.RUSAGE_SELF)
        cpu = int((used.ru_utime + used.ru_stime) * 1e6)
        spent, self._cpu = max(cpu - self._cpu, 0), cpu
        init, self._init_time = self._init_time, 0
        return init, spent, used.ru_maxrss << 10

    # Host calls.

    def add_host_call(self, host_call):
        """Register a host call and return its id."""
        with self._watch_lock:
            self._last_host_call += 1
            id_ = self._last_host_call
        self.host_calls[id_] = host_call
        return id_

    def _host_reply(self, type_, flags, head, id_, payload):
        if flags & wire.STREAM:
            raise wire.ProtocolError("streamed reply to a host call")
        if flags & wire.MORE:
            size = wire.size(payload[head:])
            host_call = self.host_calls.get(id_)
            if size > wire.MAX_BODY:
                raise wire.ProtocolError(f"reply of {size} bytes is too large")
            if host_call is not None:
                if host_call.assembly is not None:
                    raise wire.ProtocolError("duplicate reply to a host call")
                host_call.head, host_call.assembly = payload[:head], Assembly(size)
            return
        host_call = self.host_calls.pop(id_, None)
        if host_call is not None:
            host_call.respond(type_, payload[:head], payload[head:])

    def _host_chunk(self, flags, head, id_, payload):
        host_call = self.host_calls.get(id_)
        if host_call is None:
            return
        if host_call.assembly is None:
            raise wire.ProtocolError("chunk before its reply")
        if host_call.assembly.add(flags, head, payload):
            self.host_calls.pop(id_, None)
            host_call.respond(wire.HOSTREPLY, host_call.head, host_call.assembly.body)

    # Bulk connections and shutdown.

    def _open_bulk_conn(self):
        if not self.first.files:
            raise wire.ProtocolError("bulk connection without a descriptor")
        sock = socket.socket(fileno=self.first.files.pop(0))
        sock.setblocking(True)
        if len(self._connections) > MAX_BULK_CONNS:
            raise wire.ProtocolError("too many bulk connections")
        bulk = Connection(sock)
        self._connections[bulk.fd] = bulk
        self._epoll.register(bulk.fd, select.EPOLLIN)
        if self.loop is not None:
            self.add_reader(bulk)

    def add_reader(self, conn):
        """Register a connection with the event loop. Safe to call from any thread."""
        self.loop.call_soon_threadsafe(self.loop.add_reader, conn.fd, self.read_ready, conn)

    def drain(self, conn):
        """Stop accepting calls on a connection."""
        conn.draining = True
        self.check_drained()

    def check_drained(self):
        """Stop serving once every connection is drained and every response is sent."""
        for conn in self.connections():
            if not conn.draining or conn.calls:
                return
        if self._responding:
            return  # finish checks again.
        self.drained = True
        if self.loop is not None:
            self.loop.call_soon_threadsafe(self.loop.stop)
            return
        try:  # Wake the main thread if it is blocked reading.
            self.first.sock.shutdown(socket.SHUT_RD)
        except OSError:
            pass

    def fatal(self, err):
        """Exit after a protocol violation or a failure in the reader."""
        text = f"covey: {err}\n" if isinstance(err, wire.ProtocolError) else failure.trace(err)
        os.write(2, text.encode(errors="replace"))
        self.exit_now(1)

    def shut_down(self, status):
        """Run the atexit handlers and exit."""
        try:
            atexit._run_exitfuncs()
        except BaseException as exc:
            os.write(2, failure.trace(exc).encode(errors="replace"))
        self.exit_now(status)

    def exit(self, exc):
        """Exit with the status of a SystemExit."""
        if exc.code is None or isinstance(exc.code, int):
            self.shut_down((exc.code or 0) & 0xFF)
        os.write(2, f"{exc.code}\n".encode(errors="replace"))
        self.shut_down(1)

    def exit_now(self, status):
        """Exit immediately, without waiting for other threads."""
        flush()
        os._exit(status)


def flush():
    """Flush stdout and stderr."""
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except (AttributeError, OSError, ValueError):
            pass
