"""Does for a call what Django does for a request. It is loaded only for functions that use Django or serve tasks."""

from __future__ import annotations

import functools
import logging
import os
import re
import sys
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

T = TypeVar("T")

_VARIABLE = "DJANGO_SETTINGS_MODULE"


def set_up_after(failure: Exception, code: str) -> bool:
    """Set Django up if the lack of that has failed an import, and return whether to import again.

    The module comes first, because it may prepare the environment and call django.setup itself.
    """
    from django.core.exceptions import AppRegistryNotReady, ImproperlyConfigured

    return isinstance(failure, (AppRegistryNotReady, ImproperlyConfigured)) and _set_up(code)


def set_up_for_calls(code: str) -> None:
    """Set Django up for a handler that imports its models late. It may have none, so a failure is only logged."""
    try:
        _set_up(code)
    except Exception:
        logging.getLogger("covey").exception("Django could not be set up")


def import_tasks(code: str) -> bool:
    """If the project is Django's, set Django up, import the module tasks of each installed app, and return True."""
    if os.environ.get(_VARIABLE) or _default_of_manage_py(code):
        _set_up(code)
    if "django.apps" not in sys.modules or not sys.modules["django.apps"].apps.ready:
        return False
    from django.utils.module_loading import autodiscover_modules

    autodiscover_modules("tasks")
    return True


def _set_up(code: str) -> bool:
    import django
    from django.apps import apps
    from django.conf import settings

    if apps.ready or apps.loading or settings.configured and not getattr(settings, "SETTINGS_MODULE", None):
        return False
    name = os.environ.get(_VARIABLE) or _default_of_manage_py(code)
    if not name:
        return False
    os.environ[_VARIABLE] = name
    # By default, LOGGING disables the loggers that exist. In Django's own order, the function's loggers would come later.
    enabled = [log for log in logging.root.manager.loggerDict.values() if isinstance(log, logging.Logger) and not log.disabled]
    try:
        django.setup()
    finally:
        for log in enabled:
            log.disabled = False
    return True


def _default_of_manage_py(code: str) -> str | None:
    try:
        with open(os.path.join(code, "manage.py"), errors="replace") as file:
            found = re.search(rf"""^[^#\n]*{_VARIABLE}["'](?:\s*,|\]\s*=)\s*["']([\w.]+)["']""", file.read(), re.MULTILINE)
    except OSError:
        return None
    return found[1] if found else None


def release_connections(*, even_good: bool = False) -> None:
    """Close this thread's database connections that are broken, or older than CONN_MAX_AGE. The next query opens another."""
    db, conf = sys.modules["django.db"], sys.modules.get("django.conf")
    try:
        if conf is not None and conf.settings.configured:
            db.connections.close_all() if even_good else db.close_old_connections()
    except Exception:  # The call's own outcome matters more.
        logging.getLogger("covey").exception("a database connection could not be closed")


def close_before_fork() -> None:
    """Close the connections and the pools that the import has opened. A pool needs its threads, which a fork lacks."""
    release_connections(even_good=True)
    if sys.modules["django"].VERSION >= (5, 1) and sys.modules["django.conf"].settings.configured:
        for connection in sys.modules["django.db"].connections.all(initialized_only=True):
            if hasattr(connection, "close_pool"):
                connection.close_pool()


def release_on_durable_threads() -> None:
    """Release connections on the threads of AWS's durable execution SDK, which runs the handler and each branch on a thread of its own."""
    from concurrent.futures import Future, ThreadPoolExecutor

    class Pool(ThreadPoolExecutor):
        def submit(self, work: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
            # The thread ends with the invocation, so even a good connection is of no further use.
            return super().submit(_then(work, functools.partial(release_connections, even_good=True)), *args, **kwargs)

    sdk = "aws_durable_execution_sdk_python."
    for name in ("execution", "concurrency.executor"):
        module: Any = sys.modules.get(sdk + name)
        if getattr(module, "ThreadPoolExecutor", None) is ThreadPoolExecutor:
            module.ThreadPoolExecutor = Pool
    for name, executor_name in (("operation.step", "StepOperationExecutor"), ("operation.wait_for_condition", "WaitForConditionOperationExecutor")):
        executor = getattr(sys.modules.get(sdk + name), executor_name, None)
        if executor is not None and hasattr(executor, "process"):
            executor.process = _then(executor.process, _release_after_step)


def _then(work: Callable[..., T], release: Callable[[], None]) -> Callable[..., T]:
    def run(*args: Any, **kwargs: Any) -> T:
        try:
            return work(*args, **kwargs)
        finally:
            if "django.db" in sys.modules:
                release()

    return run


def _release_after_step() -> None:
    """Do what the end of a call does, unless a transaction spans the step."""
    if sys.modules["django.conf"].settings.configured:
        connections = sys.modules["django.db"].connections
        if not any(connection.in_atomic_block for connection in connections.all()):
            release_connections()


async def with_own_connections(work: Awaitable[T]) -> T:
    """Give an async call its own thread for the ORM, as an ASGI request has, and close that thread's connections."""
    from asgiref.sync import SyncToAsync, ThreadSensitiveContext, sync_to_async

    async with ThreadSensitiveContext() as scope:
        try:
            return await work
        finally:
            if scope in SyncToAsync.context_to_thread_executor:  # A call without queries needs no thread.
                await sync_to_async(release_connections)(even_good=True)
