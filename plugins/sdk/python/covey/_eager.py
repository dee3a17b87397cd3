"""COVEY_EAGER=1, which runs each submitted task at once."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from . import _host
from ._fake import Cluster
from ._host import Reply

_cluster = Cluster(eager=True)


class Eager:
    """Serves the operations on this process's tasks and on their calls from memory, and leaves all others to a backend."""

    def __init__(self, backend: Any) -> None:
        self._backend = backend

    def call(self, op: str, target: str, body: bytes, content_type: str, context: Any, options: Sequence[tuple[str, str]] = ()) -> Reply:
        return self._server(op, target, context).call(op, target, body, content_type, context, options)

    async def acall(self, op: str, target: str, body: bytes, content_type: str, context: Any, options: Sequence[tuple[str, str]] = ()) -> Reply:
        return await self._server(op, target, context).acall(op, target, body, content_type, context, options)

    def _server(self, op: str, target: str, context: Any) -> Any:
        if op in ("submit", "submit-all", "invoke", "schedule", "unschedule", "list-schedules"):
            is_ours = target in _host.tasks
        elif op in ("status", "result", "cancel"):
            is_ours = target in _cluster._by_id
        elif op == "progress":
            is_ours = context is not None and context.request_id in _cluster._by_id
        else:
            is_ours = op == "group" and any(call.group == target for call in _cluster.calls)
        return _cluster if is_ours else self._backend
