"""Runs a statement in the transaction of a database library. The program has loaded that, so this imports none."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from ._host import _is

_SQLALCHEMY = [("sqlalchemy.orm", "Session"), ("sqlalchemy.orm", "scoped_session"), ("sqlalchemy.engine", "Connection")]
_ASYNC_SQLALCHEMY = [("sqlalchemy.ext.asyncio", name) for name in ("AsyncSession", "async_scoped_session", "AsyncConnection")]
_DJANGO = [("django.db.backends.base.base", "BaseDatabaseWrapper"), ("django.utils.connection", "ConnectionProxy")]
_CURSORS = [("psycopg", "Cursor"), ("psycopg", "AsyncCursor"), ("psycopg2.extensions", "cursor")]


@dataclass
class Execute:
    """A step of _sync_and_async, which runs a statement that ends in rows of values."""

    tx: Any
    head: str
    rows: Sequence[Sequence[object]]

    def run(self) -> None:
        tx = self._connection()
        if _is_any(tx, _SQLALCHEMY):
            tx.execute(*self._for_sqlalchemy())
        elif _is(tx, "psycopg", "Connection"):
            with sys.modules["psycopg"].Cursor(tx) as cursor:  # The connection's own kind of cursor may have other placeholders.
                cursor.execute(*self._bound("%({})s"), prepare=False)
        elif _is(tx, "psycopg2.extensions", "connection") or _is_any(tx, _DJANGO):
            if getattr(tx, "vendor", "postgresql") != "postgresql":
                raise TypeError(f"tx is a connection to {tx.vendor}, but an outbox needs PostgreSQL")
            with tx.cursor() as cursor:
                cursor.execute(*self._bound("%({})s"))
        else:
            raise self._refusal("a blocking", "for an async one, use asubmit or asubmit_all")

    async def arun(self) -> None:
        tx = self._connection()
        if _is_any(tx, _ASYNC_SQLALCHEMY):
            await tx.execute(*self._for_sqlalchemy())
        elif _is(tx, "psycopg", "AsyncConnection"):
            async with sys.modules["psycopg"].AsyncCursor(tx) as cursor:
                await cursor.execute(*self._bound("%({})s"), prepare=False)
        elif _is_any(tx, _DJANGO):
            alias, connections = tx.alias, sys.modules["django.db"].connections
            await on_djangos_thread(lambda: Execute(connections[alias], self.head, self.rows).run())
        else:
            raise self._refusal("an async", "for a blocking one, use submit or submit_all")

    def _connection(self) -> Any:
        """A cursor that is given keeps its results."""
        return self.tx.connection if _is_any(self.tx, _CURSORS) else self.tx

    def _bound(self, placeholder: str) -> tuple[str, dict[str, object]]:
        rows = [{f"p{i}_{j}": value for j, value in enumerate(row)} for i, row in enumerate(self.rows)]
        statement = self.head + ", ".join(f"({', '.join(map(placeholder.format, row))})" for row in rows)
        return statement, {name: value for row in rows for name, value in row.items()}

    def _for_sqlalchemy(self) -> tuple[object, dict[str, object]]:
        statement, values = self._bound(":{}")
        return sys.modules["sqlalchemy"].text(statement), values

    def _refusal(self, kind: str, remedy: str) -> TypeError:
        given = f"{type(self.tx).__module__}.{type(self.tx).__name__}"
        return TypeError(f"tx must be {kind} connection, cursor or session of psycopg or SQLAlchemy, or Django's connection, not {given}; {remedy}")


async def on_djangos_thread(work: Callable[[], object]) -> object:
    """Run blocking work where Django's async code has its connections."""
    return await sys.modules["asgiref.sync"].sync_to_async(work)()


def _is_any(value: object, classes: Sequence[tuple[str, str]]) -> bool:
    return any(_is(value, module, name) for module, name in classes)
