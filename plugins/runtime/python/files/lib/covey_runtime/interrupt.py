"""Raises covey.Interrupted in a plain handler whose call has timed out or was cancelled, so that its `finally` runs before the kill.

The handler runs on the main thread, where a signal also ends a sleep or a blocking read.
"""

from __future__ import annotations

import os
import signal
import time
from _thread import get_ident, start_new_thread

from covey import Interrupted

TYPE_CHECKING = False  # Importing typing would slow every start.
if TYPE_CHECKING:
    from types import FrameType
    from typing import Any

_SIGNAL = signal.SIGRTMIN + 7  # Programs leave the real-time signals alone.
_RETRY_SECONDS = 0.01
_RUNTIME = os.path.dirname(__file__) + os.sep
# The functions of the runtime that call a handler or a task, or resume a handler's generator.
_CALLERS = ((_RUNTIME + "call.py", "run"), (_RUNTIME + "call.py", "_run_stream"), (_RUNTIME + "tasks.py", "__call__"))


class Interrupter:
    """Belongs to the thread that creates it."""

    def __init__(self) -> None:
        self._thread = get_ident()
        self._call: Any = None
        signal.signal(_SIGNAL, self._on_signal)

    def start(self, call: Any) -> None:
        """Interrupt a call's handler, unless it watches context.cancelled itself. Runs on any thread.

        The steps of a durable function run on other threads, whose checkpoints an interrupt would disturb.
        """
        if call.context._event is None and "COVEY_DURABLE" not in os.environ:
            self._call = call
            start_new_thread(self._insist, (call,))

    def deliver(self) -> None:
        """Raise an interrupt that is due on this thread."""
        call = self._call
        if call is not None and call.interruptible and get_ident() == self._thread:
            call.interruptible = False
            raise Interrupted("the call has timed out or was cancelled")

    def withdraw(self, call: Any) -> None:
        """Leave a handler to its cleanup, because this thread is raising Cancelled in it."""
        if call is not None and get_ident() == self._thread:
            call.interruptible = False

    def _insist(self, call: Any) -> None:
        while call.interruptible:
            signal.pthread_kill(self._thread, _SIGNAL)
            time.sleep(_RETRY_SECONDS)

    def _on_signal(self, _: int, frame: FrameType | None) -> None:
        # An exception within the runtime could leave half a frame on the connection. The next signal finds a better moment.
        innermost = frame
        while frame is not None and not frame.f_code.co_filename.startswith(_RUNTIME):
            frame = frame.f_back
        if frame is not None and frame is not innermost and (frame.f_code.co_filename, frame.f_code.co_name) in _CALLERS:
            self.deliver()
