"""Tasks: one declaration is the handler, its settings and the typed call."""

from __future__ import annotations

import copy
import functools
import inspect
import math
import sys
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from types import GenericAlias
from typing import Any

from . import _atomic, _host, _middleware
from ._calls import module as _module_client
from ._errors import Error
from ._host import CallID
from ._middleware import Submission
from ._options_gen import PRIORITIES
from ._parameters import Parameters
from ._schedules import Schedule, Schedules, checked_key, spec_of

_declared: list[Task] = []

_OF_SCHEDULED_CALLS = ("group", "priority", "key", "unique")
_OF_SUBMISSIONS_ONLY = ("dedup", "replace", "delay", "after", "timeout", "retry_id")
_OPTIONS = frozenset((*_OF_SCHEDULED_CALLS, *_OF_SUBMISSIONS_ONLY, "attributes", "zone", "tx", "client"))
# The settings, which are the fields of Task in plugins/frame/task.go.
_DURATIONS = ("timeout", "min_backoff", "max_backoff", "max_age")
_COUNTS = ("attempts", "max_concurrency", "group_max_concurrency")
_RATES = ("rate", "group_rate")
_OTHERS = {"name": str, "priority": str, "job": bool, "schedule": str, "zone": str}


def task(function: Callable[..., Any] | None = None, /, **settings: Any) -> Any:
    """Decorate a function to be a task. covey.yaml can override each setting but the name.

    name: what callers and commands call it, by default the function's name.
    timeout: the seconds, or the timedelta, that a call may take.
    attempts, min_backoff, max_backoff, max_age: how often and for how long a call is retried.
    rate, max_concurrency: the calls per second, and at once. group_rate and group_max_concurrency limit each group.
    priority: "high", "normal" or "low".
    job: whether each call gets an instance of its own.
    schedule, zone: when Covey calls the task without arguments, as in a schedule trigger.
    """
    declaration = dict(_setting(name, value) for name, value in settings.items() if value is not None)
    return functools.partial(Task, declaration=declaration) if function is None else Task(function, declaration)


def _setting(name: str, value: Any) -> tuple[str, object]:
    """Return a setting as the node takes it."""
    if name in _OTHERS:
        if not isinstance(value, _OTHERS[name]):
            raise TypeError(f"a task's {name} must be a {_OTHERS[name].__name__}, not {value!r}")
        if name == "priority" and value not in PRIORITIES:
            raise ValueError(f"a task's priority must be high, normal or low, not {value!r}")
        return name, value
    if name not in (*_DURATIONS, *_COUNTS, *_RATES):
        raise TypeError(f"task() got an unexpected keyword argument {name!r}")
    if name in _DURATIONS and hasattr(value, "total_seconds"):
        value = value.total_seconds()
    if type(value) not in ((int,) if name in _COUNTS else (int, float)) or not 0 < value < 1 << 32:
        raise ValueError(f"a task's {name} must be a {'whole ' if name in _COUNTS else ''}number above 0, not {value!r}")
    return (name + "_ms", math.ceil(value * 1000)) if name in _DURATIONS else (name, value)


class Arguments(dict[str, Any]):
    """The arguments of one call by parameter name, as Task.bind returns them."""


