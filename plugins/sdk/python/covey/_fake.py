"""covey.testing.Cluster."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import inspect
import io
import json
import threading
import traceback
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any

from . import _bridge, _host
from ._checks import _MAX_BODY, _limit, _require, check_options
from ._context import Context, _current
from ._errors import Error, NotFound
from ._host import Reply, decode_payload, encode, receipt
from ._options_gen import OPTIONS, PRIORITIES, STATES
from ._packed import check_attributes
from ._stores import Platform

Handler = Callable[[Any, Any], Any]

_OPTIONS = {*OPTIONS, "covey-timeout", "covey-retry-id", "covey-trace"}
_UNFINISHED = ("waiting", "running")


@dataclass
class Call:
    """A call or an event that a Cluster has accepted."""

    id: str
    target: str
    """The function's name, or a source such as "queue/orders"."""
    payload: Any
    """As a handler gets it: a JSON value, text or bytes."""
    group: str | None = None
    priority: str = "normal"
    key: str | None = None
    dedup: str | None = None
    replace: bool = False
    unique: str | None = None
    after: str | None = None
    delay: float = 0
    attributes: dict[str, str] = field(default_factory=dict)
    status: str = "waiting"
    attempts: int = 0
    progress: Any = None
    error: Error | None = None
    replaced_by: str = ""
    cancelling: bool = False
    accepted: datetime = field(default_factory=lambda: datetime.now(timezone.utc), repr=False)
    _input: Reply = field(default=Reply(), repr=False)
    _output: Reply = field(default=Reply(), repr=False)
    _waits: int = field(default=0, repr=False)  # how many waits its handler has in progress
    _is_deleted: bool = field(default=False, repr=False)  # Its result is gone, but its group still counts it.
    _followed: str = field(default="", repr=False)  # the attribute covey-after, once the call no longer waits for that group

    def _cancel(self) -> None:
        if self.status == "running":
            self.cancelling = True
        else:
            self.status = "cancelled"

    def _held_for(self) -> str | None:
        """Return the group for which the call still waits, if any."""
        return self.after if self.status == "waiting" and not self._followed else None

    def _is_known(self) -> bool:
        return not self._is_deleted or self.status == "failed"  # A dead letter stays.


