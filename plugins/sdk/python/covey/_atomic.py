"""Makes the submissions and the schedules of tasks part of Django's transaction.atomic(). It never loads Django itself."""

from __future__ import annotations

import contextvars
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from . import _host
from ._calls import _Storer
from ._drivers import on_djangos_thread
from ._errors import Error
from ._options_gen import MAX_BODY
from ._packed import _Submission
from ._platform import _is_in_memory

# The alias and the name of each database that is known to have an outbox. Any other may get one by a migration.
_with_outbox: set[tuple[str, str]] = set()


def with_default(task: str, options: dict[str, Any]) -> dict[str, Any]:
    """Add the transaction of the enclosing atomic() to the options of a submission."""
    return {**options, "tx": _enclosing()} if _may_join(task, options) else options


async def awith_default(task: str, options: dict[str, Any]) -> dict[str, Any]:
    """The async version of with_default."""
    return {**options, "tx": await on_djangos_thread(_enclosing)} if _may_join(task, options) else options


Action = Callable[[], object]


def defer(task: str, options: Mapping[str, object], key: str, change: Action, check: Action = lambda: None) -> bool:
    """Leave the change of a schedule to the commit of the enclosing atomic(), and return whether there is one. No outbox takes schedules.

    check runs first, because an error after the commit reaches nobody.
    """
    connection = _in_atomic() if _may_join(task, options) else None
    if connection is not None:
        check()
        connection.on_commit(_after_commit(change, lambda _: f"the schedule {key!r} of {task} may not be changed"))
    return connection is not None


async def adefer(task: str, options: Mapping[str, object], key: str, change: Action, check: Action = lambda: None) -> bool:
    """The async version of defer."""
    return _may_join(task, options) and bool(await on_djangos_thread(lambda: defer(task, options, key, change, check)))


def _may_join(task: str, options: Mapping[str, object]) -> bool:
    if "django.db" not in sys.modules or not sys.modules["django.conf"].settings.configured:
        return False
    is_decided = "tx" in options or options.get("retry_id")
    return not is_decided and not _is_in_memory(task)


def _enclosing() -> object:
    """Return the tx for this thread, or None."""
    connection = _in_atomic()
    return connection if connection is None or _has_outbox(connection) else OnCommit(connection)


def _in_atomic() -> Any:
    """Return this thread's connection with a transaction, or None. Among several, the default one counts, or else the first."""
    active = [one for one in sys.modules["django.db"].connections.all() if one.in_atomic_block]
    return min(active, key=lambda one: one.alias != "default", default=None)


def _has_outbox(connection: Any) -> bool:
    database = connection.alias, connection.settings_dict["NAME"]
    if connection.vendor == "postgresql" and database not in _with_outbox:
        with connection.cursor() as cursor:
            cursor.execute("SELECT to_regclass('covey_outbox') IS NOT NULL")  # A query of a missing table would abort the transaction.
            if cursor.fetchone()[0]:
                _with_outbox.add(database)
    return database in _with_outbox


@dataclass
class OnCommit:
    """The tx of a database without an outbox."""

    connection: Any

    def storing(self, remote: Any, name: str, calls: Sequence[_Submission], attributes: Mapping[str, object] | None) -> _Register:
        """Return the step that has the calls stored under their ids after the commit."""
        is_host_call = remote is None and _host._node is not None
        if is_host_call and any(len(call.body) > MAX_BODY for call in calls):  # Only a host call with many calls can name their ids.
            remedy = "create an outbox, or submit with tx=False from transaction.on_commit"
            raise Error("TooLarge", f"in a function, a payload that waits for a commit can have {MAX_BODY} bytes; {remedy}", platform=True)
        attributes = {key: str(value) for key, value in (attributes or {}).items()}

        def loss(err: Error) -> str:
            return f"these calls of {name} may not be stored: " + ", ".join(call.id for call, stored in zip(calls, err.ids) if not stored)

        return _Register(self.connection, _after_commit(lambda: _Storer(remote).store(name, calls, attributes), loss))


def _after_commit(work: Callable[[], object], loss: Callable[[Error], str]) -> Callable[[], None]:
    """Return the callback for on_commit. If work fails, it logs what loss says about the error."""
    context = contextvars.copy_context()  # It has the running call and the current span.

    def callback() -> None:
        try:
            context.run(work)
        except Error as err:  # It would skip the transaction's later callbacks, and look like a failed commit.
            import logging

            logging.getLogger("covey").exception("the transaction is committed, but %s", loss(err))

    return callback


@dataclass
class _Register:
    """A step of _sync_and_async."""

    connection: Any
    callback: Callable[[], None]

    def run(self) -> None:
        self.connection.on_commit(self.callback)

    async def arun(self) -> None:
        await on_djangos_thread(self.run)
