"""Client, and what becomes of submitted calls: their status, their results, their groups."""

from __future__ import annotations

import json
import os
import re
import time
from base64 import b64decode

from ._errors import Cancelled, Error, NotFound, NotStarted, Timeout, function_error, status_error
from ._host import CallID, Reply, encode
from ._options_gen import MAX_BODY, MAX_BYTES, MAX_CALLS, PACKED_TYPE
from ._packed import _Submission, call_ids, check_attributes, pack
from ._platform import Operations, _call_id, _call_options, _joins, _millis, _options, _sync_and_async, _traced

TYPE_CHECKING = False  # Importing typing would slow a function's first call.
if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Generator, Iterable, Iterator, Mapping, Sequence
    from datetime import datetime, timedelta
    from typing import Any, TypeVar

    from ._schedules import Schedule, Schedules

    T = TypeVar("T")
    Steps = Generator[Any, Any, T]  # See _sync_and_async.
    Fields = dict[str, Any]

# In seconds: how long a node holds the first request of a wait, and the later ones. Load balancers commonly allow a response 15 s.
_FIRST_HOLD, _MAX_HOLD = 1.0, 10.0
_ANSWER_TIME = 1.0  # that an answer may take after the timeout
_ENDED = ("succeeded", "failed", "cancelled")
# The API leaves these fields of a status out while they have these values.
_STATUS_DEFAULTS = {
    "group": "", "priority": "normal", "progress": None, "error": None, "reason": "", "replaced_by": "", "wait_reason": "", "cancelling": False,
    "after": "",
}


