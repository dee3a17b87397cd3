"""Serves the SDK's operations outside a function, by turning each into a request to the HTTP API."""

from __future__ import annotations

import asyncio
import concurrent.futures
import json
import os
import re
from base64 import b64encode
from collections.abc import Sequence
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode

from . import _settings
from ._calls import call_ids, check_attributes, pack, status_error, submission
from ._errors import Error, Timeout
from ._host import Reply, receipt
from ._http import CONFIRM_ABOVE, background
from ._merge import merger
from ._options_gen import OPTIONS, PACKED_TYPE
from ._transport import QUICK, SLOW, Request, Transport, error_of, new_id, new_ids

Options = Sequence[tuple[str, str]]

_HEADERS = {name: header for name, (_, header, _) in OPTIONS.items() if header}
# What a header carries unchanged.
_HEADER_VALUE = re.compile(r"(?! )[^\x00-\x1f\x7f\ud800-\udfff]*(?<! )")


class Remote:
    """An app of a cluster. It reads its settings when it is first used, so that a module can create it and a test can fake it."""

    def __init__(self, address: Any = None, token: str | None = None, app: str | None = None, ca: Any = None, context: str | None = None) -> None:
        self._given = address, token, ca, context
        self._app = app
        self._settings: _settings.Settings | None = None

    def call(self, op: str, target: str, body: bytes, content_type: str, context: object, options: Options = ()) -> Reply:
        running = self._start(op, target, body, content_type, options)
        try:
            return running.result()
        finally:
            running.cancel()  # as after Ctrl-C

    async def acall(self, op: str, target: str, body: bytes, content_type: str, context: object, options: Options = ()) -> Reply:
        return await asyncio.wrap_future(self._start(op, target, body, content_type, options))

    def _start(self, op: str, target: str, body: bytes, content_type: str, options: Options) -> concurrent.futures.Future[Reply]:
        if op == "progress":
            raise RuntimeError("only a handler can report progress; in a test, see covey.testing")
        if self._settings is None:
            self._settings = _settings.find(*self._given)
        app = self._app or os.environ.get("COVEY_APP") or "default"
        operation = _Operation(self._settings, app, op, target, bytes(body), content_type, dict(options))
        if op != "submit":
            return background().run(operation.run())
        check_attributes(operation.attributes)
        return merger().submit((self._settings, operation.app, target), operation)


_default = Remote()


def from_environment() -> Remote:
    """Return the cluster of the module's functions."""
    return _default


class _Operation:
    def __init__(self, settings: _settings.Settings, app: str, op: str, target: str, body: bytes, content_type: str, options: dict[str, str]) -> None:
        self.settings, self.op, self.target, self.body, self.content_type, self.options = settings, op, target, body, content_type, options
        self.app = options.pop("covey-app", app)
        self.timeout = options.pop("covey-timeout", None)
        options.pop("covey-no-group", None)  # Only a function's calls inherit a group.
        self.attributes = {name: value for name, value in options.items() if name not in OPTIONS}

    async def run(self) -> Reply:
        serve = getattr(self, "_" + self.op.replace("-", "_"), self._item)
        try:
            return await asyncio.wait_for(serve(), None if self.timeout is None else int(self.timeout) / 1000)
        except asyncio.TimeoutError:
            raise Timeout(f"no answer to {self.op} {self.target} within the timeout") from None

    async def _perform(self, request: Request) -> Any:
        http = background()
        if self.settings not in http.shared:
            http.shared[self.settings] = Transport(self.settings, http)
        if len(request.body) > CONFIRM_ABOVE:
            request.seconds = SLOW
        return await http.shared[self.settings].perform(request)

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

    async def submit_alone(self) -> Reply:
        headers = {header: self.options[name] for name, header in _HEADERS.items() if name in self.options}
        if all(map(_HEADER_VALUE.fullmatch, headers.values())):
            if self.attributes:
                headers["X-Covey-More-Attributes"] = urlencode(self.attributes)
            request = self._call_request({**headers, "X-Covey-Async": "true"}, "safe", QUICK, "quick")
            accepted = json.loads((await self._perform(request)).body)
            # With the request's own id, the earlier call is only its first attempt.
            return receipt(accepted["id"], accepted.get("duplicate") and accepted["id"] != request.id)
        # The request for many calls is JSON, which holds any key.
        (outcome,) = await self.submit_together([self])
        if isinstance(outcome, Error):
            raise outcome
        return outcome

    async def submit_together(self, operations: Sequence[Any]) -> list[Reply | Error]:
        """Store the calls of operations with this one's target, and return the receipt or the error of each."""
        calls = [submission(one.body, one.content_type, one.options) for one in operations]
        for call, one in zip(calls, operations):
            if one.attributes:
                call["attributes"] = one.attributes
        answer = await self._store({"calls": calls}, [one.body for one in operations])
        errors = (error_of({"code": call["code"], "detail": call["reason"], "resend": "no"}) for call in answer.get("refused", ()))
        return [receipt(id_, id_.duplicate) if id_ else next(errors) for id_ in call_ids(answer)]

    async def _submit_all(self) -> Reply:
        head, _, payloads = self.body.partition(b"\n")
        return Reply(json.dumps(await self._store(json.loads(head), [payloads])).encode())

    async def _store(self, request: dict[str, Any], payloads: list[bytes]) -> Any:
        """Give a request's calls their ids, and add those to the answer, with "" for a refused call."""
        name, qualifier = self._function()
        ids = new_ids(len(request["calls"]))
        for call, id_ in zip(request["calls"], ids):
            call["id"] = id_
        headers = {"Content-Type": PACKED_TYPE}
        body = pack({**request, "key": new_id(), "qualifier": qualifier}, payloads)
        answer = json.loads((await self._perform(Request("POST", self._path("functions", name, "submissions"), body, headers, "publishes"))).body)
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
        path = self._path(collection, self.target, wait=wait and f"{wait}ms", response=wait and response)
        return Reply((await self._perform(Request("GET", path, seconds=QUICK + wait // 1000, lane="wait" if wait else "quick"))).body)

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


def _invalid(message: str) -> Error:
    return Error("InvalidRequest", message, platform=True)
