"""The schedules that a program makes."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Callable, Generator, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from ._checks import _require, check_options
from ._errors import Error, NotFound
from ._host import BYTES_PAYLOAD, decode_payload, encode_payload
from ._options_gen import MAX_BODY, OPTIONS
from ._packed import check_attributes
from ._platform import _moment, _options, _sync_and_async

Fields = dict[str, Any]

_MAX_TEXT = 256  # wire.MaxScheduleText


@dataclass
class Schedule:
    """A stored schedule."""

    key: str
    cron: str
    zone: str = ""
    """Empty means UTC."""
    payload: Any = None
    """As a handler gets it: a JSON value, text or bytes."""
    arguments: dict[str, Any] | None = None
    """In a task's own list, the arguments by parameter name. It is None if they no longer fit the task."""
    next: datetime | None = None
    """The time of the next run. A fake has none."""
    last: datetime | None = None
    problem: str = ""
    """Why the last run has submitted no call."""
    group: str = ""
    priority: str = "normal"
    order_key: str = ""
    unique: str = ""
    attributes: dict[str, str] = field(default_factory=dict)


def spec_of(
    key: str, cron: str, payload: object, zone: object, attributes: Mapping[str, object] | None, options: Mapping[str, object]
) -> bytes:
    """Return the request that stores a schedule. Like wire.ScheduleSpec.Validate, it leaves the expression's syntax to the cluster."""
    body, content_type = encode_payload(payload)
    _require(len(body) <= MAX_BODY, f"the payload has {len(body)} bytes, and that of a schedule may have {MAX_BODY}")
    pairs, own = dict(_options(None, **options)), dict(_options(attributes))
    check_options("", pairs)
    check_attributes(own)
    spec: Fields = {OPTIONS[name][0]: value for name, value in pairs.items()}
    spec.update(key=checked_key(key), cron=_text("cron expression", cron), zone=_text("time zone", zone) if zone else "")
    spec.update(content_type=content_type or BYTES_PAYLOAD, body=b64encode(body).decode(), attributes=own)
    return json.dumps(spec).encode()


def checked_key(key: object) -> str:
    """Return a schedule's key as text, or raise InvalidRequest."""
    return _text("key", key)


def _text(what: str, value: object) -> str:
    text = "" if value is None else str(value)
    encoded = text.encode(errors="replace")
    fits = 0 < len(encoded) <= _MAX_TEXT and encoded.decode() == text
    _require(fits, f"a schedule's {what} must be 1 to {_MAX_TEXT} bytes of UTF-8, not {value!r:.80}")
    return text


class Schedules:
    """The schedules of one function or task, in a Client's cluster or in the module's. bind returns the arguments in a task's payload."""

    def __init__(self, remote: Any, name: str, bind: Callable[[bytes, str], Fields] | None = None) -> None:
        self._remote, self._name, self._bind = remote, name, bind

    def _put(self, spec: bytes) -> Generator[Any, Any, None]:
        yield "schedule", self._name, spec, "application/json", ()

    put, aput = _sync_and_async(_put)

    def check(self, spec: bytes) -> None:
        """Raise the error with which the cluster would refuse a schedule."""
        self.put(json.dumps({**json.loads(spec), "dry_run": True}).encode())

    def _delete(self, key: str) -> Generator[Any, Any, bool]:
        try:
            yield "unschedule", self._name, b"", "", _options(None, key=checked_key(key))
        except NotFound:
            return False
        return True

    delete, adelete = _sync_and_async(_delete)

    def _page(self, after: str) -> Generator[Any, Any, tuple[list[Schedule], str | None]]:
        page = (yield "list-schedules", self._name, b"", "", _options(None, after=after)).json()
        return [self._read(item) for item in page["items"]], page.get("next") or None

    _next, _anext = _sync_and_async(_page)

    def each(self) -> Iterator[Schedule]:
        after = ""
        while after is not None:
            items, after = self._next(after)
            yield from items

    async def aeach(self) -> AsyncIterator[Schedule]:
        after = ""
        while after is not None:
            items, after = await self._anext(after)
            for item in items:
                yield item

    def _read(self, item: Fields) -> Schedule:
        """Convert the API's JSON. A payload that cannot be decoded must not hide its schedule, or the later ones."""
        names = "key", "cron", "zone", "problem", "group", "priority", "order_key", "unique", "attributes"
        body, content_type = b64decode(item.get("body", "")), item.get("content_type", "")
        schedule = Schedule(**{name: item[name] for name in names if item.get(name)}, next=_moment(item.get("next")), last=_moment(item.get("last")))
        schedule.payload = _decoded(decode_payload, body, content_type, otherwise=body)
        if self._bind:
            schedule.arguments = _decoded(self._bind, body, content_type, otherwise=None)
        return schedule


def _decoded(decode: Callable[[bytes, str], Any], body: bytes, content_type: str, otherwise: object) -> Any:
    try:
        return decode(body, content_type)
    except Error:
        return otherwise
