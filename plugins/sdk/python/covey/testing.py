"""Helpers for testing a handler, or a program that calls one, without a node."""

import json
from base64 import b64encode
from contextlib import contextmanager

from . import _host
from ._context import Context, _current
from ._errors import Conflict, NotFound
from ._fake import Call, Cluster
from ._host import Reply, encode

__all__ = ["Call", "Cluster", "Platform", "call"]


class _Fake:
    def __init__(self, invoke, platform):
        self._invoke = invoke
        self._platform = platform

    def call(self, op, target, body, content_type, context, options=()):
        if op != "invoke" and self._platform is not None:
            return self._platform(op, target, Reply(body, content_type, dict(options)))
        if op != "invoke" or self._invoke is None:
            raise RuntimeError(f"{op} {target}: the test does not expect it")
        answer, answer_type = encode(self._invoke(target, Reply(body, content_type)))
        return Reply(answer, answer_type)

    async def acall(self, op, target, body, content_type, context, options=()):
        return self.call(op, target, body, content_type, context, options)


@contextmanager
def call(context=None, invoke=None, platform=None):
    """Run the enclosed code as one call and yield its Context.

    invoke is a stub for other functions. It receives the name and the payload (a Reply)
    and returns the result or raises an error::

        with covey.testing.call(invoke=lambda name, payload: {"ok": True}) as context:
            assert handler({"id": 7}, context) == {"ok": True}

    platform is a fake for queues, tables and other resources. See Platform.
    """
    context = context or Context("test")
    outer = _host._fake
    if invoke or platform or not isinstance(outer, Cluster):
        _host._fake = _Fake(invoke, platform)
    token = _current.set(context)
    try:
        yield context
    finally:
        _current.reset(token)
        _host._fake = outer


class Platform:
    """Sources, tables and buckets in memory, for call::

        platform = covey.testing.Platform()
        with covey.testing.call(platform=platform) as context:
            handler({"id": 7}, context)
        assert platform.sent == [("queue/orders", b'{"id":7}')]
        assert platform.items["table/totals/7"] == b"1"
    """

    def __init__(self, items=None):
        """items holds the initial data, keyed by "table/NAME/KEY" or "bucket/NAME/KEY"."""
        self.sent = []
        """Sent events and submitted calls, as (target, payload) pairs."""
        self.items = {key: encode(value)[0] for key, value in (items or {}).items()}
        self._revisions = dict.fromkeys(self.items, 1)
        self._last = 1
        self._parts = {}
        self._described = {}  # The last write of each item has its metadata.

    def __call__(self, op, target, payload):
        """Handle one host call."""
        if op in ("send", "submit"):
            self.sent.append((target, bytes(payload)))
            return Reply(b"", "", {"covey-id": str(len(self.sent))})
        if op == "progress":
            return Reply()
        if op not in ("get", "put", "delete", "list", "upload", "abort"):
            raise RuntimeError(f"{op} {target}: a Platform does not serve it; use covey.testing.Cluster")
        if op == "list":
            return self._list(target)
        parts = self._parts.pop(payload.attributes.get("covey-upload"), b"")
        if op == "upload":
            self._parts[target] = parts + payload
        if op in ("upload", "abort"):
            return Reply(b"", "", {"covey-upload": target})
        revision = self._revisions.get(target, 0)
        if int(payload.attributes.get("covey-revision", revision)) != revision:
            raise Conflict()
        if op == "put":
            self.items[target] = parts + bytes(payload)
            self._described[target] = payload
            self._last += 1
            self._revisions[target] = self._last
        elif op == "delete":
            self.items.pop(target, None)
            self._revisions.pop(target, None)
        elif revision == 0:
            raise NotFound()
        attrs = {"covey-revision": str(self._revisions.get(target, 0))}
        return self._get(target, payload.attributes, attrs) if op == "get" else Reply(b"", "", attrs)

    def _get(self, target, options, attrs):
        value = self.items[target]
        if not target.startswith("bucket/"):
            return Reply(value, "", attrs)
        written = self._described.get(target, Reply())
        attrs = {**written.attributes, **attrs, "covey-size": str(len(value))}
        start = int(options.get("covey-offset", 0))
        return Reply(value[start : start + int(options.get("covey-length", len(value)))], written.content_type, attrs)

    def _list(self, target):
        store = len("/".join(target.split("/", 2)[:2])) + 1
        items = [
            {
                "key": key[store:],
                "revision": self._revisions[key],
                "modified": 0,
                "size": len(value),
                "value": b64encode(value).decode() if key.startswith("table/") else None,
            }
            for key, value in sorted(self.items.items())
            if key.startswith(target)
        ]
        return Reply(json.dumps({"items": items}).encode(), "application/json")
