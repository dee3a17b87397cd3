"""Lets the submissions that arrive during a request to their function share the next one. See plugins/DESIGN.md.

The calls of one request are a batch. The first of its callers sends it, and the others wait for their outcomes.
If the sender is cancelled or interrupted, the next caller takes over. A batch keeps its ids, so that is safe at any time.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Hashable, Sequence
from typing import Any, Protocol

from ._errors import Error
from ._host import Reply
from ._http import IO
from ._options_gen import MAX_BODY, MAX_BYTES, MAX_CALLS
from ._transport import new_ids

# In seconds: the longest that a submission waits for the request before it, which may be far away or stuck.
_LINGER = 0.005
# In seconds: a request has one deadline, so only calls whose deadlines are this close share it.
_DEADLINE_SPREAD = 0.05
# About what a call takes in its request's transaction, besides its payload and its options.
_FIELD_BYTES = 512


class Operation(Protocol):
    body: bytes
    options: dict[str, str]
    deadline: float
    trace: str
    progress: float  # when its default timeout began

    async def submit(self, operations: Sequence[Any], ids: list[str], is_repeat: bool) -> list[Reply | Error]: ...


async def submit(io: IO, function: Hashable, operation: Operation) -> Reply:
    """Return the receipt of a call once it is stored."""
    line = io.lines.get(function) or io.lines.setdefault(function, _Line())
    call = _Call(operation, io)
    try:
        batch = line.join(call)
        while batch.outcomes is None:
            if batch.callers[0] is call:
                await line.send(batch, call)
            else:
                await call.signal.wait(math.inf)
    finally:
        line.leave(call)
    outcome = batch.outcomes[call]
    if isinstance(outcome, Error):
        raise outcome
    return outcome


class _Call:
    def __init__(self, operation: Operation, io: IO) -> None:
        self.operation, self.signal = operation, io.signal()
        options, size = operation.options, len(operation.body)
        is_alone = size > MAX_BODY or "covey-retry-id" in options
        self.cost = MAX_BYTES if is_alone else _FIELD_BYTES + size + sum(map(len, options)) + sum(map(len, options.values()))
        self.keys = [key for key in map(options.get, ("covey-key", "covey-dedup", "covey-unique")) if key]
        self.batch: _Batch | None = None


class _Batch:
    def __init__(self, first: _Call, previous: _Batch | None) -> None:
        self.callers: list[_Call] = []  # those that still wait; the first is the sender
        self.sent: list[_Call] = []  # the calls of the request, once it has begun
        self.ids: list[str] = []
        self.has_ended = False
        self.outcomes: dict[_Call, Reply | Error] | None = None
        self.cost, self.deadline = 0, first.operation.deadline
        self.trace = first.operation.trace  # A request has only one.
        self.keys: set[str] = set()  # ordering, idempotency and unique keys, with which a later call must not overtake
        self.previous = previous  # the batch that it lingers for
        self.due = time.monotonic() + _LINGER

    def takes(self, call: _Call) -> bool:
        has_room = len(self.callers) < MAX_CALLS and self.cost + call.cost <= MAX_BYTES
        is_alike = self.trace == call.operation.trace and math.isclose(self.deadline, call.operation.deadline, rel_tol=0, abs_tol=_DEADLINE_SPREAD)
        return not self.sent and has_room and is_alike


class _Line:
    """The batches of one function that have not ended, in their order."""

    def __init__(self) -> None:
        self._lock = threading.Lock()  # guards the batches, and is never held during a wait
        self._batches: list[_Batch] = []
        self._is_failing = False  # whether the last request stored nothing

    def join(self, call: _Call) -> _Batch:
        with self._lock:
            batch = self._batches[-1] if self._batches else None
            if batch is None or not batch.takes(call):
                if batch and not batch.sent:  # It can grow no more.
                    batch.previous = None
                    batch.callers[0].signal.set()
                lingers = batch and max(batch.cost, call.cost) < MAX_BYTES  # An upload neither waits nor is waited for.
                batch = _Batch(call, batch if lingers else None)
                self._batches.append(batch)
            call.batch = batch
            batch.callers.append(call)
            batch.cost += call.cost
            batch.keys.update(call.keys)
            return batch

    async def send(self, batch: _Batch, sender: _Call) -> None:
        """Make a batch's request in its turn, and set the outcomes."""
        is_repeat = bool(batch.sent)
        while not is_repeat and (seconds := self._begin(batch)):
            await sender.signal.wait(seconds)
        if not self._is_failing:  # Only the time behind failing requests counts against the default timeout.
            sender.operation.progress = time.monotonic()
        outcomes = await sender.operation.submit([call.operation for call in batch.sent], batch.ids, is_repeat)
        self._is_failing = all(isinstance(outcome, Error) for outcome in outcomes)
        batch.outcomes = dict(zip(batch.sent, outcomes))

    def _begin(self, batch: _Batch) -> float:
        """Close a batch to further calls and return 0, or return the seconds for which it may still have to wait."""
        with self._lock:
            now = time.monotonic()
            earlier = self._batches[: self._batches.index(batch)]
            if now < batch.deadline and any(not batch.keys.isdisjoint(other.keys) for other in earlier):
                return batch.deadline - now
            if now < batch.due and batch.previous in earlier:
                return batch.due - now
            batch.previous = None
            batch.ids = new_ids(len(batch.callers))
            batch.sent = list(batch.callers)
            return 0

    def leave(self, call: _Call) -> None:
        """Take out a caller that has an outcome or has given up, and wake the callers that depend on it."""
        batch, call.batch = call.batch, None  # A cycle would keep the payloads in memory.
        if batch is None or batch.has_ended:
            return
        with self._lock:
            if batch.has_ended:
                return
            batch.callers.remove(call)
            if batch.outcomes is None and batch.callers:
                batch.callers[0].signal.set()
                return
            self._batches.remove(batch)
            batch.has_ended = True
            woken = [other.callers[0] for other in self._batches if not other.sent] + batch.callers
        for other in woken:
            other.signal.set()