class Cluster:
    """A cluster in memory. Within its `with`, it serves the module's functions and every Client, in all threads::

        with covey.testing.Cluster({"resize": tasks.resize}, ["bucket/photos"]) as cluster:
            upload(photo)
            assert cluster.calls[0].group == "acme"
            cluster.run()

    functions maps names to handlers, or lists names whose calls the test will not run. sources lists queues, tables and
    the like. It refuses other names, and whatever exceeds a cluster's default limits. A submitted call runs once, when
    the test calls run or waits for it. Delays take no time. A call with after runs its group first. Schedules are stored, and never run.

    It also knows every task that the program has declared. With eager, each call of a task runs before its submission
    returns, and no dedup drops it. The submission raises the task's exception, so that a test sees it.
    """

    _runs_tasks = True

    def __init__(self, functions: Mapping[str, Handler | None] | Iterable[str] = (), sources: Iterable[str] = (), *, eager: bool = False) -> None:
        self._is_eager = eager
        self.calls: list[Call] = []
        """The submitted calls, in order."""
        self.invoked: list[Call] = []
        """The synchronous calls."""
        self.sent: list[Call] = []
        """The events and messages."""
        self._stores: Any = Platform()
        self.items: dict[str, bytes] = self._stores.items
        """The content of tables and buckets, by "table/NAME/KEY" or "bucket/NAME/KEY"."""
        self._handlers = dict(functions) if isinstance(functions, Mapping) else dict.fromkeys(functions)
        self._sources = set(sources)
        self._by_id: dict[str, Call] = {}
        self._by_dedup: dict[tuple[str, str], Call] = {}
        self._by_unique: dict[tuple[str, str], Call] = {}
        self._held: list[Call] = []  # the calls that may still wait for a group
        self._schedules: dict[str, dict[str, Any]] = {}  # by function and key
        self._lock = threading.RLock()  # never held while a handler runs
        self._ended = threading.Condition(self._lock)

    def __enter__(self) -> Cluster:
        self._outer, _host._fake = _host._fake, self
        return self

    def __exit__(self, *_: object) -> None:
        _host._fake = self._outer

    def run(self, limit: int = 10_000) -> int:
        """Run up to limit waiting calls, including those that they submit, and return how many. A failure is in its call's error."""
        return self._run_all(lambda call: True, limit)

    def call(self, op: str, target: str, body: bytes, content_type: str, context: Any, options: Sequence[tuple[str, str]] = ()) -> Reply:
        """Serve one operation of the SDK."""
        request = Reply(body, content_type, dict(options))
        with self._lock:
            self._release()
        if op == "invoke":
            return self._invoke(target, request)
        if op in ("status", "group") and "covey-wait" in request.attributes:
            return Reply(json.dumps(self._wait(op, target, request, context)).encode())
        if op == "submit" and context is None:
            check_attributes({name: value for name, value in options if name not in _OPTIONS})
        if op in ("submit", "submit-all"):
            return self._submit(op, target, request, context)
        with self._lock:
            if op == "send":
                return receipt(*self._accept(op, target, request, context))
            if op == "progress":
                return self._progress(context, request)
            if op == "result":
                return self._find(target)._output
            if op in ("get", "put", "delete", "list", "upload", "abort"):
                return self._item(op, target, request)
            return Reply(json.dumps(getattr(self, "_" + op.replace("-", "_"))(target, request)).encode())

    async def acall(self, op: str, target: str, body: bytes, content_type: str, context: Any, options: Sequence[tuple[str, str]] = ()) -> Reply:
        def work() -> Reply:
            return self.call(op, target, body, content_type, context, options)

        return await (_bridge.from_async(work) if self._is_eager else asyncio.to_thread(work))

    def _submit(self, op: str, target: str, request: Reply, context: Any) -> Reply:
        with self._lock:
            first = len(self.calls)
            if op == "submit":
                reply = receipt(*self._accept(op, target, request, context))
            else:
                reply = Reply(json.dumps(self._submit_all(target, request, context)).encode())
            due = self.calls[first:] if self._runs_at_once(target) else []
            for call in due:
                call.status = "running"
        for call in due:
            self._execute(call, self._handler_of(call))
        for call in due:
            if call.error is not None:
                raise call.error.__cause__ or call.error
        return reply

    def _runs_at_once(self, target: str) -> bool:
        return self._is_eager and _is_task(self._handlers.get(target, _host.tasks.get(target)))

    def _new(self, target: str, request: Reply) -> Call:
        given = request.attributes
        return Call(
            id=f"call-{len(self._by_id) + len(self.sent) + len(self.invoked) + 1}",
            target=target,
            payload=decode_payload(request, request.content_type),
            group=given.get("covey-group") or None,
            priority=given.get("covey-priority") or "normal",
            key=given.get("covey-key") or None,
            dedup=given.get("covey-dedup") or None,
            replace="covey-replace" in given,
            unique=given.get("covey-unique") or None,
            after=given.get("covey-after") or None,
            delay=int(given.get("covey-delay", 0)) / 1000,
            attributes={name: value for name, value in given.items() if name not in _OPTIONS},
            _input=request,
        )

    def _need(self, op: str, target: str) -> None:
        name = target.partition(":")[0]
        known = name in self._handlers or name in _host.tasks if op in ("invoke", "submit") else target in self._sources
        _require(op not in ("invoke", "submit") or "/" not in target, "a name cannot contain a slash; for another app, write NAME@APP")
        if not known:
            raise NotFound(f"the test's cluster has no {target}")

    def _invoke(self, target: str, request: Reply) -> Reply:
        with self._lock:
            self._need("invoke", target)
            _limit("the payload", len(request), _MAX_BODY)
            call = self._new(target, request)
            self.invoked.append(call)
        self._execute(call, self._handler_of(call))
        if call.error is not None:
            raise call.error
        return call._output

    def _accept(self, op: str, target: str, request: Reply, context: Any) -> tuple[str, bool]:
        """Store a call or an event. Return its id, and whether it was a duplicate."""
        self._need(op, target)
        call = self._new(target, request)
        may_inherit = (op == "submit" or target.startswith("queue/")) and "@" not in target
        if context and may_inherit and "covey-no-group" not in request.attributes:
            call.group = call.group or context.group or None
        check_options(target, request.attributes)
        if op == "send":
            _limit("the payload", len(request), _MAX_BODY)
            is_plain = not (call.group or call.replace or call.delay) and call.priority == "normal"
            _require(is_plain or target.startswith("queue/"), "only a queue takes a delay, a group, a priority or replace")
        if original := self._claim_keys(call):
            return original.id, True
        if op == "send":
            self.sent.append(call)
        else:
            self.calls.append(call)
            self._by_id[call.id] = call
        if call.after:
            self._held.append(call)
        return call.id, False

    def _claim_keys(self, call: Call) -> Call | None:
        """Give a call its dedup and its unique, or return the earlier call of which it is a duplicate."""
        name = call.target.partition(":")[0]
        dedup = None if self._runs_at_once(call.target) else call.dedup
        earlier, holder = self._by_dedup.get((name, dedup or "")), self._by_unique.get((name, call.unique or ""))
        is_taken = earlier and earlier.status != "cancelled" and not earlier.cancelling
        if is_taken and not call.replace:
            return earlier
        if holder and holder.status in _UNFINISHED and not holder.cancelling:
            return holder
        if earlier and earlier.status == "waiting":
            earlier.status, earlier.replaced_by = "cancelled", call.id
        if dedup:
            self._by_dedup[name, dedup] = call
        if call.unique:
            self._by_unique[name, call.unique] = call
        return None

    def _release(self) -> None:
        """Give the calls that wait for a finished group its counts. This runs before anything can add to the group again."""
        self._held = [call for call in self._held if call._held_for()]
        for group in {call.after for call in self._held}:
            if not any(call.group == group and call.status in _UNFINISHED and call._held_for() != group for call in self.calls):
                self._follow([call for call in self._held if call.after == group])

    def _follow(self, calls: list[Call]) -> None:
        """End the wait of calls with the same after."""
        text = "{succeeded} {failed} {cancelled} {group}".format_map(self._group(calls[0].after or "", None))
        for call in calls:
            call._followed = text

    def _schedule(self, target: str, request: Reply) -> None:
        self._need("submit", target)
        spec = request.json()
        self._schedules_of(target)[spec["key"]] = spec

    def _unschedule(self, target: str, request: Reply) -> None:
        if self._schedules_of(target).pop(request.attributes["covey-key"], None) is None:
            raise NotFound(f"{target} has no such schedule")

    def _list_schedules(self, target: str, _: object) -> Any:
        return {"items": [spec for _, spec in sorted(self._schedules_of(target).items())]}

    def _schedules_of(self, target: str) -> dict[str, Any]:
        return self._schedules.setdefault(target.partition(":")[0], {})

    def _submit_all(self, target: str, request: Reply, context: Any) -> Any:
        self._need("submit", target)
        names = {field: name for name, (field, _, _) in OPTIONS.items()}
        ids, refused, duplicates = [], [], []
        payloads = io.BytesIO(request)
        together = json.loads(payloads.readline())
        for fields in together["calls"]:
            body = payloads.read(fields.pop("size"))
            content_type = fields.pop("content_type")
            options = {**request.attributes, **together["attributes"], **{names[name]: value for name, value in fields.items()}}
            try:
                id_, is_duplicate = self._accept("submit", target, Reply(body, content_type, options), context)
            except Error as err:
                id_, is_duplicate = "", False
                refused.append({"reason": err.message})
            ids.append(id_)
            if is_duplicate:
                duplicates.append({"original": id_})
        return {"ids": ids, "refused": refused, "duplicates": duplicates}

    def _item(self, op: str, target: str, request: Reply) -> Reply:
        kind, name, key = target.split("/", 2)
        _require(op != "get" or f"{kind}/{name}" in self._sources, f"the test's cluster has no {kind}/{name}")
        self._need(op, f"{kind}/{name}")
        _require(op == "list" or 0 < len(key.encode()) <= 1024 and "\0" not in key, "a key must have 1 to 1024 bytes, and no NUL")
        if kind == "table":
            _limit("the value", len(request), 64 << 10)
        return self._stores(op, target, request)

    def _progress(self, context: Any, request: Reply) -> Reply:
        if context is None:
            raise RuntimeError("only a handler can report progress")
        _limit("the progress", len(request), 4 << 10)
        if context.request_id in self._by_id:
            self._by_id[context.request_id].progress = request.json()
        return Reply()

    def _find(self, id_: str) -> Call:
        if id_ not in self._by_id or not self._by_id[id_]._is_known():
            raise NotFound(f"there is no call {id_}")
        return self._by_id[id_]

    def _status(self, id_: str, _: object = None) -> Any:
        call = self._find(id_)
        status = {name: getattr(call, name) for name in ("id", "status", "attempts", "priority", "progress", "replaced_by", "cancelling")}
        status.update(function=call.target.partition(":")[0], group=call.group or "", accepted=call.accepted.isoformat())
        if call.status == "waiting" and call.delay:
            status["wait_reason"] = "delayed"
        if call._held_for():
            status.update(wait_reason="delayed", after=call.after)
        if call.error is not None:
            status["error"] = {"errorType": call.error.type, "errorMessage": call.error.message, "stackTrace": call.error.stack.splitlines()}
            status.update(error_type=call.error.type, final=call.error.final)
        return status

    def _cancel(self, id_: str, _: object = None) -> None:
        call = self._find(id_)
        if call.status not in _UNFINISHED:
            raise NotFound(f"call {id_} has ended")
        call._cancel()

    def _group(self, name: str, _: object, counts: Callable[[Call], bool] = lambda _: True) -> Any:
        check_options("", {"covey-group": name})
        states = [call.status for call in self.calls if call.group == name and counts(call)]
        return {"group": name, "total": len(states), **{state: states.count(state) for state in STATES}}

    def _selected(self, request: Reply, *states: str) -> list[Call]:
        selector = request.json()
        _require(selector.get("status", "waiting") in STATES, f"a status is one of {', '.join(STATES)}")
        qualifier = ""
        if "function" in selector:
            self._need("submit", selector["function"])
            selector["function"], _, qualifier = selector["function"].partition(":")
        since, until = (datetime.fromisoformat(selector.pop(name)) if name in selector else None for name in ("since", "until"))
        timely = [call for call in self.calls if (since or call.accepted) <= call.accepted and (until is None or call.accepted < until)]
        known = [call for call in timely if call.status in states and call._is_known()]
        named = [call for call in known if qualifier in ("", call.target.partition(":")[2] or "live")]
        return [call for call in named if all(self._status(call.id).get(k) == v for k, v in selector.items())]

    def _list_calls(self, _: str, request: Reply) -> Any:
        return {"items": [self._status(call.id) for call in self._selected(request, *STATES)]}

    def _cancel_calls(self, _: str, request: Reply) -> Any:
        _require(request.json(), "the selector must not be empty")
        calls = self._selected(request, *_UNFINISHED)
        for call in calls:
            call._cancel()
        return {"affected": len(calls)}

    def _redrive_calls(self, _: str, request: Reply) -> Any:
        calls = self._selected(request, "failed")
        for call in calls:
            call.status, call.error, call.attempts, call._is_deleted = "waiting", None, 0, False
        return {"affected": len(calls)}

    def _delete_calls(self, _: str, request: Reply) -> Any:
        _require(request.json(), "the selector must not be empty")
        calls = [call for call in self._selected(request, "succeeded", "failed", "cancelled") if not call._is_deleted]
        for call in calls:
            call._is_deleted = True
        return {"affected": len(calls)}

    def _wait(self, op: str, target: str, request: Reply, context: Any) -> Any:
        """Serve a wait for a call or a group. Handlers that wait for their own group wait neither for each other nor for the calls that follow it."""
        own = self._by_id.get(context.request_id) if context else None

        def wanted(call: Call) -> bool:
            if op == "status":
                return call.id == target
            waits_too = own and (call._waits or call._held_for() == own.group == target)
            return call.group == target and not waits_too

        waiter = own or Call("", "", None)
        waiter._waits += 1
        try:
            self._finish(wanted, request)
            with self._lock:
                return self._status(target) if op == "status" else self._group(target, None, wanted)
        finally:
            waiter._waits -= 1

    def _finish(self, wanted: Callable[[Call], bool], request: Reply) -> None:
        """Run the wanted calls and those that they wait for. Then wait for those that another thread runs."""
        self._run_all(wanted, 10_000)
        with self._lock:
            seconds = int(request.attributes["covey-wait"]) / 1000
            self._ended.wait_for(lambda: not any(wanted(call) and call.status == "running" for call in self.calls), seconds)

    def _run_all(self, wanted: Callable[[Call], bool], limit: int) -> int:
        count = 0
        while count < limit:
            with self._lock:
                due = self._due(wanted)
            if not due:
                break
            for call in due[: limit - count]:
                with self._lock:
                    if call.status != "waiting":
                        continue
                    handler = self._handler_of(call)
                    call.status = "running"
                self._execute(call, handler)
                count += 1
        return count

    def _due(self, wanted: Callable[[Call], bool]) -> list[Call]:
        """Return the needed calls that neither a group nor an earlier call of their key holds up, by delay and then by priority."""
        self._release()
        unfinished = [call for call in self.calls if call.status in _UNFINISHED]
        needed = _needed(unfinished, wanted)
        heads: dict[object, Call] = {}
        for call in unfinished:
            heads.setdefault(_lane(call), call)
        due = [call for call in heads.values() if call.status == "waiting" and call.id in needed and not call._held_for()]
        return sorted(due, key=lambda call: (call.delay, PRIORITIES.index(call.priority)))

    def _handler_of(self, call: Call) -> Handler:
        name = call.target.partition(":")[0]
        handler = self._handlers.get(name, _host.tasks.get(name))
        if handler is None:
            raise RuntimeError(f"the test runs a call of {call.target}, but has given the Cluster no handler for it")
        return handler

    def _execute(self, call: Call, handler: Handler) -> None:
        call.attempts += 1
        if call.after and not call._followed:  # An eager call does not wait, so it gets the counts so far.
            self._follow([call])
        try:
            if _is_task(handler) and not _bridge.has_loop():  # This thread has the test's database transaction.
                call._output = contextvars.Context().run(_answer, call, handler)
            else:
                # In a thread of its own, an async handler can have a loop even if the test has one.
                with concurrent.futures.ThreadPoolExecutor(1) as pool:
                    call._output = pool.submit(contextvars.Context().run, _answer, call, handler).result()
        except Exception as err:
            call.error = _as_reported(err)
        with self._lock:
            call.status = "cancelled" if call.cancelling else "succeeded" if call.error is None else "failed"
            call.cancelling = False
            self._ended.notify_all()


