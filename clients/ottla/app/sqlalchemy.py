"""An outbox for SQLAlchemy: an event is sent if, and only if, its transaction commits.

`Outbox.send` inserts the event into a table. The *relay*, a background thread of the app, publishes
the committed rows to the cluster and deletes them.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Final, overload

import sqlalchemy as sql
from sqlalchemy.orm import Session, scoped_session

from ottla.app.application import App
from ottla.app.codecs import Format
from ottla.app.interfaces import Services
from ottla.app.outbox_types import remember_type
from ottla.app.records import Headers, Key
from ottla.app.relay.runner import Relay
from ottla.app.relay.tables import EVENTS, LEASE, Execute, NewEvent

if TYPE_CHECKING:  # the library is optional
    from sqlalchemy.ext.asyncio import (
        AsyncConnection,
        AsyncEngine,
        AsyncSession,
        async_scoped_session,
    )

__all__ = ["Outbox"]

_STATEMENT_SECONDS_MAX: Final = 30.0


class Outbox:
    """Adds two tables to `metadata`, and a relay to `app` that starts and stops with it.

    Create the tables as you create your own: with `metadata.create_all`, or with Alembic.
    A relay sends only the events of outboxes with its `name`, by default the name of the app.
    """

    def __init__(
        self,
        app: App,
        engine: sql.Engine | AsyncEngine,
        metadata: sql.MetaData,
        *,
        name: str | None = None,
    ) -> None:
        if not isinstance(getattr(engine, "sync_engine", engine), sql.Engine):
            raise TypeError(f"an outbox needs an Engine or AsyncEngine, not {engine!r}")
        self.engine = engine
        """The engine that the relay uses from the next start on. A test may replace it."""
        self._app = app
        self._table = _define_tables(metadata)
        place = filter(None, (engine.url.host, engine.url.port, engine.url.database))
        self._database = ":".join(map(str, place))
        self._name = name or app.name
        title = "outbox" if self._name == app.name else f"outbox {name}"
        app._add_runner(f"{title} of {self._database}", self._create_relay)
        app._outbox_names.append(self._name)

    @overload
    def send(
        self,
        session: Session | scoped_session[Any] | sql.Connection,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
        format: Format | None = None,
    ) -> None: ...

    @overload
    def send(
        self,
        session: AsyncSession | async_scoped_session[Any] | AsyncConnection,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
        format: Format | None = None,
    ) -> Coroutine[Any, Any, None]: ...

    def send(
        self,
        session: Any,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
        format: Format | None = None,
    ) -> Coroutine[Any, Any, None] | None:
        """Write an event in the session's transaction. Await this if the session is async.

        The other arguments are those of `App.send`. The session is flushed first, which locks its
        changed rows before the event gets its id. If two transactions change the same row, their
        events are thus published in the order of the changes.
        """
        event = NewEvent(self._app, topic, value, key, headers, timestamp_ms, format, self._name)
        if isinstance(session, Session | scoped_session | sql.Connection):
            row = event.build_row_blocking()
            remember_type(row, value, format)
            if not isinstance(session, sql.Connection):
                session.flush()
            session.execute(self._table.insert(), row)
            return None
        if type(session).__module__.startswith("asyncpg") or not hasattr(session, "execute"):
            raise TypeError(
                "the first argument of send is the Session or Connection of SQLAlchemy that has "
                f"your transaction, not {type(session).__name__}"
            )
        return self._send_async(session, event)

    async def _send_async(self, session: Any, event: NewEvent) -> None:
        row = await event.row()
        remember_type(row, event.value, event.format)
        if hasattr(session, "flush"):
            await session.flush()
        await session.execute(self._table.insert(), row)

    def _create_relay(self, services: Services) -> Relay:
        # Outside tests, the relay binds the outbox to its cluster, so that no other receives its
        # events.
        execute, binds = self._make_execute_function(), self._app._destination.redirect is None
        return Relay(self._name, services, execute, database=self._database, binds=binds)

    def _make_execute_function(self) -> Execute:
        """Return the blocking function with which the relay's threads run SQL statements."""
        engine = self.engine
        if isinstance(engine, sql.Engine):
            return functools.partial(_execute_sync, engine)
        loop = asyncio.get_running_loop()  # the pool's connections belong to this loop

        async def execute(statement: str, parameters: dict[str, Any]) -> Sequence[Any]:
            async with asyncio.timeout(_STATEMENT_SECONDS_MAX), engine.connect() as connection:
                return await connection.run_sync(_execute, statement, parameters)

        def execute_on_loop(statement: str, parameters: dict[str, Any]) -> Sequence[Any]:
            running = asyncio.run_coroutine_threadsafe(execute(statement, parameters), loop)
            return running.result(2 * _STATEMENT_SECONDS_MAX)

        return execute_on_loop


def _execute_sync(engine: sql.Engine, statement: str, parameters: dict[str, Any]) -> Sequence[Any]:
    with engine.connect() as connection:
        return _execute(connection, statement, parameters)


def _execute(
    connection: sql.Connection, statement: str, parameters: dict[str, Any]
) -> Sequence[Any]:
    connection.execution_options(isolation_level="AUTOCOMMIT")
    result = connection.execute(sql.text(statement), parameters)
    return result.all() if result.returns_rows else []


def _define_tables(metadata: sql.MetaData) -> sql.Table:
    """Define the outbox tables, and return the table of events.

    The tables are in the default schema, where the relay's statements find them.
    """
    sql.Table(
        LEASE,
        metadata,
        sql.Column("id", sql.Integer, primary_key=True, autoincrement=False),
        sql.Column("name", sql.String(255), nullable=False),
        sql.Column("owner", sql.String(32), nullable=False),
        sql.Column("beat", sql.BigInteger, nullable=False),
        schema=sql.BLANK_SCHEMA,
        keep_existing=True,
    )
    return sql.Table(
        EVENTS,
        metadata,
        sql.Column("id", sql.BigInteger().with_variant(sql.Integer, "sqlite"), primary_key=True),
        sql.Column("event_id", sql.String(36), nullable=False),
        sql.Column("topic", sql.String(249), nullable=False),
        sql.Column("record_key", sql.LargeBinary),
        sql.Column("record_value", sql.LargeBinary),
        sql.Column("headers", sql.Text, nullable=False),
        sql.Column("timestamp_ms", sql.BigInteger),
        schema=sql.BLANK_SCHEMA,
        keep_existing=True,
        sqlite_autoincrement=True,
    )
