"""Serves the SDK's operations outside a function, by turning each into a request to the HTTP API."""

from __future__ import annotations

import copy
import json
import math
import os
import re
import threading
import time
from base64 import b64encode
from collections.abc import Sequence
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode

from . import _merge, _settings
from ._errors import Conflict, Error, NotFound, NotStarted, Timeout, status_error
from ._host import Reply, _app_of, receipt
from ._http import IO, LARGE, Blocking, Response, run
from ._options_gen import MAX_BODY, OPTIONS, PACKED_TYPE
from ._packed import call_ids, check_attributes, pack, submission
from ._transport import QUICK, SLOW, Request, Transport, error_of, new_id, new_ids

Options = Sequence[tuple[str, str]]

_HEADERS = {name: header for name, (_, header, _) in OPTIONS.items() if header}
# What a header carries unchanged.
_HEADER_VALUE = re.compile(r"(?! )[^\x00-\x1f\x7f\ud800-\udfff]*(?<! )")
# How many waits of a process the nodes hold at a time. Further ones poll.
_MAX_HELD = 256


class _Process:
    """What the clients of a process share. A fork makes its own, so it never uses its parent's connections, locks or calls."""

    def __init__(self) -> None:
        self.blocking = Blocking()
        self.loops: dict[Any, Any] = {}
        self.transports: dict[_settings.Settings, Transport] = {}
        self.held: set[_Operation] = set()
        self.busy: set[int] = set()  # the threads that are in a blocking call


# Some servers fork without Python's hooks, so the process ID tells a fork.
_processes: dict[int, _Process] = {}


def _process() -> _Process:
    return _processes.get(os.getpid()) or _processes.setdefault(os.getpid(), _Process())


class Remote:
    """An app of a cluster. It reads its settings when it is first used, so that a module can create it and a test can fake it."""

    def __init__(self, address: Any = None, token: str | None = None, app: str | None = None, ca: Any = None, context: str | None = None) -> None:
        self._given = address, token, ca, context
        self._app = app
        self._settings: _settings.Settings | None = None

    def call(self, op: str, target: str, body: bytes, content_type: str, context: object, options: Options = ()) -> Reply:
        process, thread = _process(), threading.get_ident()
        if thread in process.busy:  # A signal's handler must not wait for the call that it has interrupted, so it shares nothing.
            return run(self._serve(Blocking(), op, target, body, content_type, options))
        try:
            process.busy.add(thread)
            return run(self._serve(process.blocking, op, target, body, content_type, options))
        finally:
            process.busy.discard(thread)

    async def acall(self, op: str, target: str, body: bytes, content_type: str, context: object, options: Options = ()) -> Reply:
        from ._aio import on_this_loop

        process = _process()
        return await self._serve(await on_this_loop(process.loops, process.blocking), op, target, body, content_type, options)

    async def _serve(self, io: IO, op: str, target: str, body: bytes, content_type: str, options: Options) -> Reply:
        if op == "progress":
            raise RuntimeError("only a handler can report progress; in a test, see covey.testing")
        if self._settings is None:
            self._settings = _settings.find(*self._given)
        operation = _Operation(io, self._settings, _app_of(self), op, target, bytes(body), content_type, dict(options))
        if op != "submit":
            return await operation.run()
        check_attributes(operation.attributes)
        if not re.fullmatch(r"[0-9A-Z]{26}|tx-[0-9a-f]{32}", operation.options.get("covey-retry-id", "0" * 26)):
            raise _invalid("retry_id must be that of an earlier submission's error; for a key of your own, use dedup")
        return await _merge.submit(io, (self._settings, operation.app, target), operation)


_default = Remote()


def from_environment() -> Remote:
    """Return the cluster of the module's functions."""
    return _default


