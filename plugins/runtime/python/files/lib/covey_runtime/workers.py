"""Runs the calls of a plain function in worker processes, one call at a time in each.

Each worker loads the function for itself. A fork of a loaded module would share its connections,
files and exit handlers, and repeat its IDs. So workers are forked from a supervisor that has run
none of the function's code, unless the author sets preload; see snapshot.py. The node talks to each
worker directly; see "Workers" in plugins/frame/DESIGN.md.

Only loading shows whether a function is async. If it is, the first child runs all calls itself, and
the parent just passes on its exit status.
"""

import gc
import importlib
import json
import mmap
import os
import resource
import select
import signal
import socket
import sys
import time

import covey

from . import loader, wire
from .host import Node
from .instance import Instance, flush
from .output import SLOT, Capture

# The sandbox allows 1,024 processes and threads, and a worker takes two.
MAX_WORKERS = 500
# The bytes that a worker needs besides its module, including those of the kernel.
_EMPTY_WORKER = 2800 << 10


def serve(instance, began):
    """Load the function and run its calls until the node drains the instance."""
    slots = output_slots()
    capture = Capture(slots.pop())
    parent, child = socket.socketpair()
    pid = os.fork()
    if pid:
        child.close()
        with parent.makefile("rb") as file:
            report = file.readline()
        if not report:
            capture.close()
            _exit_like(os.waitpid(pid, 0)[1])
        size, modules = json.loads(report)
        supervisor = Supervisor(instance, slots, _Importer(modules), (pid, parent, capture))
        supervisor.serve(capacity(instance.setup.memory, 0, size))
        return
    parent.close()
    covey._host._node = Node(instance)  # A Node serves only the process that has made it.
    before = private_memory()
    handler = instance.load()
    if loader.is_async(handler):
        child.close()
        capture.close()
        instance.start(handler, began)
    else:
        report = max(private_memory() - before, 0), _standard_modules()
        _become_first_worker(instance, child, capture, handler, report)


def output_slots():
    """Return the memory that each worker's Capture shares with the supervisor."""
    shared = memoryview(mmap.mmap(-1, SLOT * MAX_WORKERS))
    return [shared[at : at + SLOT] for at in range(0, len(shared), SLOT)]


def private_memory():
    """Return the bytes that this process uses, without mapped files."""
    try:
        with open("/proc/self/statm", "rb") as file:
            _, resident, shared, *_ = map(int, file.read().split())
    except OSError:  # Without /proc, count the files too.
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss << 10
    return (resident - shared) * mmap.PAGESIZE


