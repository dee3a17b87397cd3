"""What runs around each submission and each call of a task."""

from __future__ import annotations

import contextlib
import inspect
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any, TypeVar

from . import _telemetry

_Given = TypeVar("_Given", bound=Callable[..., Any])
_Manager = Callable[..., AbstractContextManager[Any]]

_of_submissions: list[_Manager] = []
_of_calls: list[_Manager] = []


@dataclass
class Submission:
    """What a task's submit or submit_all is about to send. Middleware may change all of it but the task."""

    task: str
    calls: list[dict[str, Any]]
    """The arguments of each call, by parameter name."""
    options: dict[str, Any]
    """The options of covey.submit, such as "group", except for the attributes."""
    attributes: dict[str, object]
    """The calls find these in context.attributes."""


def around_submit(middleware: _Given) -> _Given:
    """Decorate a generator function to run around each submission of a task. It gets the Submission, and yields once.

    A function that returns a context manager works too. The first middleware is the outermost.
    """
    _of_submissions.append(_as_manager(middleware))
    return middleware


def around_call(middleware: _Given) -> _Given:
    """Decorate a generator function to run around each call of a task. It gets the Context and the arguments by name, and yields once.

    The task's exception is raised at the yield. The same middleware serves plain and async tasks.
    """
    _of_calls.append(_as_manager(middleware))
    return middleware


def _as_manager(middleware: Callable[..., Any]) -> _Manager:
    if inspect.iscoroutinefunction(middleware) or inspect.isasyncgenfunction(middleware):
        raise TypeError(f"the middleware {middleware.__name__} is async; write it with a plain def, which also serves async tasks")
    return contextlib.contextmanager(middleware) if inspect.isgeneratorfunction(middleware) else middleware


@contextlib.contextmanager
def submitting(submission: Submission) -> Iterator[None]:
    """Run the middleware of a submission."""
    with contextlib.ExitStack() as stack:
        for middleware in _of_submissions:
            stack.enter_context(middleware(submission))
        yield


def surrounds_calls() -> bool:
    """Return whether a call needs calling, which costs more than the rest of a small task."""
    return bool(_of_calls) or _telemetry.SENTRY in sys.modules or _telemetry.TRACING in sys.modules


@contextlib.contextmanager
def calling(context: Any, decode: Callable[[Any], dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """Run the middleware of a call, and yield its arguments. Sentry and the span also learn of a payload that does not fit."""
    with contextlib.ExitStack() as stack:
        _telemetry.observe(stack, context)
        arguments = decode(context)
        for middleware in _of_calls:
            stack.enter_context(middleware(context, arguments))
        yield arguments