class _Operation:
    def __init__(
        self, io: IO, settings: _settings.Settings, app: str, op: str, target: str, body: bytes, content_type: str, options: dict[str, str]
    ) -> None:
        self.io, self.progress, self.lost = io, time.monotonic(), ""
        self.settings, self.op, self.target, self.body, self.content_type, self.options = settings, op, target, body, content_type, options
        self.app = options.pop("covey-app", app)
        self.deadline = self.progress + float(options.pop("covey-timeout", "inf")) / 1000
        self.trace = options.pop("covey-trace", "")
        options.pop("covey-no-group", None)  # Only a function's calls inherit a group.
        self.attributes = {name: value for name, value in options.items() if name not in OPTIONS and name != "covey-retry-id"}

    async def run(self) -> Reply:
        serve = getattr(self, "_" + self.op.replace("-", "_"), self._item)
        try:
            return await serve()
        except Error as err:
            if time.monotonic() >= self.deadline and (isinstance(err, NotStarted) or err.platform and err.type == "OutcomeUnknown"):
                raise Timeout(f"no answer to {self.op} {self.target} within the timeout") from None
            raise

    async def _perform(self, request: Request) -> Response:
        transports = _process().transports
        transport = transports.get(self.settings) or transports.setdefault(self.settings, Transport(self.settings))
        if len(request.body) > LARGE:
            request.seconds = SLOW
        if self.trace:
            request.headers = {**request.headers, "traceparent": self.trace}
        request.deadline, request.lost = self.deadline, self.lost
        if self.op in ("submit", "submit-all", "send") and self.deadline == math.inf:
            request.progress = self.progress
        return await transport.perform(self.io, request)

    async def _json(self, path: str, value: object, repeat: str = "safe", seconds: int = QUICK) -> Any:
        response = await self._perform(Request("POST", path, json.dumps(value).encode(), {"Content-Type": "application/json"}, repeat, seconds))
        return json.loads(response.body)

    def _path(self, *segments: str, **query: object) -> str:
        for segment in self.app, *segments:
            if segment in ("", ".", ".."):
                raise _invalid(f"{self.op} cannot take the name {segment!r}")
        text = urlencode({name: value for name, value in query.items() if value})
        return "/v1/apps/" + "/".join(quote(str(segment), safe="") for segment in (self.app, *segments)) + ("?" + text if text else "")

    def _name(self, name: str) -> str:
        """Return the NAME of NAME[@APP], and switch to that app."""
        if "/" in name:
            raise _invalid("a name cannot contain a slash; for another app, write NAME@APP")
        name, _, app = name.partition("@")
        self.app = app or self.app
        return name

    def _function(self) -> tuple[str, str]:
        name, _, qualifier = self.target.partition(":")
        return self._name(name), qualifier

    def _call_request(self, headers: dict[str, str], repeat: str, seconds: int, lane: str) -> Request:
        name, qualifier = self._function()
        if self.content_type:
            headers["Content-Type"] = self.content_type
        return Request("POST", self._path("functions", name, "invocations", qualifier=qualifier), self.body, headers, repeat, seconds, lane)

    async def _invoke(self) -> Reply:
        response = await self._perform(self._call_request({}, "ask", SLOW, "invoke"))
        if response.status >= 300:
            raise status_error(response.status, response.body)
        return Reply(response.body, response.headers.get("content-type", ""))

    async def submit(self, operations: Sequence[_Operation], ids: list[str], is_repeat: bool) -> list[Reply | Error]:
        """Store the calls of operations with this one's target under some ids, and return the receipt or the error of each."""
        retry_id = self.options.get("covey-retry-id")
        if retry_id or is_repeat:
            self.lost = "an earlier attempt got no answer"
        try:
            if retry_id:
                ids = [retry_id]
                return [await self._submit_again(retry_id)]
            return [await self._submit_alone(ids[0])] if len(operations) == 1 else await self._submit_together(operations, ids)
        except Error as err:
            return [_failure_of(err, id_) for id_ in ids]

    async def _submit_again(self, id_: str) -> Reply | Error:
        """Repeat a call, which may have gone alone or in a merged request. See plugins/DESIGN.md."""
        if len(self.body) <= MAX_BODY and "covey-dedup" not in self.options:
            self.options["covey-dedup"] = "id:" + id_  # A node gives this key to a call that goes alone.
            try:
                (outcome,) = await self._submit_together([self], [id_], repeat="safe")
            except Conflict:  # The merged request is stored.
                return receipt(id_)
            if isinstance(outcome, Error) or outcome.attributes["covey-id"] == id_:
                return outcome
            # The repeat of another call has used the request's key, so the merged request will never be stored.
        return await self._submit_alone(id_)

    async def _submit_alone(self, id_: str) -> Reply | Error:
        headers = {header: self.options[name] for name, header in _HEADERS.items() if name in self.options}
        if not all(map(_HEADER_VALUE.fullmatch, headers.values())):  # The request for many calls is JSON, which holds any key.
            if "covey-dedup" not in self.options:
                self.options["covey-dedup"] = "id:" + id_
            return (await self._submit_together([self], [id_], key=id_))[0]
        if self.attributes:
            headers["X-Covey-More-Attributes"] = urlencode(self.attributes)
        request = self._call_request({**headers, "X-Covey-Async": "true"}, "safe", QUICK, "quick")
        request.id = id_
        accepted = json.loads((await self._perform(request)).body)
        # With the request's own id, the earlier call is only its first attempt.
        return receipt(accepted["id"], accepted.get("duplicate") and accepted["id"] != id_)

    async def _submit_together(
        self, operations: Sequence[_Operation], ids: list[str], key: str = "", repeat: str = "publishes"
    ) -> list[Reply | Error]:
        calls = [submission(one.body, one.content_type, one.options) for one in operations]
        for call, one in zip(calls, operations):
            if one.attributes:
                call["attributes"] = one.attributes
        answer = await self._store({"calls": calls, "key": key or ids[0][:-2]}, [one.body for one in operations], ids, repeat)
        errors = (error_of({"code": call["code"], "detail": call["reason"], "resend": "no"}) for call in answer.get("refused", ()))
        return [receipt(id_, id_.duplicate) if id_ else next(errors) for id_ in call_ids(answer)]

    async def _submit_all(self) -> Reply:
        head, _, payloads = self.body.partition(b"\n")
        request = {**json.loads(head), "key": new_id()}
        ids = [call.get("id", id_) for call, id_ in zip(request["calls"], new_ids(len(request["calls"])))]
        return Reply(json.dumps(await self._store(request, [payloads], ids, "publishes")).encode())

    async def _store(self, request: dict[str, Any], payloads: list[bytes], ids: list[str], repeat: str) -> Any:
        """Give a request's calls their ids, and add those to the answer, with "" for a refused call."""
        name, qualifier = self._function()
        for call, id_ in zip(request["calls"], ids):
            call["id"] = id_
        headers = {"Content-Type": PACKED_TYPE}
        body = pack({**request, "qualifier": qualifier}, payloads)
        answer = json.loads((await self._perform(Request("POST", self._path("functions", name, "submissions"), body, headers, repeat))).body)
        changed = {call["id"]: call.get("original", "") for call in answer.get("refused", []) + answer.get("duplicates", [])}
        return {**answer, "ids": [changed.get(id_, id_) for id_ in ids]}

    async def _send(self) -> Reply:
        kind, _, name = self.target.partition("/")
        event = submission(self.body, self.content_type, self.options)
        del event["size"]
        event.update(bytes=b64encode(self.body).decode(), key=event.pop("order_key", ""), attributes=self.attributes)
        answer = await self._json(self._path("sources", kind, self._name(name), "events", "batch"), {"events": [event]}, "publishes")
        return receipt(answer["items"][0]["id"])

    async def _watch(self, collection: str, response: str = "") -> Reply:
        wait = int(self.options.get("covey-wait", 0))
        held = _process().held
        if wait and len(held) >= _MAX_HELD:
            if wait > 1000:  # The first request of a wait is shorter, so a call that has ended is seen at once.
                await self.io.sleep(wait / 1000)
            wait = 1
        path = self._path(collection, self.target, wait=wait and f"{wait}ms", response=wait and response)
        try:
            if wait > 1:
                held.add(self)
            return Reply((await self._perform(Request("GET", path, seconds=QUICK + wait // 1000, lane="wait" if wait > 1 else "quick"))).body)
        finally:
            held.discard(self)

    async def _status(self) -> Reply:
        return await self._watch("invocations", response="true")

    async def _group(self) -> Reply:
        return await self._watch("groups")

    async def _result(self) -> Reply:
        response = await self._perform(Request("GET", self._path("invocations", self.target, "result"), seconds=SLOW))
        return Reply(response.body, response.headers.get("content-type", ""))

    async def _cancel(self) -> Reply:
        await self._perform(Request("DELETE", self._path("invocations", self.target), repeat="safe"))
        return Reply()

    def _schedules_path(self, **query: object) -> str:
        return self._path("functions", self._function()[0], "schedules", **query)

    async def _schedule(self) -> Reply:
        body = json.dumps({**json.loads(self.body), "qualifier": self._function()[1]}).encode()
        return Reply((await self._perform(Request("PUT", self._schedules_path(), body, {"Content-Type": "application/json"}, "safe"))).body)

    async def _unschedule(self) -> Reply:
        request = Request("DELETE", self._schedules_path(key=self.options["covey-key"]), repeat="safe")
        try:
            await self._perform(request)
        except NotFound:
            if not request.lost:  # Otherwise the attempt whose answer was lost may have deleted it.
                raise
        return Reply()

    async def _list_schedules(self) -> Reply:
        return Reply((await self._perform(Request("GET", self._schedules_path(marker=self.options.get("covey-after"))))).body)

    def _selector(self) -> Any:
        """Return the selector in the body, and switch to the app that its function names."""
        selector = json.loads(self.body)
        self.app = selector.get("function", "").partition(":")[0].partition("@")[2] or self.app
        return selector

    async def _list_calls(self) -> Reply:
        selector = self._selector()
        return Reply((await self._perform(Request("GET", self._path("invocations", marker=self.options.get("covey-after"), **selector)))).body)

    async def _change_calls(self) -> Reply:
        selector, action = self._selector(), self.op.removesuffix("-calls")
        repeat = "never" if action == "redrive" else "safe"  # A repeat would also redrive the calls that have failed again meanwhile.
        return Reply(json.dumps(await self._json(self._path("invocations", action), selector, repeat, SLOW)).encode())

    _cancel_calls = _redrive_calls = _delete_calls = _change_calls

    async def _item(self) -> Reply:
        """Serve an operation on a table or a bucket. The node runs it just as it does for a function."""
        kind, name, key = self.target.split("/", 2)
        path = self._path("stores", kind, self._name(name), self.op, key=key, options=urlencode(self.options), type=self.content_type)
        if self.op in ("get", "list"):
            request = Request("GET", path, seconds=SLOW if kind == "bucket" else QUICK)
        else:
            # A repeat would not meet its own condition, or find the upload that it has completed.
            once = "covey-revision" in self.options or "covey-upload" in self.options
            request = Request("POST", path, self.body, repeat="never" if once and self.op != "upload" else "safe")
        response = await self._perform(request)
        attributes = dict(parse_qsl(response.headers.get("x-covey-reply", ""), keep_blank_values=True))
        return Reply(response.body, attributes.pop("covey-content-type", ""), attributes)


def _failure_of(err: Error, id_: str) -> Error:
    """Return one call's own copy of its request's error."""
    own = copy.copy(err)
    if err.type == "OutcomeUnknown":
        own.retry_id = id_
        own.message = f"the call may have been stored; to repeat it safely, submit it with retry_id={id_!r} ({err.message})"
    return own


def _invalid(message: str) -> Error:
    return Error("InvalidRequest", message, platform=True)
