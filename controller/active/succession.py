"""Decides when the active controller hands over to a voter that more brokers reach. Pure.

A *voter* is a controller in the Raft quorum. In a *handover*, the active controller resigns and
asks a particular voter to succeed it.

A broker *searches* while it has no session, or while a response is overdue: it asks every
controller for the active one, about ten times a second. Each controller records which brokers
search, and reports that to the leader of the quorum with its Raft responses. A report therefore
proves two things: these brokers are alive, and they reach that voter.

The active controller has *lost* a broker that it does not hear, but that another voter reports. It
hands over if it has lost more brokers than it hears. Dead brokers count on neither side. The
successor hears more brokers than its predecessor, so a lasting fault causes one handover.

In a *tie*, the controller has lost as many brokers as it hears. Brokers with a session do not
search, so it is unknown whether they reach the other voter too. The controller hands over to find
out. If the leadership is handed back, the controller keeps it for as long as the tie lasts. A
lasting tie therefore causes at most one handover for each voter.

The controller hands over only if it would otherwise fence a broker, or if a lost broker is already
fenced or unregistered. A machine or a link that is slow but causes no fencing causes no handover
either.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final, NamedTuple

REPEATED_SEARCH_WINDOW_MS: Final = 1_000
"""A broker searches if it asks twice within this time. The second request shows that it has
received the first response."""
SEARCHING_BROKERS_MAX: Final = 1_000
HANDOVER_BACKOFF_MS_MIN: Final = 2_000
HANDOVER_BACKOFF_MS_MAX: Final = 64_000
"""The pause after a handover doubles up to this time, in case a changing fault causes one handover
after another.
"""
HANDOVER_BACKOFF_RESET_MS: Final = 20_000
"""If no handover is needed for this long after a pause, the next pause is short again."""
HAND_BACK_WINDOW_MS: Final = 600_000
"""A controller that is asked to lead within this time after its handover in a tie assumes that the
handover has not helped. The time covers the longest pause of each other voter.
"""


class BrokersSeekingController:
    """The brokers that ask this controller for the active one."""

    def __init__(self) -> None:
        self._asked_ms: dict[int, int] = {}
        self._repeated_ms: dict[int, int] = {}

    def note(self, broker_id: int, now_ms: int) -> None:
        """Record that a broker has asked this controller which controller is active."""
        if (
            now_ms - self._asked_ms.get(broker_id, now_ms - REPEATED_SEARCH_WINDOW_MS)
            < REPEATED_SEARCH_WINDOW_MS
        ):
            self._repeated_ms[broker_id] = now_ms
        if broker_id in self._asked_ms or len(self._asked_ms) < SEARCHING_BROKERS_MAX:
            self._asked_ms[broker_id] = now_ms

    def broker_ids(self, now_ms: int) -> frozenset[int]:
        """Return the brokers that search, and forget those that have stopped."""
        for times_ms in (self._asked_ms, self._repeated_ms):
            for broker_id in [
                key for key, ms in times_ms.items() if now_ms - ms >= REPEATED_SEARCH_WINDOW_MS
            ]:
                del times_ms[broker_id]
        return frozenset(self._repeated_ms)


class Successor(NamedTuple):
    """A voter that can take over, and the brokers that reach it but not the active controller."""

    voter_id: int
    lost_broker_ids: frozenset[int]


class SuccessorChooser:
    """Chooses the successor and the time of the handover.

    The pause between handovers is kept when this node loses and regains the leadership.

    If no lease has expired, a handover only helps lost brokers that are already fenced or not yet
    registered. That is less urgent, so these brokers first get `patience_ms` to reach this
    controller.
    """

    def __init__(self, patience_ms: int) -> None:
        self._patience_ms = patience_ms
        # A tie has ended if it is absent for this long. It is also absent while a fresh lease
        # makes a lost broker count as heard, which takes `patience_ms`.
        self._tie_end_ms = patience_ms + HANDOVER_BACKOFF_RESET_MS
        # Since when this controller has lost enough brokers for a handover.
        self._outnumbered_since_ms: int | None = None
        self._pause_ms = 0
        self._tried_ms = 0
        self._failed_voter_id: int | None = None
        self._tie_handover_ms: int | None = None
        """When this controller has last handed over in a tie."""
        self._stays_in_tie_until_ms = 0
        """Before this time, a tie causes no handover, and postpones this time."""

    def on_active(self, now_ms: int, *, was_asked_to_lead: bool) -> None:
        """Record that this controller has become active, by a handover or by an election."""
        self.restart()
        is_handed_back = (
            was_asked_to_lead
            and self._tie_handover_ms is not None
            and now_ms - self._tie_handover_ms < HAND_BACK_WINDOW_MS
        )
        self._stays_in_tie_until_ms = now_ms + self._tie_end_ms if is_handed_back else 0

    def restart(self) -> None:
        """Restart the wait of `patience_ms`, for example because this controller was paused."""
        self._outnumbered_since_ms = None

    def choose(
        self,
        reports: Mapping[int, Set[int]],
        now_ms: int,
        *,
        heard: Set[int],
        leased: Set[int],
        is_fencing_due: bool,
    ) -> Successor | None:
        """Return the voter to which this controller must hand over now, if there is one.

        `reports` maps each voter to the brokers that search there. `heard` contains the brokers
        from which this controller has recently received a message, and `leased` the brokers that
        have a lease. `is_fencing_due` is whether a lease has expired or all brokers are silent.
        """
        candidates = [
            Successor(voter_id, lost)
            for voter_id, searching in sorted(reports.items())
            if (lost := frozenset(searching - heard)) and len(lost) >= len(heard)
        ]
        if candidates and now_ms < self._stays_in_tie_until_ms:
            self._stays_in_tie_until_ms = now_ms + self._tie_end_ms
            candidates = [
                candidate for candidate in candidates if len(candidate.lost_broker_ids) > len(heard)
            ]
        if not is_fencing_due:
            candidates = [
                candidate for candidate in candidates if candidate.lost_broker_ids - leased
            ]
        if not candidates:
            self.restart()
            return None
        if self._outnumbered_since_ms is None:
            self._outnumbered_since_ms = now_ms
        is_patient = not is_fencing_due and now_ms - self._outnumbered_since_ms < self._patience_ms
        if is_patient or now_ms - self._tried_ms < self._pause_ms:
            return None
        if now_ms - self._tried_ms >= self._pause_ms + HANDOVER_BACKOFF_RESET_MS:
            self._pause_ms = 0
        # Double the pause that must pass before the next handover.
        self._pause_ms = min(
            max(2 * self._pause_ms, HANDOVER_BACKOFF_MS_MIN), HANDOVER_BACKOFF_MS_MAX
        )
        self._tried_ms = now_ms
        successor = max(
            candidates,
            key=lambda candidate: (
                candidate.voter_id != self._failed_voter_id,
                len(candidate.lost_broker_ids),
            ),
        )
        if len(successor.lost_broker_ids) == len(heard):
            self._tie_handover_ms = now_ms
        return successor

    def on_failed(self, voter_id: int) -> None:
        """Prefer another voter next time, because this one did not take over."""
        self._failed_voter_id = voter_id
