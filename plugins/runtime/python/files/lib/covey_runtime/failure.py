"""Converts between exceptions and protocol failures."""

import importlib
import math
import os
import traceback

from covey import Conflict, Error, NotFound, NotStarted

from . import wire

_OURS = (os.path.dirname(os.path.abspath(__file__)), importlib.__file__, "<frozen importlib")
# Platform errors that have their own exception class.
_PLATFORM_ERRORS = {"Conflict": Conflict, "NotFound": NotFound}


def of(exc, kind=wire.KIND_UNHANDLED):
    """Return (kind, type, message, stack). A covey.Error overrides the default kind."""
    if isinstance(exc, Error):
        if kind == wire.KIND_UNHANDLED:
            kind = wire.KIND_UNHANDLED if exc.unhandled else wire.KIND_FUNCTION
        stack = exc.stack
        if kind == wire.KIND_INIT and not stack:
            stack = trace(exc)
            if not stack.startswith("Traceback"):  # The runtime raised it, so there are no frames.
                stack = ""
        return kind, str(exc.type), str(exc.message), str(stack)
    return kind, type(exc).__name__, _text(exc), trace(exc)


def advice(exc):
    """Return whether exc is final, and the milliseconds until the next attempt, or 0."""
    if not isinstance(exc, Error) or exc.platform:
        return False, 0
    try:
        return bool(exc.final), math.ceil(min(max(float(exc.retry_after), 0), 1e6) * 1000)
    except (AttributeError, TypeError, ValueError):  # The error itself matters more.
        return bool(getattr(exc, "final", False)), 0


def trace(exc):
    """Format the traceback without the runtime's leading frames."""
    frames = exc.__traceback__
    while frames is not None and frames.tb_frame.f_code.co_filename.startswith(_OURS):
        frames = frames.tb_next
    try:
        return "".join(traceback.format_exception(type(exc), exc, frames))
    except Exception:  # Its __str__ may be broken too.
        return "".join(traceback.format_tb(frames)) + type(exc).__name__


def _text(exc):
    try:
        return str(exc)
    except Exception:
        return "(unprintable exception)"


def from_reply(type_, body):
    """Convert an ERROR or REFUSED reply to an exception."""
    if type_ == wire.REFUSED:
        code, message, retry_after = wire.parse_refusal(body)
        return NotStarted(code, message, retry_after=retry_after)
    kind, error_type, message, stack = wire.parse_failure(body)
    if kind == wire.KIND_PLATFORM and error_type in _PLATFORM_ERRORS:
        return _PLATFORM_ERRORS[error_type](message)
    return Error(
        error_type,
        message,
        stack=stack,
        platform=kind == wire.KIND_PLATFORM,
        unhandled=kind == wire.KIND_UNHANDLED,
    )
