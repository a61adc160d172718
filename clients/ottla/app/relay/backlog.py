"""Measures the events that wait in an outbox, on a thread that never waits for the cluster.

An *outbox* stores events in a database table until its *relay* publishes them. Several outboxes can
share the table. Each has a *lease*, a row that its active relay renews. An event is *orphaned* if
no relay renews the lease of its outbox. A `Scope` selects the events of one outbox, and a `Stamp`
has an event's outbox and time.
"""

from __future__ import annotations

import contextlib
import logging
import math
import threading
import time
from collections.abc import Callable
from typing import Final

from prometheus_client import Gauge

from ottla.app.relay.tables import EVENTS, Lease, Scope, Stamp, Tables

logger = logging.getLogger("ottla.app")

_LABELS: Final = ("outbox", "database")
_EVENTS_GAUGE = Gauge("ottla_app_outbox_events", "Events that wait in the outbox.", _LABELS)
_AGE_GAUGE = Gauge(
    "ottla_app_outbox_age_seconds", "How long the first of them has waited.", _LABELS
)
_INTERVAL_SECONDS_MIN: Final = 5.0
_INTERVAL_SECONDS_MAX: Final = 60.0
_INTERVAL_TO_QUERY_TIME_RATIO: Final = 20
"""The interval between measurements is this multiple of a measurement's duration.

Counting reads the whole table.
"""
_ORPHANED_SECONDS: Final = 60.0


class Backlog:
    """Exports the number and the age of an outbox's unsent events as metrics."""

    def __init__(self, name: str, database: str, tables: Tables) -> None:
        self._name = name
        self._labels = (name, database)
        self._tables = tables
        self._started_at = time.monotonic()
        self._seen_at: dict[Lease, float] = {}
        """When each lease was first seen in its present state."""
        self._oldest_orphan: Stamp | None = None
        self._orphan_seen_at = self._started_at
        self.problem: str | None = None
        """The description of events that no relay sends, or None.

        Any thread may read this field.
        """

    def watch(self, stopping: threading.Event, disconnect: Callable[[], None]) -> None:
        """Update the metrics until `stopping` is set.

        `disconnect` closes the database connection.
        """
        while not stopping.is_set():
            began_at = time.monotonic()
            try:
                values = self._measure_count_and_age()
            except Exception:  # the relay reports the errors of the database
                values = math.nan, math.nan
            for gauge, value in zip((_EVENTS_GAUGE, _AGE_GAUGE), values, strict=True):
                gauge.labels(*self._labels).set(value)
            with contextlib.suppress(Exception):
                disconnect()
            seconds = _INTERVAL_TO_QUERY_TIME_RATIO * (time.monotonic() - began_at)
            stopping.wait(min(max(seconds, _INTERVAL_SECONDS_MIN), _INTERVAL_SECONDS_MAX))
        for gauge in (_EVENTS_GAUGE, _AGE_GAUGE):
            with contextlib.suppress(KeyError):
                gauge.remove(*self._labels)

    def _measure_count_and_age(self) -> tuple[float, float]:
        """Update `problem`, and return the number of waiting events and the oldest one's age in
        seconds.
        """
        leases = self._tables.leases()
        # Events without an outbox name belong to the outbox that has the table's first lease.
        first_lease = next((lease for lease in leases if lease.is_first), None)
        scope = Scope(
            self._name,
            includes_unnamed_events=first_lease is None or first_lease.belongs_to(self._name),
        )
        problem = self._find_orphaned_events(scope, leases)
        if problem not in (None, self.problem):
            logger.warning("%s", problem)
        self.problem = problem
        oldest_event = self._tables.first(scope)
        return (
            (0, 0) if oldest_event is None else (self._tables.count(scope), self._age(oldest_event))
        )

    def _find_orphaned_events(self, own_scope: Scope, leases: list[Lease]) -> str | None:
        """Describe an event that waits while nobody renews the lease of its outbox."""
        now = time.monotonic()
        self._seen_at = {lease: self._seen_at.get(lease, now) for lease in leases}
        relayed = [
            Scope(lease.outbox, includes_unnamed_events=lease.is_first)
            for lease, seen_at in self._seen_at.items()
            if lease.owner and now - seen_at < _ORPHANED_SECONDS
        ]
        # Find the oldest event outside this outbox and all outboxes with a live relay.
        orphan = self._tables.first(own_scope, *relayed, is_outside=True)
        if orphan != self._oldest_orphan:
            self._oldest_orphan, self._orphan_seen_at = orphan, now
        # Measure the wait on the local clock, since the clock of the event's writer can be wrong.
        if orphan is None or now - self._orphan_seen_at < _ORPHANED_SECONDS:
            return None
        name = orphan.outbox or (leases[0].outbox if leases else self._name)
        return (
            f"events of the outbox {name!r} wait in {EVENTS}, and no app sends them; run their "
            f"app, or add Outbox(..., name={name!r}) to this one"
        )

    def _age(self, stamp: Stamp) -> float:
        if stamp.timestamp_ms is None:  # 0.3.0 stores no time
            return time.monotonic() - self._started_at
        return max(time.time() - stamp.timestamp_ms / 1000, 0)
