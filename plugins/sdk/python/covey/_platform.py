"""Calls, queues, topics, buses, streams, tables and buckets. _calls.py has the operations that fewer functions need."""

import functools
import io
import json
import os
import re
import sys
import time
from base64 import b64decode

from . import _host
from ._context import current
from ._errors import Conflict, Error, NotFound, Timeout
from ._host import CallID, Reply, encode, encode_payload

_PART_SIZE = 5 << 20  # How much of a large object one host call transfers.


def _backend(remote):
    """Return what serves the operations of a Client with that cluster, or of the module if it is None."""
    found = _host._fake or remote or _host._node
    if found is None:
        from ._remote import from_environment

        found = from_environment()
    if os.environ.get("COVEY_EAGER") == "1" and not getattr(found, "_runs_tasks", False):
        from ._eager import Eager

        return Eager(found)
    return found


def _is_in_memory(name: str) -> bool:
    """Return whether a fake or COVEY_EAGER takes the calls of a function or a task."""
    is_eager = os.environ.get("COVEY_EAGER") == "1" and name in _host.tasks
    return is_eager or _host._fake is not None


def _joins(tx: object, name: str) -> bool:
    """Return whether a submission becomes part of a transaction."""
    return tx is not None and tx is not False and not _is_in_memory(name)


def _traced():
    """Return the option that continues OpenTelemetry's current span, if the program has one."""
    if "opentelemetry.trace" not in sys.modules:
        return ()
    from ._telemetry import traceparent

    return _options(None, trace=traceparent())


def _sync_and_async(steps):
    """Build blocking and async versions of a method. Its object's _remote says where the requests go.

    steps is a generator function. It yields each request as (op, target, body, content type,
    options) and is resumed with the Reply or the error. To pause, it yields the seconds.
    For other work, it yields an object with the methods run and arun.
    """

    @functools.wraps(steps)
    def wait(self, *args, **kwargs):
        running = steps(self, *args, **kwargs)
        resume, result = running.send, None
        while True:
            try:
                step = resume(result)
            except StopIteration as end:
                return end.value
            resume = running.send
            try:
                if type(step) is float:
                    result = time.sleep(step)
                elif type(step) is not tuple:
                    result = step.run()
                else:
                    result = _backend(self._remote).call(*step[:4], current(), step[4])
            except Exception as err:
                resume, result = running.throw, err

    @functools.wraps(steps)
    async def awaited(self, *args, **kwargs):
        running = steps(self, *args, **kwargs)
        resume, result = running.send, None
        while True:
            try:
                step = resume(result)
            except StopIteration as end:
                return end.value
            resume = running.send
            try:
                if type(step) is float:
                    import asyncio

                    result = await asyncio.sleep(step)
                elif type(step) is not tuple:
                    result = await step.arun()
                else:
                    result = await _backend(self._remote).acall(*step[:4], current(), step[4])
            except Exception as err:
                resume, result = running.throw, err

    wait.__name__ = steps.__name__[1:]
    awaited.__name__ = "a" + wait.__name__
    return wait, awaited


def _options(attributes, **options):
    """Return a request's attribute pairs, omitting options that are None."""
    pairs = [(name, str(value)) for name, value in (attributes or {}).items()]
    return pairs + [("covey-" + name, str(value)) for name, value in options.items() if value is not None]


def _millis(span):
    """Convert seconds or a timedelta, and pass None on."""
    if span is None:
        return None
    seconds = span.total_seconds() if hasattr(span, "total_seconds") else span
    if not hasattr(seconds, "__float__") or not 0 <= seconds < 1e12:
        raise Error("InvalidRequest", f"a time must be a number of seconds from 0 up, not {span!r}", platform=True)
    return int(seconds * 1000)


def _delay_millis(delay):
    """Convert a delay as _millis does, or the datetime at which it ends."""
    if not hasattr(delay, "timestamp"):
        return _millis(delay)
    if delay.utcoffset() is None:  # Python would take it for local time, and Celery for UTC.
        raise Error("InvalidRequest", f"the delay {delay} has no time zone; give it one, as in datetime.now(timezone.utc)", platform=True)
    return _millis(max(delay.timestamp() - time.time(), 0))


def _moment(text):
    """Convert a time of the API to an aware datetime, or return None without one."""
    if not text:
        return None
    from datetime import datetime

    # Before Python 3.11, fromisoformat takes no Z, and a fraction only with three or six digits.
    return datetime.fromisoformat(re.sub(r"\.(\d+)", lambda found: "." + found[1][:6].ljust(6, "0"), text).replace("Z", "+00:00"))


