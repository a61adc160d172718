"""The circuit breaker of one handler.

A *handler* is the user's function for a record. If a service that it uses is down, every record
would use up its retries and become a dead letter. The breaker prevents that by detecting such an
*outage*. This module does no I/O and reads no clock, and its times are monotonic seconds.

An *outage error*, such as a connection error, begins an outage. An *unknown error* is one that
causes.py can attribute neither to an outage nor to the record. Unknown errors begin an outage if
they occur for two different keys with no success between them. During an outage, failures do not
use up retries, and single calls, the *probes*, run until one succeeds.

If a record fails again after another call has succeeded, the record *fails alone*. The service
evidently works, so such a record begins no outage, and its failures use up its retries. Calls
overlap, so a success is compared only with the failures that happened before the successful call
started.

A few bad records can look like an outage, and would then stop the listener for ever. So some
records are *expendable*: they use up their retries despite the outage. The two records that began
the outage are expendable. Records with the same key run in order, so every good record may be
waiting behind a bad one, and no probe could succeed. A record with others waiting behind it, a
*blocker*, therefore also becomes expendable. This happens to the blockers one at a time and at
growing intervals.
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
"""The least number of undelayed probes for a share group.

A share group needs more, since it probes in delivery order and cannot jump to its newest record.
"""
_QUICK_PROBES_MAX: Final = 1_000
_HANGING_PROBE_SECONDS: Final = 60.0
"""If a probe lasts this long, the next probe starts without waiting for it."""
_BLOCKING_RECORD_WAIT_SECONDS: Final = (1.0, 10.0, 40.0, 160.0, 300.0)
"""The wait until a record that blocks others may be given up during an outage.

