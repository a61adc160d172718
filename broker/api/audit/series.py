"""Merges audit events that a client repeats all the time: offset commits, logins and reads.

A *series* is a set of equal events. Its first few events get a line each. Later events are
*joined*: they are only counted, and one line reports them at the end of each *period*. The queue
(audit_queue.py) ends a period about once a minute. This module does no I/O and reads no clock.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, replace
from typing import Final

from broker.api.audit.entry import AuditEntry

EVENTS_WITH_OWN_LINE_MAX: Final = 5
"""How many events at the start of a series have a line each."""
OPEN_SERIES_MAX: Final = 1_000
"""The most open series. Beyond this limit, each event of a further series has its own line."""


@dataclass(slots=True)
class _OpenSeries:
    separate_lines_left: int = EVENTS_WITH_OWN_LINE_MAX
    count: int = 0
    """The number of events in this period that have no line yet. `last` is the last of them."""
    last: AuditEntry | None = None
    timestamp_ms: int = 0


class EventSeries:
    """The open series.

    A series is closed at the end of a period in which none of its events was joined.
    """

    __slots__ = ("_open",)

    def __init__(self) -> None:
        self._open: dict[tuple[AuditEntry, Hashable], _OpenSeries] = {}

    def __len__(self) -> int:
        return len(self._open)

    def join(self, entry: AuditEntry, timestamp_ms: int) -> bool:
        """Add an event to its series, and return whether it is counted there. If not, it needs its
        own line.
        """
        key = entry, entry.series
        series = self._open.get(key)
        if series is None:
            if len(self._open) >= OPEN_SERIES_MAX:
                return False
            series = self._open[key] = _OpenSeries()
        if series.separate_lines_left:
            series.separate_lines_left -= 1
            return False
        series.count += 1
        if series.last is not None:
            entry = _with_previous_offsets_of(series.last, entry)
        series.last, series.timestamp_ms = entry, timestamp_ms
        return True

    def end_period(self, node_id: int) -> list[bytes]:
        """End the period, and return a line for each series with joined events.

        The line shows the last event, the number of events, and the offsets before the first.
        """
        lines = []
        for key, series in [*self._open.items()]:
            if series.last is None:
                del self._open[key]
            else:
                lines.append(series.last.line(series.timestamp_ms, node_id, series.count))
                self._open[key] = _OpenSeries(separate_lines_left=0)
        return lines


def _with_previous_offsets_of(earlier: AuditEntry, entry: AuditEntry) -> AuditEntry:
    """Return `entry` with the offsets that `earlier` has replaced, or with none if it has none."""
    if not entry.change or not earlier.change:
        return entry
    change = {key: value for key, value in entry.change.items() if key != "previous_offsets"}
    if "previous_offsets" in earlier.change:
        change["previous_offsets"] = earlier.change["previous_offsets"]
    return replace(entry, change=change)