class Client(Operations):
    """A cluster and an app. It has the module's functions as methods, for a program that needs settings of its own.

    address is one or more nodes, as "host:port" or URLs. ca is the path of a PEM file. context names a login.
    What is left out comes from COVEY_ADDR, COVEY_TOKEN, COVEY_CA, COVEY_APP and COVEY_CONTEXT.
    A client connects when it is used, needs no closing, and is safe to share among threads, event loops and forks.
    """

    _remote: Any

    def __init__(
        self,
        address: str | Sequence[str] | None = None,
        token: str | None = None,
        *,
        app: str | None = None,
        ca: str | os.PathLike[str] | None = None,
        context: str | None = None,
    ) -> None:
        from ._remote import Remote

        self._remote = Remote(address, token, app, ca, context)

    def _submit_all(
        self,
        name: str,
        payloads: Iterable[Any],
        *,
        group: str | None = None,
        priority: str | None = None,
        key: str | None = None,
        delay: float | timedelta | datetime | None = None,
        attributes: Mapping[str, object] | None = None,
        each: Callable[[Any], Mapping[str, Any]] | None = None,
        tx: object = None,
        after: str | None = None,
    ) -> Steps[list[CallID]]:
        """Submit one call for each payload, up to 256 in a request, and return their ids.

        The options are those of submit. each returns further ones for a payload, such as its dedup, its unique or its group.
        If some calls are not stored, the Error's ids has an id or None for each payload. With tx, one invalid call keeps all from being inserted.
        """
        if isinstance(payloads, (str, bytes, dict)):
            raise TypeError(f"payloads is one {type(payloads).__name__}; pass a list, or use submit")
        check_attributes(dict(_options(attributes)))
        common = {"group": group, "priority": priority, "key": key, "delay": delay, "after": after}
        calls = [_submission_of(payload, **{**common, **(each(payload) if each else {})}) for payload in payloads]
        if _joins(tx, name):
            from ._outbox import submit

            return (yield from submit(self._remote, tx, name, calls, _options(attributes), _traced()))
        return (yield from _Storer(self._remote)._store(name, calls, attributes))

    submit_all, asubmit_all = _sync_and_async(_submit_all)

    def _status(self, id: str, *, app: str | None = None) -> Steps[Fields]:
        """Return the state of a submitted call, with its "status", "progress", "attempts" and "error". It is kept for a day after the end."""
        reply = yield "status", id, b"", "", _options(None, app=app)
        return {**_STATUS_DEFAULTS, **reply.json()}

    status, astatus = _sync_and_async(_status)

    def _wait(self, id: str, *, timeout: float | timedelta | None = None, app: str | None = None) -> Steps[Reply]:
        """Wait for a submitted call to end, and return its Reply.

        Raises the function's Error if the call has failed for good, Cancelled if it was cancelled or
        replaced, and Timeout after timeout seconds, which does not cancel the call.
        """
        call = yield from _until(lambda call: call["status"] in _ENDED, "status", id, timeout, app)
        if call["status"] == "cancelled":
            raise Cancelled(f"the call was replaced by {call['replaced_by']}" if call.get("replaced_by") else "the call was cancelled")
        if call["status"] == "failed":
            raise _failure(call)
        if "response" in call:
            reply = Reply(b64decode(call["response"]), call.get("content_type", ""))
        else:
            try:
                reply = yield "result", id, b"", "", _options(None, app=app)
            except NotStarted as err:
                raise _unreadable(id, err) from None
        if call.get("started_execution"):
            raise Error("InvalidRequest", f"the function is durable, so the call has only started {reply.text()}", platform=True)
        if call.get("http_status", 0) >= 300:
            raise status_error(call["http_status"], reply)
        return reply

    wait, await_ = _sync_and_async(_wait)

    def _cancel(self, id: str, *, app: str | None = None) -> Steps[bool]:
        """Remove a submitted call that waits, or stop one that runs. Return whether it ends as cancelled."""
        try:
            yield "cancel", id, b"", "", _options(None, app=app)
        except NotFound:  # It may also be that the answer to a first attempt was lost.
            return (yield from self._status(id, app=app))["status"] == "cancelled"
        return True

    cancel, acancel = _sync_and_async(_cancel)

    def _progress(self, value: object) -> Steps[None]:
        """In a handler, show a JSON value of up to 4 KiB in the call's status. Each report costs about as much as a table's write."""
        yield "progress", "", encode([value])[0][1:-1], "application/json", ()  # In a list, text is JSON too.

    progress, aprogress = _sync_and_async(_progress)

    def _schedule(
        self,
        name: str,
        schedule_key: str,
        cron: str,
        /,
        payload: object = None,
        *,
        zone: str | None = None,
        group: str | None = None,
        priority: str | None = None,
        key: str | None = None,
        unique: str | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> Steps[None]:
        """Create or replace the function's schedule with a key, which is any text of up to 256 bytes. Deploys leave it alone.

        At each time of cron, in zone or else in UTC, Covey submits a call with the payload, which may have 32 KiB.
        The other options are those of submit, so key is the calls' ordering key. A schedule inherits no group.
        With unique, a run is skipped while the one before has not ended.
        """
        from ._schedules import spec_of

        options = {"group": group, "priority": priority, "key": key, "unique": unique}
        yield from self._schedules_of(name)._put(spec_of(schedule_key, cron, payload, zone, attributes, options))

    schedule, aschedule = _sync_and_async(_schedule)

    def _unschedule(self, name: str, schedule_key: str, /) -> Steps[bool]:
        """Delete the function's schedule with a key, and return whether there was one. The calls that it has submitted stay."""
        return (yield from self._schedules_of(name)._delete(schedule_key))

    unschedule, aunschedule = _sync_and_async(_unschedule)

    def schedules(self, name: str) -> Iterator[Schedule]:
        """Yield the schedules that programs have made for a function, in the order of their keys."""
        return self._schedules_of(name).each()

    def aschedules(self, name: str) -> AsyncIterator[Schedule]:
        """The async version of schedules."""
        return self._schedules_of(name).aeach()

    def _schedules_of(self, name: str, bind: Callable[[bytes, str], Fields] | None = None) -> Schedules:
        from ._schedules import Schedules

        return Schedules(self._remote, name, bind)

    def group(self, name: str, *, app: str | None = None) -> Group:
        """Return the calls that were submitted with a group."""
        return self._own(Group({"group": name}, app))

    def select(self, *, app: str | None = None, **conditions: str | datetime | None) -> Selection:
        """Return the submitted calls that meet all conditions: function, group, status, error_type, since and until."""
        if unknown := conditions.keys() - {"function", "group", "status", "error_type", "since", "until"}:
            raise TypeError(f"select() got an unexpected keyword argument {unknown.pop()!r}")
        return self._own(Selection(conditions, app))


# Its methods are the module's functions.
module = Client.__new__(Client)


class _Storer:
    """Sends many calls to a Client's cluster, or to the module's."""

    def __init__(self, remote: Any) -> None:
        self._remote = remote

    def _store(self, name: str, calls: Sequence[_Submission], attributes: Mapping[str, object] | None) -> Steps[list[CallID]]:
        ids: list[CallID | None] = []
        refusals = []
        try:
            for batch in _batches(calls):
                if len(batch[0].body) > MAX_BODY:
                    given_id = _options(None, **{"retry-id": batch[0].id or None})
                    options = [*_options(attributes), *batch[0].options, *given_id, *_traced()]
                    reply = yield "submit", name, batch[0].body, batch[0].content_type, options
                    ids.append(_call_id(reply))
                    continue
                request = {"attributes": dict(_options(attributes)), "calls": [call.fields() for call in batch]}
                answer = (yield "submit-all", name, pack(request, [call.body for call in batch]), PACKED_TYPE, _traced()).json()
                ids += call_ids(answer)
                refusals += answer.get("refused", ())
            if refusals:
                first = f"the first is number {ids.index(None)}: {refusals[0]['reason']}"
                raise Error("InvalidRequest", f"{len(refusals)} of {len(calls)} calls were refused; {first}", platform=True)
        except Error as err:
            err.ids = [*ids, *[None] * (len(calls) - len(ids))]
            raise
        return [id_ for id_ in ids if id_]

    store, _ = _sync_and_async(_store)


class Selection:
    """Submitted calls that meet some conditions."""

    _remote: Any = None

    def __init__(self, conditions: Mapping[str, Any], app: str | None) -> None:
        self._conditions, self._app = conditions, app

    def _ask(self, op: str, after: str | None = None) -> Steps[Fields]:
        selector = {}
        for name, value in self._conditions.items():
            if value is not None and value != "":
                selector[name] = value.astimezone().isoformat() if hasattr(value, "astimezone") else str(value)
            elif value is not None or op != "list-calls":  # One customer's calls must not become everyone's.
                raise Error("InvalidRequest", f"the condition {name} is {value!r}; give it a value, or leave it out", platform=True)
        reply = yield op, "", json.dumps(selector).encode(), "application/json", _options(None, app=self._app, after=after)
        return reply.json()

    _page, _apage = _sync_and_async(_ask)

    def list(self) -> Iterator[Fields]:
        """Yield the status of each call."""
        after = None
        while after != "":
            page = self._page("list-calls", after)
            after = page.get("next", "")
            yield from ({**_STATUS_DEFAULTS, **call} for call in page["items"])

    async def alist(self) -> AsyncIterator[Fields]:
        """The async version of list."""
        after = None
        while after != "":
            page = await self._apage("list-calls", after)
            after = page.get("next", "")
            for call in page["items"]:
                yield {**_STATUS_DEFAULTS, **call}

    def _cancel(self) -> Steps[int]:
        """Cancel the calls that wait or run, and return how many."""
        return (yield from self._ask("cancel-calls"))["affected"]

    cancel, acancel = _sync_and_async(_cancel)

    def _redrive(self) -> Steps[int]:
        """Run the calls that have failed again, under their ids, and return how many."""
        return (yield from self._ask("redrive-calls"))["affected"]

    redrive, aredrive = _sync_and_async(_redrive)

    def _delete(self) -> Steps[int]:
        """Delete the results of the calls that have ended, and return how many. Dead letters stay."""
        return (yield from self._ask("delete-calls"))["affected"]

    delete, adelete = _sync_and_async(_delete)


class Group(Selection):
    """The calls of one customer, upload or other group, in all of the app's functions."""

    def __init__(self, conditions: Mapping[str, Any], app: str | None) -> None:
        super().__init__(conditions, app)
        if conditions["group"] is None or conditions["group"] == "":
            raise Error("InvalidRequest", "a group needs a name", platform=True)
        self.name = str(conditions["group"])

    def _counts(self) -> Steps[Fields]:
        """Return how many calls are "waiting" and "running", have "succeeded", "failed" or been "cancelled", and their "total"."""
        return (yield "group", self.name, b"", "", _options(None, app=self._app)).json()

    counts, acounts = _sync_and_async(_counts)

    def _wait(self, *, timeout: float | timedelta | None = None) -> Steps[Fields]:
        """Return the counts once no call waits or runs. Raises Timeout after timeout seconds."""
        counts = yield from _until(lambda counts: counts["waiting"] + counts["running"] == 0, "group", self.name, timeout, self._app)
        # A group's name may contain @, so it cannot select an app. Zeros would look as if the other app's calls had ended.
        mistaken = re.fullmatch(r"(.+)@([\w-]+)", self.name, re.ASCII)
        if mistaken and not self._app and counts["total"] == 0:
            remedy = f"for a group of another app, write group({mistaken[1]!r}, app={mistaken[2]!r})"
            raise NotFound(f"the group {self.name!r} has no calls, and @ is part of its name; {remedy}")
        return counts

    wait, await_ = _sync_and_async(_wait)


def _until(done: Callable[[Fields], bool], op: str, target: str, timeout: float | timedelta | None, app: str | None) -> Steps[Fields]:
    """Repeat a request that the node holds until its answer is done. After a first answer, this outlasts an outage."""
    deadline = float("inf") if timeout is None else time.monotonic() + _millis(timeout) / 1000
    state: Fields | None = None
    hold = _FIRST_HOLD
    while True:
        left = max(deadline - time.monotonic(), 0)
        limit = None if timeout is None else _millis(left + _ANSWER_TIME)
        try:
            answer: Fields = (yield op, target, b"", "", _options(None, app=app, wait=_millis(min(left, hold)), timeout=limit)).json()
            if done(answer):
                return answer
            state = answer
        except Error as err:
            if not (isinstance(err, NotStarted) or err.type == "OutcomeUnknown"):
                raise
            if state is None:
                raise _unreadable(target, err) from None
        hold = min(2 * hold, _MAX_HOLD)
        if time.monotonic() >= deadline:
            reason = state.get("reason")
            raise Timeout(f"{target} has not ended within the timeout" + (f"; its last attempt failed: {reason}" if reason else ""))
        yield 0.1  # A node that drains answers at once.


def _unreadable(target: str, err: Error) -> Error:
    """Return the error of a wait that no node has served. NotStarted would invite the caller to submit again."""
    return Error("Unavailable", f"cannot read the outcome of {target}, which may be running or finished; wait again ({err.message})", platform=True)


def _failure(call: Fields) -> Error:
    if call.get("error"):
        return function_error(call["error"], final=call.get("final", False))
    if call.get("http_status", 0) >= 300:
        return status_error(call["http_status"], call.get("reason", "").encode())
    return Error(call.get("error_type") or "Failed", call.get("reason", ""), platform=True)


def _submission_of(payload: object, **options: Any) -> _Submission:
    body, content_type = encode(payload)
    return _Submission(body, content_type or "application/octet-stream", _call_options(None, **options))


def _batches(calls: Sequence[_Submission]) -> Iterator[list[_Submission]]:
    """Split calls into requests, in order. A large call is alone in its list."""
    batch: list[_Submission] = []
    size = 0
    for call in calls:
        # Keys count too, so that the request's JSON stays within its own limit.
        cost = MAX_BYTES if len(call.body) > MAX_BODY else len(call.body) + sum(len(value) for _, value in call.options) + 1
        if batch and (len(batch) == MAX_CALLS or size + cost > MAX_BYTES):
            yield batch
            batch, size = [], 0
        batch.append(call)
        size += cost
    if batch:
        yield batch