def _call_options(
    attributes: object, *, group: object, priority: object, key: object, delay: object, dedup: object = None, replace: bool = False,
    unique: object = None, after: object = None,
) -> list[tuple[str, str]]:
    """Return the attribute pairs of a submitted call or an event."""
    pairs = _options(attributes, priority=priority, key=key, dedup=dedup, delay=_delay_millis(delay), replace="true" if replace else None)
    if unique is not None or after is not None:
        pairs += _options(None, unique=unique, after=after)
    if group is not None:
        pairs.append(("covey-no-group", "true") if group == "" else ("covey-group", str(group)))
    return pairs


def _call_id(reply: Reply) -> CallID:
    id_ = CallID(reply.attributes.get("covey-id", ""))
    if reply.attributes.get("covey-duplicate") == "true":
        id_.duplicate = True
    return id_


class Source:
    """A queue, topic, bus or stream."""

    _remote = None

    def __init__(self, kind, name):
        self._target = f"{kind}/{name}"

    def _send(self, payload=None, *, type=None, key=None, dedup=None, delay=None, attributes=None, group=None, priority=None, replace=False):
        """Send an event and return its id once a majority of nodes have persisted it.

        Payloads other than bytes and text are encoded as JSON.

        type: the event type, such as "order.placed".
        key: events with the same key are delivered in order.
        dedup: further events with the same id are dropped for ten minutes.
        attributes: metadata that triggers can filter on and functions can read.
        delay, group, priority and replace are for a queue, and work as in submit.
        """
        if type is not None:
            attributes = {**(attributes or {}), "type": type}
        options = _call_options(attributes, group=group, priority=priority, key=key, delay=delay, dedup=dedup, replace=replace)
        return (yield ("send", self._target, *encode_payload(payload), options)).attributes.get("covey-id", "")

    send, asend = _sync_and_async(_send)


class Item(Reply):
    """A table entry or an object: bytes with json and text methods."""

    key = ""
    revision = 0
    """Increases with each write to the key."""
    modified = 0.0
    """The Unix time of the last write."""
    size = 0
    """The size of the whole object, even for a range read or a bucket listing (which has no bytes)."""

    @classmethod
    def _make(cls, key, body, content_type, revision, modified, size, attributes=None):
        self = cls(body, content_type, attributes)
        self.key, self.revision, self.modified, self.size = key, int(revision), int(modified) / 1000, int(size)
        return self


def _key(key):
    """A typed table's key may be a dict of its attributes."""
    return key if isinstance(key, str) else json.dumps(key, sort_keys=True, separators=(",", ":"), ensure_ascii=False)


class Store:
    """A table or a bucket."""

    _remote = None

    def __init__(self, kind, name):
        self._target = f"{kind}/{name}/"

    def _get(self, key, *, offset=None, length=None):
        """Return an Item, or None if it does not exist. offset and length select a byte range.

        A missing table or bucket raises Error.
        """
        options = _options(None, offset=offset, length=length, strict="true" if _host.exact else None)
        try:
            reply = yield "get", self._target + _key(key), b"", "", options
        except NotFound:
            return None
        attrs = reply.attributes
        metadata = {name: value for name, value in attrs.items() if not name.startswith("covey-")}
        return Item._make(
            key,
            reply,
            reply.content_type,
            attrs.get("covey-revision", 0),
            attrs.get("covey-modified", 0),
            attrs.get("covey-size", len(reply)),
            metadata,
        )

    get, aget = _sync_and_async(_get)

    def _put(self, key, value, *, revision=None, ttl=None, content_type=None, attributes=None):
        """Write an item and return its revision. Values other than bytes and text are stored as JSON.

        revision makes the write conditional; 0 means that the item must not exist. A mismatch
        raises Conflict: get the item again and retry. A table item expires after ttl seconds.
        content_type and attributes apply to objects.
        """
        body, encoded = encode(value)
        ttl = None if ttl is None else int(ttl * 1000)
        options = _options(attributes, revision=revision, ttl=ttl)
        reply = yield "put", self._target + _key(key), body, content_type or encoded, options
        return int(reply.attributes.get("covey-revision", 0))

    put, aput = _sync_and_async(_put)

    def _delete(self, key, *, revision=None):
        """Remove an item if it exists. revision works as in put."""
        yield "delete", self._target + _key(key), b"", "", _options(None, revision=revision)

    delete, adelete = _sync_and_async(_delete)

    def _page(self, prefix, after):
        reply = yield "list", self._target + prefix, b"", "", _options(None, after=after)
        page = json.loads(reply)
        items = [
            Item._make(i["key"], b64decode(i.get("value") or ""), "", i["revision"], i["modified"], i["size"])
            for i in page["items"]
        ]
        return items, page.get("next")

    _next, _anext = _sync_and_async(_page)

    def list(self, prefix=""):
        """Yield the items whose keys start with prefix, in key order."""
        after = ""
        while after is not None:
            items, after = self._next(prefix, after)
            yield from items

    async def alist(self, prefix=""):
        """The async version of list."""
        after = ""
        while after is not None:
            items, after = await self._anext(prefix, after)
            for item in items:
                yield item


