"""The circuit breaker of one handler. No I/O, no clock; times are monotonic seconds.

An error of a connection begins an outage. So do unknown errors of two keys with no success between
them. Failures then do not count, and single calls probe until one succeeds.

A record that fails again after a success fails alone. It begins no outage, and its failures count.
Calls overlap, so a success says something only about the failures before its start.

Unknown errors may also come from bad records, so a few records are *expendable*: they use up their
retries despite the outage. These are the two that began it. Further bad records can block the keys
of all good ones, so single records that block others follow, at growing intervals.
"""

from __future__ import annotations

import math
from collections.abc import Hashable
from dataclasses import dataclass
from typing import Final

from ottla.core.backoff import Backoff

PROBE_SECONDS_MAX: Final = 10
_QUICK_PROBES_MIN: Final = 10
_QUEUE_QUICK_PROBES_MIN: Final = 25
"""A queue probes in the order of delivery, and cannot jump to its newest record."""
_QUICK_PROBES_MAX: Final = 1_000
_HANGING_PROBE_SECONDS: Final = 60.0
"""After this time, the next probe starts beside the one in progress."""
_STUCK_SECONDS: Final = (1.0, 10.0, 40.0, 160.0, 300.0)
"""The wait until a blocking record is expendable, by the number that were given up in vain."""
_RELAPSE_SECONDS: Final = 300.0
"""An outage that ended without a success continues at a failure within this time."""


@dataclass(slots=True, eq=False)
class Case:
    """The failures of one record. The times are of those that an outage may have caused."""

    counted: int = 0
    """The failures that count against `retry`."""
    failures: int = 0
    had_outage_error: bool = False
    first_failed_at: float = math.inf
    failed_at: float = math.inf


class Breaker:
    """It is open during an outage."""

    def __init__(self, *, is_queue: bool = False) -> None:
        self._quick_probes_min = _QUEUE_QUICK_PROBES_MIN if is_queue else _QUICK_PROBES_MIN
        self.is_open = False
        self.opened_at = self._closed_at = self.probe_at = -math.inf
        self.probes = 0
        self.quick_probes = 0
        """This many new records probe without a delay, to pass a run of poison records."""
        self.unblocked = 0
        """How many records that blocked others were given up in this outage."""
        self._first_cases: tuple[Case, ...] = ()
        """The records whose unknown errors began the outage."""
        self._probe_started_at: float | None = None
        self._backoff = Backoff(first_ms=100, max_ms=1000 * PROBE_SECONDS_MAX)
        self._stuck_at = math.inf
        self._succeeded_at = -math.inf
        """The latest start of a call that succeeded."""
        self._suspect: tuple[Hashable, Case] | None = None
        """The latest record that began to fail, with its key."""

    def admits(self, now: float) -> bool:
        return not self.is_open or now >= self.probe_at

    def is_at_fault(self, case: Case) -> bool | None:
        """Whether a success or an outage has followed the latest failure. None: neither has."""
        if self.opened_at >= case.failed_at:
            return False
        return True if self._succeeded_at > case.failed_at else None

    def on_start(self, now: float) -> None:
        if self.is_open:
            self.probes += 1
            self._probe_started_at, self.probe_at = now, now + _HANGING_PROBE_SECONDS

    def on_end(self, started_at: float, now: float, *, is_success: bool) -> None:
        """Precedes `on_failure`. After a probe with an error of data, the next starts at once."""
        if started_at == self._probe_started_at:
            self.probe_at = now
        if is_success and started_at > self.opened_at:
            self._succeeded_at = max(self._succeeded_at, started_at)
            self.close(now)

    def on_failure(
        self, case: Case, key: Hashable, started_at: float, now: float, *, is_outage_error: bool
    ) -> bool:
        """A record has had an error of an outage, or an unknown one. Return whether it counts."""
        is_new = case.first_failed_at == math.inf or is_outage_error > case.had_outage_error
        if is_new:
            case.first_failed_at, case.had_outage_error = now, is_outage_error
        case.failed_at = now
        case.failures += 1
        is_alone = self._succeeded_at > case.first_failed_at
        is_late = started_at < self._closed_at and (not is_alone or started_at > self.opened_at)
        if not (self.is_open or is_alone or is_late):
            other_key, other = self._suspect or (key, case)
            if other.first_failed_at < self._succeeded_at:
                other_key, other = key, case
            self._suspect = key, case
            if self._succeeded_at < self.opened_at and now < self._closed_at + _RELAPSE_SECONDS:
                self._open(now)  # or an outage would cost every record of a quiet topic
            elif is_outage_error or other_key != key:
                other.counted = self.unblocked = 0
                self._first_cases, self._stuck_at = (other, case), now + _STUCK_SECONDS[0]
                self._open(now)
        elif started_at == self._probe_started_at and not (
            is_new and self.probes < self.quick_probes
        ):
            self.probe_at = now + self._backoff.next_seconds()
        if is_outage_error:
            self._first_cases, self._stuck_at = (), now + _STUCK_SECONDS[-1]
        return not (self.is_open or is_late)

    def expendable_since(self, case: Case | None, *, blocks_others: bool) -> float:
        """When the time of a record's retries began to run, or infinity. None: it is untried."""
        if case is not None and case in self._first_cases:
            return case.first_failed_at
        if not blocks_others:
            return math.inf
        return self._stuck_at if case is None else max(self._stuck_at, case.first_failed_at)

    def on_overdue(self, started_at: float, now: float) -> None:
        """An expendable record has failed after the time of its retries. No delay follows."""
        if started_at == self._probe_started_at:
            self.probe_at = now

    def on_unblocked(self, case: Case, now: float) -> None:
        """A record that blocked others is given up. The first two count as one."""
        self.unblocked = max(self.unblocked, 1) if case in self._first_cases else self.unblocked + 1
        self._stuck_at = now + _STUCK_SECONDS[min(self.unblocked, len(_STUCK_SECONDS) - 1)]

    def _open(self, now: float) -> None:
        wanted = 4 * self.probes if now < self._closed_at + PROBE_SECONDS_MAX else 0
        self.quick_probes = min(max(wanted, self._quick_probes_min), _QUICK_PROBES_MAX)
        self.is_open, self.opened_at, self.probe_at = True, now, now
        self.probes, self._suspect = 0, None
        self._backoff.reset()

    def close(self, now: float) -> None:
        if self.is_open:
            self.is_open, self._closed_at, self._probe_started_at = False, now, None


# The names of 0.3.0.
Detector = Breaker
PLAUSIBLE_KEYS = THRESHOLD_KEYS_MIN = 2