class Task:
    """A function that Covey runs in the background. Calling it runs it here and now, like any function."""

    __class_getitem__: Any = classmethod(GenericAlias)  # The stubs give it the function's parameters and result.

    def __init__(self, function: Callable[..., Any], declaration: Mapping[str, object]) -> None:
        if not callable(function):
            raise TypeError(f"task() takes its settings by keyword, as in task(name={function!r})")
        inner = inspect.unwrap(function)
        if inspect.isgeneratorfunction(inner) or inspect.isasyncgenfunction(inner):
            raise TypeError(f"{function.__name__} is a generator, but a task returns one result")
        functools.update_wrapper(self, function)
        self.name = str(declaration.get("name") or function.__name__)
        self._function, self._declaration = function, {**declaration, "name": self.name}
        self._is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(inner)
        self._home = sys.modules.get(function.__module__)
        self._options: dict[str, Any] = {}
        # The annotations may name classes further down in the module. The copies that options makes share the result.
        self._parameters = functools.cache(lambda: Parameters(self.name, function))
        _declared.append(self)
        _host.tasks[self.name] = self

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self._function(*args, **kwargs)

    def __repr__(self) -> str:
        return f"<covey.Task {self.name}>"

    def options(self, **options: Any) -> Task:
        """Return this task with the options of covey.submit or covey.schedule, and with client, which is a Client to use."""
        unknown = options.keys() - _OPTIONS
        if unknown:
            raise TypeError(f"options() got an unexpected keyword argument {min(unknown)!r}")
        other = copy.copy(self)
        other._options = {**self._options, **options}
        return other

    def bind(self, /, *args: Any, **kwargs: Any) -> Arguments:
        """Return the arguments of one call, for submit_all."""
        return Arguments(self._parameters().bind(args, kwargs))

    def submit(self, /, *args: Any, **kwargs: Any) -> CallID:
        """Store a call, as covey.submit does, and return its CallID. An argument that does not fit its parameter raises TypeError.

        Inside Django's atomic(), the call runs only if the transaction commits. With the option tx=False, it is stored at once.
        """
        client, submission = self._prepare([self.bind(*args, **kwargs)])
        with _middleware.submitting(submission):
            return client.submit(self.name, *self._payloads(submission), **_all_options(submission))

    async def asubmit(self, /, *args: Any, **kwargs: Any) -> CallID:
        """The async version of submit."""
        client, submission = self._prepare([self.bind(*args, **kwargs)])
        with _middleware.submitting(submission):
            return await client.asubmit(self.name, *self._payloads(submission), **await _aall_options(submission))

    def submit_all(self, calls: Iterable[Arguments], *, each: Callable[[Any], Mapping[str, Any]] | None = None) -> list[CallID]:
        """Store one call for each result of bind, as covey.submit_all does. each gets a call's arguments, and returns its own options."""
        client, submission = self._prepare(calls)
        with _middleware.submitting(submission):
            return client.submit_all(self.name, self._payloads(submission), each=_in_order(each, submission), **_all_options(submission))

    async def asubmit_all(self, calls: Iterable[Arguments], *, each: Callable[[Any], Mapping[str, Any]] | None = None) -> list[CallID]:
        """The async version of submit_all."""
        client, submission = self._prepare(calls)
        with _middleware.submitting(submission):
            options = await _aall_options(submission)
            return await client.asubmit_all(self.name, self._payloads(submission), each=_in_order(each, submission), **options)

    def schedule(self, key: str, cron: str, /, *args: Any, **kwargs: Any) -> None:
        """Create or replace the task's schedule with a key, as covey.schedule does. The arguments are checked as in submit.

        Inside Django's atomic(), the cluster checks the schedule now, and stores it after the commit, or at once with the option tx=False.
        """
        schedules, spec = self._schedules(), self._spec(key, cron, self.bind(*args, **kwargs))
        if not _atomic.defer(self.name, self._options, key, lambda: schedules.put(spec), lambda: schedules.check(spec)):
            schedules.put(spec)

    async def aschedule(self, key: str, cron: str, /, *args: Any, **kwargs: Any) -> None:
        """The async version of schedule."""
        schedules, spec = self._schedules(), self._spec(key, cron, self.bind(*args, **kwargs))
        if not await _atomic.adefer(self.name, self._options, key, lambda: schedules.put(spec), lambda: schedules.check(spec)):
            await schedules.aput(spec)

    def unschedule(self, key: str) -> bool:
        """Delete the task's schedule with a key, and return whether there was one.

        Inside Django's atomic(), this returns True, and deletes the schedule after the commit.
        """
        schedules, key = self._schedules(), checked_key(key)
        return _atomic.defer(self.name, self._options, key, lambda: schedules.delete(key)) or schedules.delete(key)

    async def aunschedule(self, key: str) -> bool:
        """The async version of unschedule."""
        schedules, key = self._schedules(), checked_key(key)
        return await _atomic.adefer(self.name, self._options, key, lambda: schedules.delete(key)) or await schedules.adelete(key)

    def schedules(self) -> Iterator[Schedule]:
        """Yield the schedules that programs have made for the task, with their arguments, in the order of their keys."""
        return self._schedules().each()

    def aschedules(self) -> AsyncIterator[Schedule]:
        """The async version of schedules."""
        return self._schedules().aeach()

    def _schedules(self) -> Schedules:
        tx = self._options.get("tx")
        if tx is not None and tx is not False:
            raise TypeError("only a submission can be part of a transaction, so a schedule takes no tx")
        client = self._options.get("client") or _module_client
        return client._schedules_of(self.name, self._parameters().arguments)

    def _spec(self, key: str, cron: str, arguments: Arguments) -> bytes:
        given = self._options
        for name in _OF_SUBMISSIONS_ONLY:
            if given.get(name):
                raise TypeError(f"a schedule cannot have the option {name}; it takes zone, attributes, {', '.join(_OF_SCHEDULED_CALLS)}")
        options = {name: given.get(name) for name in _OF_SCHEDULED_CALLS}
        return spec_of(key, cron, self._parameters().payload(arguments), given.get("zone"), given.get("attributes"), options)

    def _prepare(self, calls: Iterable[Arguments]) -> tuple[Any, Submission]:
        """Return the client to submit with, and what the middleware sees."""
        listed: list[dict[str, Any]] = list(calls)
        if not all(isinstance(call, Arguments) for call in listed):
            raise TypeError(f"submit_all takes the results of bind, as in {self.name}.submit_all({self.name}.bind(x) for x in items)")
        _host.tasks[self.name] = self
        options = dict(self._options)
        client, attributes = options.pop("client", None), options.pop("attributes", None)
        return client or _module_client, Submission(self.name, listed, options, dict(attributes or {}))

    def _payloads(self, submission: Submission) -> list[object]:
        return [self._parameters().payload(call) for call in submission.calls]

    def _decode(self, context: Any) -> dict[str, Any]:
        return self._parameters().arguments(context.payload, context.content_type)

    def _run(self, context: Any) -> Any:
        """Run a call. An async task returns a coroutine."""
        if self._is_async:
            return self._arun(context)
        parameters = self._parameters()
        if not _middleware.surrounds_calls():
            return parameters.apply(parameters.arguments(context.payload, context.content_type))
        with _middleware.calling(context, self._decode) as arguments:
            return parameters.apply(arguments)

    async def _arun(self, context: Any) -> Any:
        with _middleware.calling(context, self._decode) as arguments:
            result = self._parameters().apply(arguments)
            return await result if inspect.isawaitable(result) else result  # A decorator may have awaited it.

    def _origin(self) -> str:
        code = getattr(inspect.unwrap(self._function), "__code__", None)
        return f"{self._function.__module__}.{self._function.__name__}" + (f" (line {code.co_firstlineno})" if code else "")