class Bucket(Store):
    """A bucket. Its objects can have any size."""

    def _part(self, first, offset, end):
        """Return more of the object that first belongs to."""
        part = yield from Store._get(self, first.key, offset=offset, length=min(end - offset, _PART_SIZE))
        if part is None or part.revision != first.revision:
            raise Conflict(f"{first.key} changed while it was being read")
        return part

    _fetch, _ = _sync_and_async(_part)

    def _get(self, key, *, offset=None, length=None):
        """Return an Item, or None if it does not exist. offset and length select a byte range."""
        start, length = offset or 0, float("inf") if length is None else length
        first = yield from Store._get(self, key, offset=offset, length=min(length, _PART_SIZE))
        if first is None or start + len(first) >= (end := min(start + length, first.size)):
            return first
        parts = [first]
        for at in range(start + len(first), end, _PART_SIZE):
            parts.append((yield from self._part(first, at, end)))
        parts = b"".join(parts)  # This frees them before Item makes its copy.
        whole = Item(parts)
        vars(whole).update(vars(first))
        return whole

    get, aget = _sync_and_async(_get)

    def open(self, key):
        """Return a seekable binary file that streams an object, or raise NotFound.

        Reading blocks, and raises Conflict if the object has been replaced.
        """
        first = self.get(key, length=_PART_SIZE)
        if first is None:
            raise NotFound(f"there is no object {self._target}{key}")
        return io.BufferedReader(_ObjectFile(self, first))

    def _put(self, key, value, *, revision=None, content_type=None, attributes=None):
        """Write an object and return its revision. A file or an iterator of bytes is streamed.

        Other values, and the options, are as in Store.put. Readers never see a partial object.
        """
        if hasattr(value, "read"):
            chunks = iter(lambda: value.read(1 << 20) or None, None)
        elif hasattr(value, "__next__"):
            chunks = value
        else:
            body, encoded = encode(value)
            chunks, content_type = [body], content_type or encoded
        upload = None
        try:
            for number, part in enumerate(_parts(chunks), 1):
                op = "upload" if len(part) == _PART_SIZE else "put"
                options = _options(attributes, revision=revision, upload=upload, part=upload and number)
                reply = yield op, self._target + key, part, content_type or "", options
                upload = reply.attributes.get("covey-upload")
        except Exception:
            if upload:
                try:
                    yield "abort", self._target + key, b"", "", _options(None, upload=upload)
                except Exception:
                    pass  # The parts expire.
            raise
        return int(reply.attributes.get("covey-revision", 0))

    put, aput = _sync_and_async(_put)


def _parts(chunks):
    """Regroup chunks into full parts, followed by a shorter one that may be empty."""
    part = bytearray()
    for chunk in chunks:
        rest = memoryview(chunk.encode() if isinstance(chunk, str) else chunk).cast("B")
        while len(rest) >= (room := _PART_SIZE - len(part)):
            part += rest[:room]
            yield part
            part, rest = bytearray(), rest[room:]
        part += rest
    yield bytes(part)


class _ObjectFile(io.RawIOBase):
    """Reads an object, with one part in memory."""

    def __init__(self, bucket, first):
        self._bucket, self._part, self._start, self._position = bucket, first, 0, 0

    def readable(self):
        return True

    def seekable(self):
        return True

    def seek(self, offset, whence=io.SEEK_SET):
        self._position = max(0, offset + (0, self._position, self._part.size)[whence])
        return self._position

    def readinto(self, buffer):
        if self._position >= self._part.size:
            return 0
        if not 0 <= self._position - self._start < len(self._part):
            self._part, self._start = self._bucket._fetch(self._part, self._position, self._part.size), self._position
        data = memoryview(self._part)[self._position - self._start :][: len(buffer)]
        buffer[: len(data)] = data
        self._position += len(data)
        return len(data)


