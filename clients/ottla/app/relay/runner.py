"""The relay of an outbox: a thread that publishes events while its process has the lease.

An *outbox* stores events in a database table. The *lease* is a row that elects one process to
publish them (lease.py). A *receipt* is committed with each Kafka transaction, and lists the
published rows (publisher.py). A *step* is one iteration of the relay's loop, and publishes at most
one transaction.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from confluent_kafka import KafkaException

from ottla.app import rights
from ottla.app.codecs import SchemaPending
from ottla.app.codecs.deferred import complete
from ottla.app.error_texts import describe_error, error_message
from ottla.app.errors import reason
from ottla.app.interfaces import Services
from ottla.app.relay.backlog import Backlog
from ottla.app.relay.lease import Candidate
from ottla.app.relay.publisher import Publisher, Refused, check_group_access, relay_rights
from ottla.app.relay.selection import Selection
from ottla.app.relay.tables import EVENTS, Event, Execute, Tables
from ottla.core.backoff import Backoff
from ottla.core.errors import ConfigError

logger = logging.getLogger("ottla.app")

LEASE_SECONDS: Final = 10.0
"""How long a lease must remain without a renewal before another relay takes it."""
_POLL_SECONDS: Final = 0.1
_FAILING_SECONDS: Final = 3.0
"""The relay reports a problem if its steps have failed for this long."""
_SILENT_SECONDS: Final = 15.0
"""The relay reports a problem if one step has lasted this long."""
_STOP_SECONDS_MAX: Final = 5.0
_START_SECONDS_MAX: Final = 5.0
"""How long a start waits for the first step, which shows whether the relay has its rights."""
_REACH_SECONDS: Final = 1.5
"""The wait ends after this time if the database or the cluster has not responded."""


class Relay:
    """A `Runner` for the outbox `app_name`.

    Its two threads call `execute`, and each calls `disconnect` to close its own connection.
    `database` is a label of the metrics. With `binds`, the lease is tied to this cluster, so that
    no relay publishes the outbox elsewhere. It is False for a test's cluster, since the database
    outlives that cluster.
    """

    def __init__(
        self,
        app_name: str,
        services: Services,
        execute: Execute,
        disconnect: Callable[[], None] = lambda: None,
        *,
        database: str = "",
        binds: bool = True,
    ) -> None:
        self._services = services
        self._tables = Tables(execute)
        self._disconnect = disconnect
        self._lease_name: str | None = None
        self._publisher: Publisher | None = None
        # `Selection` chooses the events of each transaction, and sets failing topics aside.
        self._selection = Selection(self._tables)
        self._error: str | None = None
        # True from `start` until the first step has ended.
        self._is_starting = False
        self._last_success_at = time.monotonic()
        # `_stopping` lets the relay send the remaining events. `_abandoned` ends it at once.
        self._stopping = threading.Event()
        self._abandoned = threading.Event()
        self._thread = threading.Thread(target=self._run, name="ottla-relay", daemon=True)
        self._candidate = Candidate(
            app_name, self._tables, services.connection, self._abandoned, binds=binds
        )
        self._backlog = Backlog(app_name, database, self._tables)
        self._backlog_thread = threading.Thread(
            target=self._backlog.watch,
            args=(self._stopping, disconnect),
            name="ottla-backlog",
            daemon=True,
        )

    async def start(self) -> None:
        """Start the threads. Raises ConfigError if the cluster refuses the relay's id or group.

        A refused topic does not fail the start, or one wrong event could keep the whole app down.
        """
        began_at = self._last_success_at = time.monotonic()
        self._is_starting = True
        self._thread.start()
        self._backlog_thread.start()
        while self._is_starting:
            has_cluster = self._candidate.cluster_id is not None
            if time.monotonic() - began_at > (
                _START_SECONDS_MAX if has_cluster else _REACH_SECONDS
            ):
                return
            await asyncio.sleep(0.01)
        if (error := self._error) is not None and rights.names_a_right(error):
            raise ConfigError(f"the relay of the outbox cannot start: {error}")

    async def stop(self, timeout: float) -> bool:
        """Stop after sending the remaining events, if time allows.

        Unsent events are safe in the table.
        """
        self._stopping.set()
        seconds = min(timeout, _STOP_SECONDS_MAX)
        try:
            if self._thread.is_alive():
                await asyncio.to_thread(self._thread.join, seconds * 0.6)
                self._abandoned.set()
                await asyncio.to_thread(self._thread.join, seconds * 0.3)
            if self._backlog_thread.is_alive():
                await asyncio.to_thread(self._backlog_thread.join, seconds * 0.1)
        finally:
            self._abandoned.set()
        return True

    def problem(self) -> str | None:
        seconds, error = time.monotonic() - self._last_success_at, self._error
        if error is not None and seconds > _FAILING_SECONDS:
            return f"the relay has failed for {seconds:.0f} s: {error}"
        if seconds > _SILENT_SECONDS:
            return f"the relay has waited {seconds:.0f} s for the database or the cluster"
        return self._selection.problem() or self._backlog.problem

    def _run(self) -> None:
        backoff = Backoff(first_ms=100, max_ms=2_000)
        while not self._abandoned.is_set():
            is_last_round = self._stopping.is_set()
            try:
                has_more = self._claim_lease_and_publish()
            except Exception as error:
                self._recover(error)
                has_more = self._is_starting = False
                self._stopping.wait(backoff.next_delay_seconds())
            else:
                if self._error is not None:
                    logger.info("the relay of the outbox works again")
                self._error, self._last_success_at = None, time.monotonic()
                self._is_starting = False
                backoff.reset()
            if not has_more:
                if is_last_round:
                    break
                self._stopping.wait(_POLL_SECONDS)
        self._close_publisher()
        with contextlib.suppress(Exception):  # the lease then expires
            self._candidate.release()
        with contextlib.suppress(Exception):
            self._disconnect()

    def _recover(self, error: Exception) -> None:
        """Log a failed step, and close the publisher and the database connection."""
        text, whole = describe_error(error), reason(error)  # `whole` may quote a key or a value
        if EVENTS in whole and ("does not exist" in whole or "no such table" in whole):
            text = "the tables of the outbox do not exist; run the migrations of your database"
        elif isinstance(error, TimeoutError) and not error.args:
            text = "the database did not respond in time"
        elif isinstance(error, KafkaException):
            needed = relay_rights(self._candidate.lease_name.rpartition("-")[0])
            if advice := rights.advice(self._services.connection, error.args[0], *needed):
                text = f"{error.args[0].str()}{advice}"
        if text != self._error and not self._abandoned.is_set():
            logger.warning("the relay of the outbox fails, and tries again: %s", text)
        self._error = text
        self._candidate.force_cluster_check()
        self._close_publisher()  # the next publisher reads from the receipts what was sent
        with contextlib.suppress(Exception):
            self._disconnect()

    def _claim_lease_and_publish(self) -> bool:
        """Claim the lease, and publish one transaction.

        Returns whether more events may be waiting.
        """
        if self._stopping.is_set():
            self._candidate.force_renewal()
        if (name := self._candidate.claim(LEASE_SECONDS)) != self._lease_name:
            self._close_publisher()
            self._lease_name, self._selection = name, Selection(self._tables)
        if name is None:
            if self._is_starting:
                lease_name = self._candidate.lease_name
                check_group_access(self._services.connection, lease_name, self._abandoned)
            return False
        if self._publisher is None:
            connection = self._services.connection
            self._publisher = Publisher(connection, name, self._tables, self._abandoned)
            self._publisher.open()
            self._services.registry.forget_if_other_cluster(self._candidate.cluster_id)
        self._publisher.serve_callbacks()
        if events := self._selection.next_events(self._candidate.scope, time.monotonic()):
            self._publish(self._publisher, events)
        # A guest holds another app's lease only to publish the events of release 0.3.0.
        elif self._candidate.is_guest and self._selection.problem() is None:
            self._candidate.release()
            return True
        return bool(events)

    def _publish(self, publisher: Publisher, events: list[Event]) -> None:
        """Publish the events before the first refused one, and update the selection."""
        prepared_events: list[Event] = []
        first = events[0]
        needs_leaders = first.key is not None and not self._selection.is_topic_healthy(first.topic)
        try:
            prepared_events.append(
                self._prepare_event(publisher, first, needs_leaders=needs_leaders)
            )
            # A later step handles a refused event, when that event is the first.
            with contextlib.suppress(Refused):
                for event in events[1:]:
                    prepared_events.append(self._prepare_event(publisher, event))
            # Renew the lease during the write. If the topic's leader does not respond, the lease
            # would otherwise expire and pass from process to process.
            publisher.publish(prepared_events, lambda: self._candidate.claim(LEASE_SECONDS))
        except Refused as error:
            if prepared_events:
                self._close_publisher()
                self._candidate.force_cluster_check()
            self._selection.on_refused(prepared_events or events[:1], error, time.monotonic())
            return
        self._selection.on_sent(prepared_events, time.monotonic())
        for topic, count in Counter(event.topic for event in prepared_events).items():
            for observer in self._services.observers:
                observer.sent(topic, count)

    def _prepare_event(
        self, publisher: Publisher, event: Event, *, needs_leaders: bool = False
    ) -> Event:
        """Return the event with its schema id. Raises Refused if a write could not succeed."""
        if event.damage is not None:
            raise Refused(f"the row is damaged: {event.damage}")
        if fault := publisher.why_topic_unusable(event.topic, needs_leaders=needs_leaders):
            raise Refused(f"the topic is unusable: {fault}", is_of_topic=True)
        # `requests` finds the schema id. The stored id is 0 if the registry was unavailable.
        if event.requests is None or event.value is None:
            return event
        registry, began_at = self._services.registry, time.monotonic()
        while True:
            try:
                return replace(event, value=complete(event.value, event.requests, registry))
            except SchemaPending as pending:
                if self._abandoned.is_set() or not registry.is_worth_waiting(began_at):
                    if any(event.value[1:5]) and not registry.is_of_cluster:
                        return event  # a separate registry keeps its ids if the cluster changes
                    raise Refused(str(pending), is_of_topic=True) from None
                pending.wait_sync()
            except Exception as error:
                raise Refused(f"its schema has no id: {error_message(error)}") from None

    def _close_publisher(self) -> None:
        publisher, self._publisher = self._publisher, None
        if publisher is not None:
            publisher.close()
