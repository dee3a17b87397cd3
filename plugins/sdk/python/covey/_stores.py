"""The tables and buckets of the fakes."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Mapping

from ._errors import Conflict, NotFound
from ._host import Reply, encode


class Platform:
    """Sources, tables and buckets in memory, for call::

        platform = covey.testing.Platform()
        with covey.testing.call(platform=platform) as context:
            handler({"id": 7}, context)
        assert platform.sent == [("queue/orders", b'{"id":7}')]
        assert platform.items["table/totals/7"] == b"1"
    """

    def __init__(self, items: Mapping[str, object] | None = None) -> None:
        """items holds the initial data, keyed by "table/NAME/KEY" or "bucket/NAME/KEY"."""
        self.sent: list[tuple[str, bytes]] = []
        """Sent events and submitted calls, as (target, payload) pairs."""
        self.items = {key: encode(value)[0] for key, value in (items or {}).items()}
        self._revisions = dict.fromkeys(self.items, 1)
        self._last = 1
        self._parts: dict[str, bytes] = {}
        self._described: dict[str, Reply] = {}  # The last write of each item has its metadata.

    def __call__(self, op: str, target: str, payload: Reply) -> Reply:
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
        parts = self._parts.pop(payload.attributes.get("covey-upload", ""), b"")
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

    def _get(self, target: str, options: Mapping[str, str], attrs: dict[str, str]) -> Reply:
        value = self.items[target]
        if not target.startswith("bucket/"):
            return Reply(value, "", attrs)
        written = self._described.get(target, Reply())
        attrs = {**written.attributes, **attrs, "covey-size": str(len(value))}
        start = int(options.get("covey-offset", 0))
        return Reply(value[start : start + int(options.get("covey-length", len(value)))], written.content_type, attrs)

    def _list(self, target: str) -> Reply:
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