The index is the number of records that were given up without ending the outage.
"""
_OUTAGE_RESUMES_WITHIN_SECONDS: Final = 300.0
"""If an outage ended without a success, a failure within this time resumes the outage."""


@dataclass(slots=True, eq=False)
class FailureHistory:
    """The failure history of one record.

    `failures` and the times cover only outage errors and unknown errors, not errors of the record's
    data.
    """

    counted: int = 0
    """The failures that count against `retry`."""
    failures: int = 0
    had_outage_error: bool = False
    first_failed_at: float = math.inf
    failed_at: float = math.inf


class Breaker:
    """A circuit breaker, which is open during an outage."""

    def __init__(self, *, is_queue: bool = False) -> None:
        self._quick_probes_min = _QUEUE_QUICK_PROBES_MIN if is_queue else _QUICK_PROBES_MIN
        self.is_open = False
        self.opened_at = self._closed_at = self.probe_at = -math.inf
        # The number of probes in the current or latest outage. `probe_at` is when the next may
        # start.
        self.probes = 0
        self.quick_probes = 0
        """This many new records are tried without a delay, to get past a series of bad records."""
        self.abandoned_blockers = 0
        """How many records that blocked others were given up in this outage."""
        self._outage_trigger_histories: tuple[FailureHistory, ...] = ()
        """The records whose unknown errors began the outage."""
        self._probe_started_at: float | None = None
        self._backoff = Backoff(first_ms=100, max_ms=1000 * PROBE_SECONDS_MAX)
        self._blockers_expendable_at = math.inf
        self._succeeded_at = -math.inf
        """The latest start time of a call that succeeded."""
        self._suspect: tuple[Hashable, FailureHistory] | None = None
        """The latest record that failed outside an outage, with its key.

        If a record with another key fails next, with no success in between, an outage begins.
        """

    def admits(self, now: float) -> bool:
        """Return whether a call may start: always if closed, and otherwise if a probe is due."""
        return not self.is_open or now >= self.probe_at

    def is_at_fault(self, history: FailureHistory) -> bool | None:
        """Return whether the record itself is to blame for its latest failure.

        The result is False if an outage has begun since then, True if a call has succeeded since
        then, and None if neither has happened.
        """
        if self.opened_at >= history.failed_at:
            return False
        return True if self._succeeded_at > history.failed_at else None

    def on_start(self, now: float) -> None:
        """Note the start of a call, which is a probe if the breaker is open."""
        if self.is_open:
            self.probes += 1
            self._probe_started_at, self.probe_at = now, now + _HANGING_PROBE_SECONDS

    def on_end(self, started_at: float, now: float, *, is_success: bool) -> None:
        """Note the end of a call.

        Call this method before `on_failure`. If a probe ends with a data error, the next probe
        starts at once.
        """
        if started_at == self._probe_started_at:
            self.probe_at = now
        if is_success and started_at > self.opened_at:
            self._succeeded_at = max(self._succeeded_at, started_at)
            self.close(now)

    def on_failure(
        self,
        history: FailureHistory,
        key: Hashable,
        started_at: float,
        now: float,
        *,
        is_outage_error: bool,
    ) -> bool:
        """Note an outage error or an unknown error of a record.

        Returns whether the failure uses up one of the record's attempts. It does not during an
        outage, or if the call began before the last outage ended and may have failed because of
        that outage.
        """
        # The history begins at the record's first failure, and again at its first outage error.
        is_new = history.first_failed_at == math.inf or is_outage_error > history.had_outage_error
        if is_new:
            history.first_failed_at, history.had_outage_error = now, is_outage_error
        history.failed_at = now
        history.failures += 1
        fails_alone = self._succeeded_at > history.first_failed_at
        overlaps_last_outage = started_at < self._closed_at and (
            not fails_alone or started_at > self.opened_at
        )
        if not (self.is_open or fails_alone or overlaps_last_outage):
            # Compare with the previous failed record, unless a call has succeeded since it first
            # failed.
            suspect_key, suspect_history = self._suspect or (key, history)
            if suspect_history.first_failed_at < self._succeeded_at:
                suspect_key, suspect_history = key, history
            self._suspect = key, history
            if (
                self._succeeded_at < self.opened_at
                and now < self._closed_at + _OUTAGE_RESUMES_WITHIN_SECONDS
            ):
                # The last outage ended without a success, so resume it. On a quiet topic, records
                # fail one by one, and each would otherwise become a dead letter.
                self._open(now)
            elif is_outage_error or suspect_key != key:
                suspect_history.counted = self.abandoned_blockers = 0
                self._outage_trigger_histories, self._blockers_expendable_at = (
                    (suspect_history, history),
                    now + _BLOCKING_RECORD_WAIT_SECONDS[0],
                )
                self._open(now)
        # A probe has failed. Delay the next one, unless this was a quick probe with a new record.
        elif started_at == self._probe_started_at and not (
            is_new and self.probes < self.quick_probes
        ):
            self.probe_at = now + self._backoff.next_delay_seconds()
        # The service is evidently down, so blockers wait longest, and no other record is
        # expendable.
        if is_outage_error:
            self._outage_trigger_histories, self._blockers_expendable_at = (
                (),
                now + _BLOCKING_RECORD_WAIT_SECONDS[-1],
            )
        return not (self.is_open or overlaps_last_outage)

    def expendable_since(self, history: FailureHistory | None, *, blocks_others: bool) -> float:
        """Return the time from which the record uses up its retry delays despite the outage.
        Returns infinity if the record is not expendable.

        `history` is None if the record has had no attempt.
        """
        if history is not None and history in self._outage_trigger_histories:
            return history.first_failed_at
        if not blocks_others:
            return math.inf
        return (
            self._blockers_expendable_at
            if history is None
            else max(self._blockers_expendable_at, history.first_failed_at)
        )

    def on_overdue(self, started_at: float, now: float) -> None:
        """Note that an expendable record failed again after all its retry delays had passed.

        The next probe starts at once.
        """
        if started_at == self._probe_started_at:
            self.probe_at = now

    def on_blocker_abandoned(self, history: FailureHistory, now: float) -> None:
        """Note that a record that blocked others is given up.

        The two records that began the outage count as one.
        """
        self.abandoned_blockers = (
            max(self.abandoned_blockers, 1)
            if history in self._outage_trigger_histories
            else self.abandoned_blockers + 1
        )
        self._blockers_expendable_at = (
            now
            + _BLOCKING_RECORD_WAIT_SECONDS[
                min(self.abandoned_blockers, len(_BLOCKING_RECORD_WAIT_SECONDS) - 1)
            ]
        )

    def _open(self, now: float) -> None:
        """Begin an outage. If the last one has only just ended, allow more quick probes."""
        wanted_probes = 4 * self.probes if now < self._closed_at + PROBE_SECONDS_MAX else 0
        self.quick_probes = min(max(wanted_probes, self._quick_probes_min), _QUICK_PROBES_MAX)
        self.is_open, self.opened_at, self.probe_at = True, now, now
        self.probes, self._suspect = 0, None
        self._backoff.reset()

    def close(self, now: float) -> None:
        """End the outage, if there is one."""
        if self.is_open:
            self.is_open, self._closed_at, self._probe_started_at = False, now, None
