"""The handler `tasks`: finds a project's tasks, and passes each call to the one that it names."""

from __future__ import annotations

import importlib
import importlib.util
import json
import sys
from collections.abc import Callable
from typing import Any

from covey import Error, _tasks, _telemetry

from . import django_support


class Dispatcher:
    """The handler of a function that serves tasks."""

    __covey_raw__ = True

    def __init__(self, tasks: dict[str, _tasks.Task]) -> None:
        self._tasks = tasks

    def declarations(self) -> bytes:
        """Return the body of the TASKS frame."""
        return json.dumps([task._declaration for task in self._tasks.values()]).encode()

    def flush(self) -> None:
        """Send what the project's error reporting and tracing have queued."""
        _telemetry.flush()

    def __call__(self, _: bytes, context: Any) -> Any:
        task = self._tasks.get(context.task)
        if task is None:
            raise Error("UnknownTask", f"the function {context.function} has no task {context.task!r}")
        if task._is_async and "django.db" in sys.modules:
            return django_support.with_own_connections(task._run(context))
        return task._run(context)


def load(modules: list[str], code: str, import_module: Callable[[str], object]) -> Dispatcher:
    """Serve the tasks of the modules and packages that the handler lists, or else all that the default places import."""
    for name in modules:
        import_module(name)
    in_apps = django_support.import_tasks(code)
    # A Django project's own tasks.py often belongs to a build tool, such as Invoke.
    is_complete = modules or (in_apps and _tasks.served())
    if not is_complete and importlib.util.find_spec("tasks"):
        import_module("tasks")
    tasks = _tasks.served(modules)
    if not tasks:
        places = modules or ["tasks.py", *(["the tasks.py of any installed Django app"] if in_apps else [])]
        remedy = "decorate a function with @covey.task, or name its module, as in `handler: tasks:shop.jobs`"
        raise Error("NoTasks", f"there is no task in {' or '.join(places)}; {remedy}")
    return Dispatcher(tasks)
