"""Submits inside a transaction. internal/outbox describes the table."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Generator, Iterator, Sequence
from typing import Any

from ._checks import _MAX_BODY, _limit, _require, check_options
from ._context import current
from ._drivers import Execute
from ._host import BYTES_PAYLOAD, CallID, _app_of, _is
from ._options_gen import OPTIONS
from ._packed import _Submission, check_attributes, submission

Options = Sequence[tuple[str, str]]
Row = tuple[str, str, str, str, bytes]

_INSERT = "INSERT INTO covey_outbox (app, name, id, options, payload) VALUES "
# An INSERT ends at either limit.
_ROWS_AT_ONCE, _BYTES_AT_ONCE = 1000, 16 << 20
_MAX_NAME, _MAX_ATTRIBUTES, _MAX_OPTIONS = 256, 32 << 10, 64 << 10


def submit(remote: Any, tx: Any, target: str, calls: Sequence[_Submission], attributes: Options, trace: Options) -> Generator[Any, Any, list[CallID]]:
    """Make calls part of a transaction. All are checked first, because a refused INSERT would abort it."""
    for call in calls:
        call.id = f"tx-{time.time_ns() // 1_000_000:x}{os.urandom(11).hex()[:21]}"
    app, name = _resolve(remote, target)
    rows = [(app, name, call.id, _options_of(call, app, name, attributes, trace), bytes(call.body)) for call in calls]
    if _is(tx, f"{__package__}._atomic", "OnCommit"):
        yield tx.storing(remote, target, calls, dict(attributes))
    else:
        for chunk in _chunks(rows):
            yield Execute(tx, _INSERT, chunk)
    return [CallID(call.id) for call in calls]


def submit_one(
    remote: Any, tx: object, target: str, content: tuple[bytes, str], options: Options, retry_id: str | None, trace: Options
) -> Generator[Any, Any, CallID]:
    """Make one call part of a transaction. Its options include its attributes."""
    _require(retry_id is None, "retry_id repeats a submission that had no tx, so it cannot have one")
    call = _Submission(*content, [pair for pair in options if pair[0] in OPTIONS])
    return (yield from submit(remote, tx, target, [call], [pair for pair in options if pair[0] not in OPTIONS], trace))[0]


def _resolve(remote: Any, target: str) -> tuple[str, str]:
    """Return the app and the NAME[:QUALIFIER] of NAME[@APP][:QUALIFIER]."""
    _require("/" not in target, "a name cannot contain a slash; for another app, write NAME@APP")
    function, colon, qualifier = target.partition(":")
    name, _, app = function.partition("@")
    _require(bool(name), f"submit cannot take the name {target!r}")
    _limit("the name", len(target.encode()), _MAX_NAME)
    context = current()
    own = context.app if context and not remote else _app_of(remote)
    return app or own, name + colon + qualifier


def _options_of(call: _Submission, app: str, name: str, attributes: Options, trace: Options) -> str:
    """Return a row's options, with what it inherits from the running call."""
    given = dict([*attributes, *call.options])
    own = {key: value for key, value in given.items() if key not in OPTIONS}
    check_options(name, given)
    check_attributes(own)
    _limit("the payload", len(call.body), _MAX_BODY)
    _limit("the text of the attributes", sum(len((key + value).encode()) for key, value in own.items()), _MAX_ATTRIBUTES)
    options = submission(call.body, call.content_type or BYTES_PAYLOAD, given)  # A row without a content type would be JSON.
    del options["size"]
    options.update(attributes=own, trace=dict(trace).get("covey-trace"))
    has_no_group = options.pop("no_group", False)
    if context := current():
        options.update(parent=context.task or context.function, depth=context.depth, trace=options["trace"] or context.trace)
        if context.app == app and not has_no_group:
            options.setdefault("group", context.group)
    text = json.dumps({key: value for key, value in options.items() if value}, separators=(",", ":"), ensure_ascii=False)
    _limit("the JSON of the options", len(text.encode()), _MAX_OPTIONS)
    return text


def _chunks(rows: list[Row]) -> Iterator[list[Row]]:
    chunk: list[Row] = []
    size = 0
    for row in rows:
        chunk.append(row)
        size += sum(map(len, row))
        if len(chunk) == _ROWS_AT_ONCE or size >= _BYTES_AT_ONCE:
            yield chunk
            chunk, size = [], 0
    if chunk:
        yield chunk
