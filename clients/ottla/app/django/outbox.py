"""An outbox for Django: an event is sent if, and only if, its transaction commits.

`Outbox.send` inserts the event into a table. The *relay*, a background thread of the app, publishes
the committed rows to the cluster and deletes them.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections
from django.db.transaction import TransactionManagementError

from ottla.app.application import App
from ottla.app.codecs import Format
from ottla.app.interfaces import Services
from ottla.app.outbox_types import remember_type
from ottla.app.records import Headers, Key
from ottla.app.relay.runner import Relay
from ottla.app.relay.tables import INSERT, NewEvent


class Outbox:
    """Adds a relay for the database `using` to `app`. The relay starts and stops with the app.

    A relay sends only the events of outboxes with its `name`, by default the name of the app.
    """

    def __init__(self, app: App, *, using: str = DEFAULT_DB_ALIAS, name: str | None = None) -> None:
        self._app = app
        self._using = using
        self._name = name or app.name
        title = "outbox" if self._name == app.name else f"outbox {name}"
        app._add_runner(f"{title} of {using}", self._create_relay)
        app._outbox_names.append(self._name)

    def send(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
        format: Format | None = None,
    ) -> None:
        """Write an event in the current transaction. The arguments are those of `App.send`."""
        connection = connections[self._using]
        if not connection.in_atomic_block and connection.get_autocommit():
            raise TransactionManagementError(
                f"the event for topic {topic} belongs to no transaction; put your changes and "
                f"outbox.send inside 'with transaction.atomic(using={self._using!r})'"
            )
        event = NewEvent(self._app, topic, value, key, headers, timestamp_ms, format, self._name)
        row = event.build_row_blocking()
        remember_type(row, value, format)
        self._execute(INSERT, row)

    def _create_relay(self, services: Services) -> Relay:
        return Relay(
            self._name,
            services,
            self._relay_execute,
            self._disconnect,
            database=self._using,
            binds=self._app._destination.redirect is None,
        )

    def _relay_execute(self, statement: str, parameters: dict[str, Any]) -> Sequence[Any]:
        connection = connections[self._using]
        if not connection.get_autocommit():
            connection.set_autocommit(True)
        connection.queries_log.clear()
        return self._execute(statement, parameters)

    def _execute(self, statement: str, parameters: dict[str, Any]) -> Sequence[Any]:
        with connections[self._using].cursor() as cursor:
            cursor.execute(re.sub(r":(\w+)", r"%(\1)s", statement), parameters or None)
            return cursor.fetchall() if cursor.description else []

    def _disconnect(self) -> None:
        connections[self._using].close()
