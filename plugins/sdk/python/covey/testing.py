"""Helpers for testing a handler, or a program that calls one, without a node."""

from contextlib import contextmanager

from . import _host
from ._context import Context, _current
from ._fake import Call, Cluster
from ._host import Reply, encode
from ._stores import Platform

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
