"""Joins Sentry and OpenTelemetry if the app has loaded them. It never loads them itself."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Iterator
from typing import Any

from ._errors import Error

SENTRY, TRACING = "sentry_sdk", "opentelemetry.trace"
# In seconds: how long a worker waits for Sentry's server.
_FLUSH_TIME = 2.0
# In seconds: a call that is cancelled with less time left has timed out. The node's deadline is earlier by the time that the call took to arrive.
_AT_DEADLINE = 1.0


def traceparent() -> str | None:
    """Return the W3C traceparent of the current span, if there is one."""
    carrier: dict[str, str] = {}
    _propagator().inject(carrier)
    return carrier.get("traceparent")


def observe(stack: contextlib.ExitStack, context: Any) -> None:
    """Give a task's call a span and a scope of Sentry's, until the stack is closed."""
    trace: Any = sys.modules.get(TRACING)
    if trace is not None:
        attributes = {"messaging.system": "covey", "messaging.destination.name": context.task, "messaging.message.id": context.request_id}
        parent = _propagator().extract({"traceparent": context.trace})
        stack.enter_context(_tracer().start_as_current_span(context.task, parent, trace.SpanKind.CONSUMER, attributes))
    if SENTRY in sys.modules:
        stack.enter_context(_reporting(sys.modules[SENTRY], context))


def flush() -> None:
    """Send what the libraries have queued. A fork would send it again, and their exit handlers do not run in a worker."""
    if TRACING in sys.modules:
        provider = sys.modules[TRACING].get_tracer_provider()
        if hasattr(provider, "force_flush"):
            provider.force_flush(int(_FLUSH_TIME * 1000))
    if SENTRY in sys.modules:
        sys.modules[SENTRY].flush(_FLUSH_TIME)


@functools.cache
def _propagator() -> Any:
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    return TraceContextTextMapPropagator()


@functools.cache
def _tracer() -> Any:
    return sys.modules[TRACING].get_tracer("covey")  # It follows a provider that is set later.


@contextlib.contextmanager
def _reporting(sentry: Any, context: Any) -> Iterator[None]:
    # A scope of its own keeps one call's user and tags from the next call. Version 1 has only push_scope.
    with (getattr(sentry, "isolation_scope", None) or sentry.push_scope)() as scope:
        scope.clear_breadcrumbs()
        scope.set_tag("covey.task", context.task)
        scope.set_tag("covey.request_id", context.request_id)
        scope.set_tag("covey.attempt", context.attempt)
        try:
            yield
        except BaseException as err:
            if _is_fault(err, context):
                sentry.capture_exception(err)
                sentry.flush(_FLUSH_TIME)  # The node may stop the worker before Sentry's thread has sent the event.
            raise


def _is_fault(err: BaseException, context: Any) -> bool:
    """A timeout is a fault. A cancellation is none, and neither is a task's request to run again later."""
    if context._is_cancelled:
        left = context.remaining()
        return left is not None and left < _AT_DEADLINE
    postpones = isinstance(err, Error) and err.retry_after and not err.platform
    return not postpones
