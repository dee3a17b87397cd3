"""The context passed to a handler."""

import threading
import time
from collections import namedtuple
from contextvars import ContextVar

_current: "ContextVar[Context | None]" = ContextVar("covey_context", default=None)
# Guards the lazy creation of cancellation events. Few handlers use them, so one lock is
# enough.
_event_lock = threading.Lock()

Ended = namedtuple("Ended", "group succeeded failed cancelled", module="covey")
Ended.__doc__ = "How the calls of a group had ended, at the moment when none was left unfinished."


def current():
    """Return the Context of the current call, or None outside a call.

    The tasks of asyncio and its to_thread inherit it. Threads started by the handler do not.
    """
    return _current.get()


def raw(handler):
    """Decorate a handler to receive its event as bytes, regardless of content type."""
    handler.__covey_raw__ = True
    return handler


def as_file(handler):
    """Decorate a handler to receive its event as a seekable binary file, which is not loaded into memory.

    An asynchronous call's payload may then be far larger than the function's memory. A test passes any open file.
    """
    handler.__covey_raw__ = "file"
    return handler


class Context:
    """The request metadata, deadline and response metadata of one call."""

    __slots__ = (
        "app",
        "attempt",
        "attributes",
        "content_type",
        "depth",
        "function",
        "last_attempt",
        "node",
        "request_id",
        "runs",
        "task",
        "trace",
        "version",
        "_deadline",
        "_event",
        "_input_file",
        "_is_abandoned",
        "_is_cancelled",
        "_large_output",
        "_payload",
        "_reply_attributes",
        "_reply_content_type",
        "_reply_status",
        "_running",
    )

    def __init__(
        self,
        request_id="",
        *,
        attempt=1,
        runs: "int | None" = None,
        last_attempt: bool = False,
        app="default",
        function="",
        task: str = "",
        version=0,
        node="",
        content_type="",
        trace="",
        depth=0,
        attributes=None,
        timeout=None,
        payload=b"",
    ):
        """Create a context for testing a handler without a node. timeout is in seconds."""
        self.request_id = request_id
        """The same for every attempt of a call."""
        self.attempt = attempt
        """Starts at 1. If it is higher, an earlier attempt may have had side effects."""
        self.runs = attempt if runs is None else runs
        """How often the call has run, including this time. Unlike attempt, it also counts the runs that asked for retry_after."""
        self.last_attempt = last_attempt
        """True if Covey will not retry an ordinary error from this run."""
        self.app = app
        self.function = function
        self.task = task
        """The name of the task, or empty in a function with one handler."""
        self.version = version
        self.node = node
        """The id of the node that runs the call."""
        self.content_type = content_type
        """The content type of the payload."""
        self.trace = trace
        """A W3C traceparent, or empty."""
        self.depth = depth
        """The nesting depth of function-to-function calls."""
        self.attributes = {} if attributes is None else dict(attributes)
        """Request metadata, such as the HTTP method and path."""
        self._deadline = None if timeout is None else time.monotonic() + timeout
        self._payload = payload
        self._input_file = ""
        self._large_output = False
        self._event = None
        self._is_abandoned = self._is_cancelled = False
        self._reply_content_type = ""
        self._reply_status = 0
        self._reply_attributes = None
        self._running = None

    @property
    def aws_request_id(self):
        """Lambda's name for request_id, which the SDK for durable execution reads."""
        return self.request_id

    @property
    def group(self) -> str:
        """The call's group, or empty. The calls and messages that the handler submits inherit it."""
        return self.attributes.get("covey-group", "")

    @property
    def after(self) -> "Ended | None":
        """How the group has ended for which the call has waited, or None unless it was submitted with after."""
        *counts, group = self.attributes.get("covey-after", "").split(" ", 3)  # See plugins/frame/after.go.
        return Ended(group, *map(int, counts)) if len(counts) == 3 and all(map(str.isdecimal, counts)) else None

    @property
    def input_name(self):
        """The name of the file or the object that `covey map` has sent, below the folder of its inputs, or empty."""
        return self.attributes.get("covey-input-name", "")

    @property
    def payload(self):
        """The raw bytes of the event. For a payload that may not fit in memory, see as_file."""
        if self._input_file and not self._payload:
            with open(self._input_file, "rb") as file:
                self._payload = file.read()
        if type(self._payload) is not bytes:
            self._payload = bytes(self._payload)
        return self._payload

    @property
    def deadline(self):
        """The Unix time at which the call times out, or None."""
        return None if self._deadline is None else time.time() + self._deadline - time.monotonic()

    def remaining(self):
        """Return the seconds until the deadline (never negative), or None if there is none."""
        return None if self._deadline is None else max(self._deadline - time.monotonic(), 0.0)

    @property
    def cancelled(self):
        """A threading.Event that is set when the caller disconnects or the call is cancelled.

        After a disconnect, the handler may still finish. A cancellation also cancels an async handler's task.
        A plain handler gets Interrupted, unless it has read this property, and so watches for itself.
        """
        with _event_lock:
            if self._event is None:
                self._event = threading.Event()
                if self._is_abandoned:
                    self._event.set()
            return self._event

    def _cancel(self):
        self._is_cancelled = True
        self._abandon()

    def _abandon(self):
        with _event_lock:
            self._is_abandoned = True
            if self._event is not None:
                self._event.set()

    def set_content_type(self, content_type):
        """Set the response's content type. A generator must call this before it yields."""
        self._reply_content_type = content_type

    def set_result_name(self, name):
        """Set the path below its --out-dir at which `covey map` saves the response."""
        self.set_attribute("X-Covey-Result-Name", name)

    def set_status(self, status):
        """Set the HTTP status on routes that forward it. A nested call's caller gets one from 300 up as an error."""
        if not 100 <= status <= 999:
            raise ValueError(f"{status} is not an HTTP status")
        self._reply_status = status

    def set_attribute(self, name, value):
        """Add response metadata, such as an HTTP header."""
        if self._reply_attributes is None:
            self._reply_attributes = []
        self._reply_attributes.append((name, str(value)))

    def __repr__(self):
        return f"<covey.Context {self.request_id!r} of {self.app}/{self.function}:{self.version}>"