def _all_options(submission: Submission) -> dict[str, Any]:
    return _atomic.with_default(submission.task, {**submission.options, "attributes": submission.attributes})


async def _aall_options(submission: Submission) -> dict[str, Any]:
    return await _atomic.awith_default(submission.task, {**submission.options, "attributes": submission.attributes})


def _in_order(each: Callable[[Any], Mapping[str, Any]] | None, submission: Submission) -> Callable[[Any], Mapping[str, Any]] | None:
    """Give each the arguments of the next call, in place of its payload."""
    calls = iter(submission.calls)
    return each and (lambda _: each(next(calls)))


def served(within: Iterable[str] = ()) -> dict[str, Task]:
    """Return the tasks of the loaded modules by name, or only of those within some modules or packages. Raises Error if two have one name."""
    tasks: dict[str, Task] = {}
    prefixes = tuple(name + "." for name in within) or ("",)
    for one in _declared:
        if not f"{one._function.__module__}.".startswith(prefixes):  # Another function serves it.
            continue
        if sys.modules.get(one._function.__module__) is not one._home:  # That import has failed.
            continue
        other = tasks.setdefault(one.name, one)
        if other is not one:
            remedy = 'give one of them another, as in @covey.task(name="...")'
            raise Error("DuplicateTask", f"{other._origin()} and {one._origin()} both have the name {one.name}; {remedy}")
        one._parameters()
    return tasks