class Operations:
    """The base of Client. The module's own functions are the methods of an instance."""

    _remote = None

    def _invoke(self, name, payload=None, *, timeout=None):
        """Call a function and return its Reply (bytes with a json method).

        name may have a qualifier, as in "resize:3" or "resize:beta". Payloads other than bytes and text
        are encoded as JSON. Raises Error if the function fails, or NotStarted if the call had no effect
        and is safe to retry. After timeout seconds it raises Timeout, and the call may run on.
        In a function, the current call's deadline applies too.
        """
        body, content_type = encode_payload(payload)
        options = _traced() if timeout is None else [*_traced(), *_options(None, timeout=_millis(timeout))]
        return (yield "invoke", name, body, content_type, options)

    invoke, ainvoke = _sync_and_async(_invoke)

    def _submit(
        self, name, payload=None, *, group=None, priority=None, key=None, dedup=None, replace=False, delay=None, attributes=None, timeout=None, retry_id=None,
        tx=None, unique=None, after=None,
    ):
        """Invoke a function asynchronously and return its CallID once it is persisted.

        The call survives a restart of every node and is retried on failure.

        group: whose work the call is, such as a customer's. Groups take turns. A handler's calls inherit its group, and "" means none.
        priority: "high", "normal" or "low".
        key: calls with the same key run in order, one at a time.
        dedup: further calls with the same id are dropped for ten minutes, unless this one is cancelled. They get this call's id, with duplicate set.
        replace: take the place of the waiting call with the same dedup instead.
        unique: while the function has a waiting or running call with this key, return that call's id, with duplicate set.
        after: a group. The call begins when that group has no unfinished call, and finds its counts in context.after.
        delay: the seconds, or the timedelta, before the call may begin. An aware datetime names that moment instead.
        timeout: the seconds after which submit gives up. Outside a function, the default is ten seconds without progress.
        retry_id: that of an earlier submit's error. The cluster then stores the call only if it has not yet.
        tx: a PostgreSQL connection, cursor or session of psycopg, SQLAlchemy or Django. The call becomes a row of the
        table covey_outbox in its transaction, and runs only if that commits. The cluster is not contacted.

        NotStarted means that the call is not stored, and an Error of the type OutcomeUnknown that it may be.
        """
        options = _call_options(attributes, group=group, priority=priority, key=key, delay=delay, dedup=dedup, replace=replace, unique=unique, after=after)
        if _joins(tx, name):
            from ._outbox import submit_one

            return (yield from submit_one(self._remote, tx, name, encode_payload(payload), options, retry_id, _traced()))
        options += _traced()
        if timeout is not None or retry_id is not None:
            options += _options(None, timeout=_millis(timeout), **{"retry-id": retry_id})
        try:
            return _call_id((yield ("submit", name, *encode_payload(payload), options)))
        except Timeout as err:
            raise Error("OutcomeUnknown", f"the call may have been stored: {err.message}", platform=True) from None

    submit, asubmit = _sync_and_async(_submit)

    def _own(self, resource):
        resource._remote = self._remote
        return resource

    def queue(self, name):
        """Return a queue. Each message is processed by one function."""
        return self._own(Source("queue", name))

    def topic(self, name):
        """Return a topic: each event goes to every trigger on it."""
        return self._own(Source("topic", name))

    def bus(self, name):
        """Return an event bus. Each event goes to the triggers whose pattern matches it."""
        return self._own(Source("bus", name))

    def stream(self, name):
        """Return a stream, which retains events in order for current and future consumers."""
        return self._own(Source("stream", name))

    def table(self, name):
        """Return a key-value table. Values can be up to 64 KiB.

        In a typed table, a key is a dict of its attributes, or the bare value, and a value is a dict.
        """
        return self._own(Store("table", name))

    def bucket(self, name):
        """Return an object bucket."""
        return self._own(Bucket("bucket", name))


_module = Operations()
invoke, ainvoke, submit, asubmit = _module.invoke, _module.ainvoke, _module.submit, _module.asubmit
queue, topic, bus, stream, table, bucket = _module.queue, _module.topic, _module.bus, _module.stream, _module.table, _module.bucket