def _lane(call: Call) -> object:
    """Calls with the same lane run in order."""
    return (call.target, call.key) if call.key else call.id


def _needed(calls: list[Call], wanted: Callable[[Call], bool]) -> set[str]:
    """Return the ids of the wanted calls, and of all that must end first because of a key or an after."""
    needed: set[str] = set()
    found = {call.id for call in calls if wanted(call)}
    while found != needed:
        needed = found
        last = {_lane(call): n for n, call in enumerate(calls) if call.id in needed}
        groups = {call._held_for() for call in calls if call.id in needed} - {None}
        found = {call.id for n, call in enumerate(calls) if n <= last.get(_lane(call), -1) or call.group in groups}
    return needed


def _is_task(handler: object) -> bool:
    return _host._is(handler, f"{__package__}._tasks", "Task")


def _answer(call: Call, handler: Any) -> Reply:
    given = call._input
    asserted = {"covey-group": call.group, "covey-after": call._followed}
    attributes = {**call.attributes, **{name: value for name, value in asserted.items() if value}}
    context = Context(call.id, function=call.target, content_type=given.content_type, attributes=attributes, payload=bytes(given))
    context.trace = given.attributes.get("covey-trace", "")
    _current.set(context)
    raw = getattr(handler, "__covey_raw__", False)
    if _is_task(handler):
        context.task = handler.name
        output = handler._run(context)
    elif raw:
        output = handler(io.BytesIO(given) if raw == "file" else bytes(given), context)
    else:
        output = handler(decode_payload(given, given.content_type), context)
    if inspect.iscoroutine(output):
        output = _bridge.from_blocking(output)
    try:
        body, content_type = encode(output.read() if hasattr(output, "read") else output)
    except Exception as err:
        raise Error("BadResult", f"the handler's result cannot be encoded: {err}", final=True) from None
    if context._reply_status >= 300:
        raise Error(f"HTTP{context._reply_status}", body.decode(errors="replace"))
    return Reply(body, context._reply_content_type or content_type)


def _as_reported(err: Exception) -> Error:
    """Return what the caller of a handler sees of its exception."""
    if isinstance(err, Error):
        reported = Error(err.type, err.message, final=err.final, retry_after=err.retry_after)
    else:
        reported = Error(type(err).__name__, str(err), unhandled=True, stack="".join(traceback.format_exception(type(err), err, err.__traceback__)))
    reported.__cause__ = err
    return reported
