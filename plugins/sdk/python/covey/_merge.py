"""Lets the submissions that arrive during a request to their function share the next one. See docs/adr/0150-merged-submissions.md."""

from __future__ import annotations

import asyncio
import copy
from collections import deque
from collections.abc import Callable, Hashable, Sequence
from concurrent.futures import Future, InvalidStateError
from functools import partial
from typing import Any, Protocol

from ._errors import Error
from ._host import Reply
from ._http import background
from ._options_gen import MAX_BODY, MAX_BYTES, MAX_CALLS

# In seconds: the longest that a submission waits for the request before it, which may be far away or stuck.
_LINGER = 0.005
# About what a call takes in its request's transaction, besides its payload and its options.
_FIELD_BYTES = 512


class Operation(Protocol):
    body: bytes
    options: dict[str, str]

    async def submit_alone(self) -> Reply: ...

    async def submit_together(self, operations: Sequence[Any]) -> list[Reply | Error]: ...


def merger() -> Merger:
    """Return this process's Merger. A fork has its own, so it never sends its parent's calls."""
    http = background()
    return http.shared.get(Merger) or http.shared.setdefault(Merger, Merger(http.loop))


class _Call:
    def __init__(self, operation: Operation) -> None:
        self.operation, self.future = operation, Future[Reply]()
        options, size = operation.options, len(operation.body)
        self.cost = MAX_BYTES if size > MAX_BODY else _FIELD_BYTES + size + sum(map(len, options)) + sum(map(len, options.values()))
        self.keys = [key for key in (options.get("covey-key"), options.get("covey-dedup")) if key]

    def end(self, outcome: Reply | BaseException) -> None:
        try:
            if isinstance(outcome, Reply):
                self.future.set_result(outcome)
            else:
                self.future.set_exception(outcome)
        except InvalidStateError:
            pass  # The caller has given up.


class Merger:
    """A process's submissions. Only submit may be called outside the loop. It takes no lock, which a signal's handler could find held."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._arrived: deque[tuple[Hashable, _Call]] = deque()
        self._is_woken = False
        self._lines: dict[Hashable, _Line] = {}

    def submit(self, function: Hashable, operation: Operation) -> Future[Reply]:
        """Return the future of the call's id. Cancelling that keeps the call from being sent, unless it has been."""
        call = _Call(operation)
        self._arrived.append((function, call))
        if not self._is_woken:
            try:
                self._is_woken = True
                self._loop.call_soon_threadsafe(self._take)
            except BaseException:  # as Ctrl-C
                self._is_woken = False
                call.future.cancel()
                raise
        return call.future

    def _take(self) -> None:
        self._is_woken = False
        grown = set()
        for _ in range(len(self._arrived)):
            function, call = self._arrived.popleft()
            line = self._lines.get(function)
            if line is None:
                line = self._lines[function] = _Line(self._loop, partial(self._lines.pop, function))
            line.waiting.append(call)
            grown.add(line)
        for line in grown:
            line.flush()


class _Line:
    """The submissions of one function, in their order."""

    def __init__(self, loop: asyncio.AbstractEventLoop, forget: Callable[[], object]) -> None:
        self.waiting: deque[_Call] = deque()
        self._loop, self._forget = loop, forget
        self._held: set[str] = set()  # the ordering keys and idempotency keys in flight, with which a later call could overtake
        self._requests: set[asyncio.Task[None]] = set()
        self._latest: asyncio.Task[None] | None = None  # the request for which further calls wait
        self._timer: asyncio.TimerHandle | None = None

    def flush(self, is_late: bool = False) -> None:
        """Send the calls that fill a request, and the others too unless they can wait for the latest one."""
        sends_all = is_late or self._latest is None
        while count := self._next_request():
            may_grow = count == len(self.waiting) and self.waiting[0].cost < MAX_BYTES
            if may_grow and not sends_all:
                break
            calls = [self.waiting.popleft() for _ in range(count)]
            if calls := [call for call in calls if not call.future.cancelled()]:
                self._start(calls)
        if self.waiting and not sends_all:
            self._timer = self._timer or self._loop.call_later(_LINGER, self.flush, True)
        elif self._timer:
            self._timer.cancel()
            self._timer = None
        if not self._requests:
            self._forget()

    def _next_request(self) -> int:
        size = 0
        for count, call in enumerate(self.waiting):
            size += call.cost
            if count == MAX_CALLS or count and size > MAX_BYTES or not self._held.isdisjoint(call.keys):
                return count
        return len(self.waiting)

    def _start(self, calls: list[_Call]) -> None:
        keys = [key for call in calls for key in call.keys]
        self._held.update(keys)
        request = self._loop.create_task(self._send(calls))
        self._requests.add(request)
        if calls[0].cost < MAX_BYTES:  # Nobody waits for an upload.
            self._latest = request

        def give_up(future: Future[Reply]) -> None:
            if future.cancelled() and all(call.future.cancelled() for call in calls):
                self._loop.call_soon_threadsafe(request.cancel)

        def go_on(_: object) -> None:
            self._held.difference_update(keys)
            self._requests.remove(request)
            if self._latest is request:
                self._latest = None
            self.flush()

        request.add_done_callback(go_on)
        for call in calls:
            call.future.add_done_callback(give_up)

    async def _send(self, calls: list[_Call]) -> None:
        first = calls[0].operation
        outcomes: Sequence[Reply | BaseException]
        try:
            outcomes = [await first.submit_alone()] if len(calls) == 1 else await first.submit_together([call.operation for call in calls])
        except Exception as err:
            outcomes = [copy.copy(err) if n and isinstance(err, Error) else err for n in range(len(calls))]
        for call, outcome in zip(calls, outcomes):
            call.end(outcome)
