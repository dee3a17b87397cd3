"""Does for a task what Django does for a request. It is loaded only for functions that use Django."""

from __future__ import annotations

import logging
import os
import re
import sys
from collections.abc import Awaitable
from typing import TypeVar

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
    django.setup()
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


async def with_own_connections(work: Awaitable[T]) -> T:
    """Give an async call its own thread for the ORM, as an ASGI request has, and close that thread's connections."""
    from asgiref.sync import SyncToAsync, ThreadSensitiveContext, sync_to_async

    async with ThreadSensitiveContext() as scope:
        try:
            return await work
        finally:
            if scope in SyncToAsync.context_to_thread_executor:  # A call without queries needs no thread.
                await sync_to_async(release_connections)(even_good=True)
