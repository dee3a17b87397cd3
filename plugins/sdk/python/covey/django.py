"""A backend for django.tasks, or for its backport django-tasks before Django 6::

    TASKS = {"default": {"BACKEND": "covey.django.TaskBackend"}}
"""

from __future__ import annotations

import builtins
import contextlib
import functools
import hashlib
import importlib
import inspect
import re
import traceback
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Any

import django
from django.conf import settings
from django.utils import timezone

from ._calls import module as _client
from ._context import current
from ._errors import NotFound
from ._host import decode_payload
from ._parameters import signature_of
from ._platform import _moment
from ._tasks import Task

__all__ = ["TaskBackend"]

_PACKAGE = "django.tasks" if django.VERSION >= (6,) else "django_tasks"
_base: Any = importlib.import_module(_PACKAGE + ".base")
_signals: Any = importlib.import_module(_PACKAGE + ".signals")
_exceptions: Any = importlib.import_module(_PACKAGE + ".exceptions")
_Backend: Any = importlib.import_module(_PACKAGE + ".backends.base").BaseTaskBackend

_MAX_NAME = 63
_STATUSES = {"waiting": "READY", "running": "RUNNING", "succeeded": "SUCCESSFUL", "failed": "FAILED", "cancelled": "FAILED"}
# Django's task and Covey's, by Covey's name. Django makes a backend for each thread.
_tasks: dict[str, tuple[Any, Task]] = {}


class TaskBackend(_Backend):  # type: ignore[misc]
    """Makes each of Django's tasks a task of Covey's, which is named like "shop-tasks-send_receipt"."""

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def validate_task(self, task: Any) -> None:
        """Django calls this for each declaration, which is how a function learns of its tasks."""
        super().validate_task(task)
        name = _name(task)
        if name not in _tasks or _tasks[name][0].func is not task.func:
            _tasks[name] = task, Task(_handler(task), {"name": name, "priority": _priority(task)} if task.priority else {"name": name})

    def enqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        """Submit a call."""
        self.validate_task(task)
        declared, own = _tasks[_name(task)]
        result = _result(task, "", "READY", args, kwargs, enqueued_at=timezone.now())  # This converts the arguments as Django does.
        priority = None if task.priority == declared.priority else _priority(task)  # covey.yaml may override the declared one.
        delay = task.run_after and task.run_after.astimezone()
        _set(result, id=str(own.options(priority=priority, delay=delay).submit(*result.args, **result.kwargs)))
        _signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> Any:
        """Return a call's status, result and last error. Covey does not return its arguments."""
        try:
            call = _client.status(result_id)
        except NotFound:
            raise _exceptions.TaskResultDoesNotExist(result_id) from None
        name = call.get("task") or call["function"]
        if name not in _tasks:
            importlib.import_module("django.utils.module_loading").autodiscover_modules("tasks")
        if name not in _tasks:
            raise _exceptions.TaskResultDoesNotExist(result_id)
        times = {"enqueued_at": _time(call.get("accepted")), "finished_at": _time(call.get("finished"))}
        result = _result(_tasks[name][0], result_id, _STATUSES[call["status"]], (), {}, attempts=call.get("attempts", 0), **times)
        if call["status"] == "succeeded":
            reply = _client.wait(result_id)
            _set(result, _return_value=decode_payload(reply, reply.content_type))
        elif call["error"] or result.is_finished:
            result.errors.append(_reported_error(call))
        return result


def _name(task: Any) -> str:
    """Two apps may have tasks of one name, so the name includes the module. Covey's names have no dots."""
    name = task.module_path.replace(".", "-")
    if len(name) <= _MAX_NAME and re.fullmatch(r"[^\W_]([\w-]*[^\W_])?", name, re.ASCII):
        return name
    digest = hashlib.sha256(task.module_path.encode()).hexdigest()[:8]
    return (re.sub(r"[^\w-]", "", name, flags=re.ASCII)[len(digest) + 1 - _MAX_NAME :] + "-" + digest).lstrip("-_")


def _priority(task: Any) -> str:
    return "high" if task.priority > 0 else "low" if task.priority < 0 else "normal"


def _handler(task: Any) -> Callable[..., Any]:
    """Wrap a task's function. Django passes JSON values whatever the annotations say, so the wrapper has none."""

    def run(*args: Any, **kwargs: Any) -> Any:
        with _running(task, args, kwargs) as (result, first):
            return _finish(result, task.func(*first, *args, **kwargs))

    async def arun(*args: Any, **kwargs: Any) -> Any:
        with _running(task, args, kwargs) as (result, first):
            return _finish(result, await task.func(*first, *args, **kwargs))

    handler: Any = functools.wraps(task.func)(arun if inspect.iscoroutinefunction(task.func) else run)
    declared = list(signature_of(task.func).parameters.values())[1 if task.takes_context else 0 :]
    handler.__signature__ = inspect.Signature([parameter.replace(annotation=parameter.empty) for parameter in declared])
    return handler


@contextlib.contextmanager
def _running(task: Any, args: Any, kwargs: Any) -> Iterator[tuple[Any, tuple[Any, ...]]]:
    """Send Django's signals around a call. Yields its TaskResult, and the arguments that come before the caller's."""
    context = current()
    result = _result(task, context.request_id, "RUNNING", args, kwargs, attempts=context.attempt, started_at=timezone.now())
    _signals.task_started.send(TaskBackend, task_result=result)
    try:
        yield result, (_base.TaskContext(task_result=result),) if task.takes_context else ()
    except BaseException as err:
        path = f"{type(err).__module__}.{type(err).__qualname__}"
        result.errors.append(_base.TaskError(exception_class_path=path, traceback=traceback.format_exc()))
        _set(result, status=_base.TaskResultStatus.FAILED, finished_at=timezone.now())
        _signals.task_finished.send(TaskBackend, task_result=result)  # Django's receiver logs the exception that is being handled.
        raise
    _signals.task_finished.send(TaskBackend, task_result=result)


def _finish(result: Any, value: Any) -> Any:
    value = _base.normalize_json(value)
    _set(result, _return_value=value, status=_base.TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
    return value


def _result(task: Any, id_: str, status: str, args: Any, kwargs: Any, attempts: int = 0, **times: datetime | None) -> Any:
    times = {"enqueued_at": None, "started_at": None, "finished_at": None, "last_attempted_at": times.get("started_at"), **times}
    return _base.TaskResult(
        task=task, id=id_, status=_base.TaskResultStatus(status), args=args, kwargs=kwargs, backend=task.backend, errors=[],
        worker_ids=["covey"] * attempts,  # Django counts these as the attempts.
        **times,
    )


def _set(result: Any, **fields: Any) -> None:
    """Change a TaskResult, which is frozen, as Django's own backends do."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def _time(text: str | None) -> datetime | None:
    moment: datetime | None = _moment(text)
    return moment if moment is None or settings.USE_TZ else timezone.make_naive(moment)


def _reported_error(call: dict[str, Any]) -> Any:
    """A status names an exception's class without its module, which only the traceback has."""
    error = call["error"] or {}
    kind, stack = error.get("errorType", ""), "\n".join(error.get("stackTrace") or ())
    paths = re.findall(rf"^([\w.]+\.{re.escape(kind)})(?::|$)", stack, re.MULTILINE)
    other = "covey.Cancelled" if call["status"] == "cancelled" else "covey.Error"
    path = paths[-1] if paths else f"builtins.{kind}" if stack and hasattr(builtins, kind) else other
    return _base.TaskError(exception_class_path=path, traceback=stack or error.get("errorMessage") or call["reason"])