def capacity(memory, shared, each):
    """Return how many workers fit into an instance, and leave a quarter of its memory to their calls.

    The module takes shared bytes once, and each bytes in every worker.
    """
    if not memory:
        return MAX_WORKERS
    return min(max(room(memory, shared) // (_EMPTY_WORKER + each), 1), MAX_WORKERS)


def room(memory, shared):
    """Return the bytes that all workers may keep between their calls."""
    return max(memory * 3 // 4 - shared, 0)


def _standard_modules():
    """Return the names of the loaded modules that belong to the standard library."""
    library, names = os.path.dirname(os.__file__), []
    for name, module in sys.modules.copy().items():
        if type(module) is type(os):  # Looking into a lazy module would load it.
            if str(vars(module).get("__file__")).startswith(f"{library}/{name.partition('.')[0]}"):
                names.append(name)
    return names


def _exit_like(status):
    if os.WIFSIGNALED(status):
        if os.WTERMSIG(status) != signal.SIGKILL:
            signal.signal(os.WTERMSIG(status), signal.SIG_DFL)
        os.kill(os.getpid(), os.WTERMSIG(status))
    os._exit(os.WEXITSTATUS(status))


def _become_first_worker(instance, supervisor, capture, handler, report):
    """Leave the main connection to the parent, and serve the first socket that it passes on."""

    def connect():
        flush()
        supervisor.sendall(json.dumps(report).encode() + b"\n")
        fds = socket.recv_fds(supervisor, 1, 1)[1]
        if not fds:
            instance.shut_down(0)
        os.set_inheritable(fds[0], False)
        return _connect(fds[0], capture, instance.setup)

    worker = covey._host._node.move(connect)
    instance.first.sock.close()
    worker.run(lambda: worker.start(handler, time.perf_counter()))


def _connect(fd, capture, setup):
    """Make this process a worker, and return its end of the connection to the node."""
    os.setpgid(0, 0)
    capture.attach()
    os.makedirs(_tmp(os.getpid()), exist_ok=True)
    os.environ["TMPDIR"] = _tmp(os.getpid())
    if "tempfile" in sys.modules:
        sys.modules["tempfile"].tempdir = None
    sock = socket.socket(fileno=fd)
    sock.setblocking(True)
    worker = Instance(sock, capture)
    worker.greet()
    if worker.wait_for_setup() is None:
        worker.exit_now(0)
    worker.setup = setup
    return worker


def _tmp(pid):
    """Return a worker's own temporary directory."""
    return os.path.join(os.environ.get("TMPDIR", "/tmp"), f"worker-{pid}")


class _Importer:
    """The source of workers that import the function themselves."""

    def __init__(self, modules):
        """modules are the standard ones that the function imports."""
        self._modules = modules

    def before_fork(self):
        """Import the standard modules once for all further workers. They are made to be forked."""
        if not self._modules:
            return
        path = sys.path
        sys.path = [d for d in path if d.startswith(os.path.dirname(os.__file__))]  # none of the function's code
        for name in self._modules:
            try:
                importlib.import_module(name)
            except Exception:  # Each worker will try for itself.
                pass
        sys.path, self._modules = path, ()
        flush()  # Each worker would repeat buffered output.
        gc.freeze()  # A collection would copy every page that it visits.

    def handler(self, worker):
        """Return the handler of a new worker."""
        return worker.load()


class Supervisor:
    """Starts, kills and reaps workers, and forwards their output."""

    def __init__(self, instance, slots, source, first=None, allowance=None):
        """source has the methods of _Importer. first is a child that waits to become a worker. For allowance, see growth.py."""
        self._allowance = allowance
        self._instance = instance
        self._slots = slots
        self._source = source
        self._first = first
        self._workers = {}  # (number, socket, Capture) by pid
        self._passed = 0  # sockets that the node has sent
        self._draining = False
        self._handlers = {}  # by descriptor
        self._epoll = select.epoll()
        self._wakeup = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        self._old_wakeup = signal.set_wakeup_fd(self._wakeup[1], warn_on_full_buffer=False)
        self._old_handler = signal.signal(signal.SIGCHLD, lambda *_: None) or signal.SIG_DFL

    def serve(self, most_workers):
        """Supervise until the node has drained the instance and every worker has exited."""
        conn = self._instance.first
        self._on(conn.fd, select.EPOLLIN, self._read)
        self._on(self._wakeup[0], select.EPOLLIN, self._reap)
        conn.send(wire.READY, wire.BULK, 0, b"", wire.uint(most_workers))
        while self._workers or not self._draining:
            for fd, _ in self._epoll.poll():
                if fd in self._handlers:
                    self._handlers[fd]()
                if fd in (conn.fd, self._wakeup[0]):
                    break  # The other events may be for descriptors that were closed and reused.

    def _on(self, fd, events, handler):
        self._handlers[fd] = handler
        self._epoll.register(fd, events)

    def _off(self, fd):
        if self._handlers.pop(fd, None) is not None:
            self._epoll.unregister(fd)

    def _read(self):
        conn = self._instance.first
        try:
            frames = conn.read()
        except EOFError:
            for pid in self._workers:
                _kill(pid)
            self._instance.exit_now(0)
        for type_, flags, _, id_, _ in frames:
            if type_ == wire.HELLO and flags & wire.BULK:
                self._start(conn.files.pop(0))
            elif type_ == wire.PING:
                conn.send(wire.PONG, 0, 0)
            elif type_ == wire.DRAIN:
                self._draining = True
            elif type_ == wire.INVOKE:
                conn.send(wire.REFUSED, 0, id_, b"", wire.refusal("busy", "calls go to workers"))

    def _start(self, fd):
        self._passed += 1
        try:
            pid, capture = self._adopt(fd) if self._first else self._fork(fd)
        except OSError as err:
            covey._log.write_line(30, f"cannot start a worker process: {err}")
            self._report(self._passed, fd, 1 << 8)
            return
        capture.close_writers()
        self._workers[pid] = (self._passed, fd, capture)
        self._count()
        # Not EPOLLRDHUP, which a drained worker causes itself.
        self._on(fd, select.EPOLLHUP, lambda: (self._off(fd), _kill(pid)))
        for index, reader in enumerate(capture.readers):
            self._on(reader, select.EPOLLIN, lambda i=index, r=reader: capture.forward(i) or self._off(r))

    def _count(self):
        if self._allowance is not None:
            self._allowance.divide(len(self._workers))

    def _adopt(self, fd):
        (pid, sock, capture), self._first = self._first, None
        with sock:
            socket.send_fds(sock, [b"S"], [fd])
        return pid, capture

    def _fork(self, fd):
        self._source.before_fork()
        if not self._slots:
            raise OSError(f"an instance may have {MAX_WORKERS}")
        capture = Capture(self._slots[-1])
        try:
            pid = os.fork()
        except OSError:
            capture.close()
            raise
        if pid == 0:
            try:
                self._work(fd, capture)
            except BaseException:
                sys.excepthook(*sys.exc_info())
            os._exit(1)
        self._slots.pop()
        return pid, capture

    def _work(self, fd, capture):
        """Run a new worker. It does not return, so the objects of closed descriptors stay unused."""
        began, instance = time.perf_counter(), self._instance
        signal.set_wakeup_fd(self._old_wakeup)
        signal.signal(signal.SIGCHLD, self._old_handler)
        inherited = [self._epoll.fileno(), *self._wakeup, *instance.descriptors(), *instance.first.files]
        for _, sock, other in self._workers.values():
            inherited += (sock, *other.readers)
        for other in inherited:
            os.close(other)
        worker = _connect(fd, capture, instance.setup)
        covey._host._node = Node(worker)
        worker.allowance = self._allowance
        if worker.allowance is not None:
            worker.allowance.begin()
        worker.run(lambda: worker.start(self._source.handler(worker), began))

    def _reap(self):
        os.read(self._wakeup[0], 4096)
        while self._workers:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if not pid:
                return
            if pid not in self._workers:
                continue  # an orphan, or a first child that never became a worker
            number, fd, capture = self._workers.pop(pid)
            self._count()
            _kill(-pid)  # what the worker has left running
            for index, reader in enumerate(capture.readers):
                self._off(reader)
                capture.forward(index, final=True)
            capture.close()
            self._slots.append(capture.slot)
            self._off(fd)
            _remove(_tmp(pid))
            self._report(number, fd, status)

    def _report(self, number, fd, status):
        """Send EXIT and end the worker's connection, which its children may still have open."""
        body = wire.uint(number) + wire.uint(os.WEXITSTATUS(status)) + wire.uint(os.WTERMSIG(status))
        self._instance.first.send(wire.EXIT, 0, 0, b"", body)
        with socket.socket(fileno=fd) as sock:
            sock.shutdown(socket.SHUT_RDWR)


def _kill(pid):
    try:
        os.kill(pid, signal.SIGKILL)
    except OSError:  # It has exited.
        pass


def _remove(path):
    try:
        os.rmdir(path)
    except OSError:
        import shutil

        shutil.rmtree(path, ignore_errors=True)
