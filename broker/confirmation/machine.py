"""Tracks whether other nodes have confirmed that this broker has not been replaced. Does no I/O.

A *confirmation* is the controller's response to a heartbeat. It promises for a short time that no
other broker takes over this broker's partitions. Without one, the broker sends *questions* to the
other brokers. The *outcome* of a question is either that broker's report, or the finding that it is
dead. A broker without an outcome after the timeout is *silent*: it may be running behind a network
failure. A *verdict* (verdict.py) combines the outcomes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass
from typing import Final

from broker.confirmation.verdict import PeerReport, Verdict
from controller.metadata.state import BrokerRegistration

TICK_MS: Final = 250
FENCED_BROKER_WAIT_MS: Final = 2 * TICK_MS
"""How long requests wait for a fenced broker, which may have been switched off long ago."""
REMEMBERED_HEARTBEATS_MAX: Final = 256
"""How many heartbeats are remembered. The response to an older heartbeat is ignored."""


@dataclass(slots=True)
class _PeerQueryState:
    number: int = 0
    """The number of the latest question that has had an outcome."""
    report: PeerReport | None = None
    """The outcome of that question: the broker's report, or None if the broker is dead."""
    is_asked: bool = False
    silent_ms: int = 0
    """How long the current question to this broker has had no outcome."""


class ConfirmationMachine:
    """Decides from the responses of the controller and other brokers whether this broker is
    current.

    Heartbeats and questions to other brokers share one sequence of numbers. A request that has to
    wait takes the latest number as its *ticket*. Only a response to a higher number confirms it.

    `now_ms` includes the time in which the computer was suspended, since a confirmation expires
    meanwhile. All other times are counted in ticks, so that a pause makes no other node seem
    silent.

    In all methods, `offset` is the offset of this broker's metadata, and `patience_ms` is how long
    a node may take to respond. `possible_successors` returns the brokers that a controller could
    elect for any partition of this broker.
    """

    def __init__(self, node_id: int, possible_successors: Callable[[], Set[int]]) -> None:
        # The number of the latest heartbeat or question.
        self.number = 0
        self.until_ms = 0
        """The broker is confirmed before this time."""
        self.renew_ms = 0
        """From this time on, a request that needs a confirmation should cause a heartbeat."""
        # The number of the latest heartbeat that the controller has confirmed.
        self.confirmed_number = 0
        self.unconfirmed_ms = 0
        """The time since the latest confirmation arrived."""
        self._node_id = node_id
        self._possible_successors = possible_successors
        # The number and the send time of each unconfirmed heartbeat, oldest first.
        self._sent_heartbeats: deque[tuple[int, int]] = deque(maxlen=REMEMBERED_HEARTBEATS_MAX)
        self._handover = (0, 0)
        """The controller epoch and the offset of the latest announced handover.

        A *handover* is the controller's notice that this broker is about to lose a partition.
        Confirmations from before it are ignored.
        """
        self._peers: dict[int, _PeerQueryState] = {}
        self._declared_dead: set[int] = set()
        """The silent brokers that an operator has declared dead."""

    # ---- the controller

    def on_heartbeat(self, now_ms: int) -> int:
        """Return the number of a heartbeat that is about to be sent."""
        self.number += 1
        self._sent_heartbeats.append((self.number, now_ms))
        return self.number

    def on_confirmed(self, number: int, position: tuple[int, int], duration_ms: int) -> None:
        """Record the controller's confirmation of heartbeat `number`.

        The metadata at `position`, a controller epoch and an offset, must be applied.
        """
        while self._sent_heartbeats and self._sent_heartbeats[0][0] < number:
            self._sent_heartbeats.popleft()
        if (
            not self._sent_heartbeats
            or self._sent_heartbeats[0][0] != number
            or position < self._handover
        ):
            return
        _, sent_ms = self._sent_heartbeats.popleft()
        self.until_ms, self.renew_ms = sent_ms + duration_ms, sent_ms + 2 * duration_ms // 3
        self.confirmed_number = number
        self.unconfirmed_ms = 0
        self._peers.clear()
        self._declared_dead.clear()

    def on_handover(self, position: tuple[int, int]) -> None:
        """End the confirmation, because this broker is about to lose a partition."""
        self._handover = max(self._handover, position)
        self.until_ms = self.renew_ms = 0

    # ---- other brokers

    def begin_peer_query(self, peer_id: int) -> int:
        """Return the number of a question that is about to be sent."""
        self._peers.setdefault(peer_id, _PeerQueryState()).is_asked = True
        self.number += 1
        return self.number

    def on_peer_query_outcome(self, peer_id: int, number: int, report: PeerReport | None) -> None:
        """Record another broker's response to question `number`. `report` is None if it is dead."""
        if number > self.confirmed_number:
            self._peers[peer_id] = _PeerQueryState(number, report)
        if report is not None and peer_id in self._declared_dead:
            self._declared_dead.clear()

    def has_peer_query_outcome(self, peer_id: int, ticket: int) -> bool:
        return peer_id in self._peers and self._peers[peer_id].number > ticket

    def latest_peer_report(self, peer_id: int) -> PeerReport | None:
        return self._peers[peer_id].report if peer_id in self._peers else None

    def on_operator_override(self) -> None:
        """Count the silent brokers as dead, until a controller or one of them responds."""
        self._declared_dead = {
            peer_id
            for peer_id, peer in self._peers.items()
            if peer.silent_ms >= FENCED_BROKER_WAIT_MS
        }

    @property
    def has_operator_override(self) -> bool:
        return bool(self._declared_dead)

    def on_tick(self) -> None:
        self.unconfirmed_ms += TICK_MS
        for peer in self._peers.values():
            peer.silent_ms += TICK_MS * peer.is_asked

    # ---- verdicts

    def current_verdict(
        self, brokers: Mapping[int, BrokerRegistration], offset: int, patience_ms: int
    ) -> Verdict | None:
        """Return the verdict from the latest responses, or None while the controller still has time
        to respond.

        The responses may be older than a request, so this verdict is only used for operations that
        are correct even if a new leader exists, such as reading committed records.
        """
        if self.unconfirmed_ms < patience_ms:
            return None
        silent = self._silent_broker_ids(brokers, patience_ms)
        outcomes = {
            peer_id: peer.report
            for peer_id, peer in self._peers.items()
            if peer.number and peer_id in brokers and peer_id not in silent
        }
        return self._build_verdict(outcomes, brokers, offset, patience_ms)

    def verdict(
        self,
        ticket: int,
        brokers: Mapping[int, BrokerRegistration],
        offset: int,
        patience_ms: int,
        *,
        is_read: bool,
    ) -> Verdict | None:
        """Return the verdict for a request with this ticket, or None if the request has to wait.

        Only responses to questions that were sent after the request arrived are used. A verdict
        that could reject the request is returned only after the controller has been silent for
        `patience_ms`, because the controller may still confirm the broker.
        """
        others = brokers.keys() - {self._node_id}
        outcomes = {
            peer: self._peers[peer].report
            for peer in others
            if self.has_peer_query_outcome(peer, ticket)
        }
        # Wait until each other broker has an outcome or is silent.
        if others - self._silent_broker_ids(brokers, patience_ms) - outcomes.keys():
            return None
        verdict = self._build_verdict(outcomes, brokers, offset, patience_ms)
        if verdict.has_minority_of_responses:
            is_unanimous = (
                others <= outcomes.keys() if is_read else not self._without_retired(others, brokers)
            )
        else:
            is_unanimous = self._unfenced_peer_ids(brokers) <= outcomes.keys()
        is_unanimous &= verdict.is_metadata_current
        return verdict if is_unanimous or self.unconfirmed_ms >= patience_ms else None

    def is_cut_off(
        self, brokers: Mapping[int, BrokerRegistration], offset: int, patience_ms: int
    ) -> bool:
        """Whether the cluster may have continued without this broker, and changed its metadata."""
        if self.unconfirmed_ms < patience_ms:
            return False
        silent = self._silent_broker_ids(brokers, patience_ms)
        reports = [
            peer.report
            for peer_id, peer in self._peers.items()
            if peer.report is not None and peer_id not in silent
        ]
        if any(report.is_fenced and report.offset >= offset for report in reports):
            return True
        # A silent broker that is fenced may be gone for good, so it is normally ignored. If no
        # broker responds at all, it may have rejoined unnoticed, and counts if it could have
        # taken over a partition.
        counted_silent_ids = (
            silent & self._unfenced_peer_ids(brokers)
            if reports
            else self._without_retired(silent, brokers)
        )
        return len(counted_silent_ids - self._declared_dead) > len(reports)

    def _build_verdict(
        self,
        outcomes: Mapping[int, PeerReport | None],
        brokers: Mapping[int, BrokerRegistration],
        offset: int,
        patience_ms: int,
    ) -> Verdict:
        reports = {peer_id: report for peer_id, report in outcomes.items() if report is not None}
        is_alone = not reports and bool(brokers.keys() - {self._node_id})
        silent = (
            self._silent_broker_ids(brokers, patience_ms) - outcomes.keys() - self._declared_dead
        )
        last_reports = filter(None, map(self.latest_peer_report, silent))
        return Verdict(
            self._node_id,
            offset,
            reports,
            dead=frozenset(outcomes.keys() - reports.keys()),
            silent=frozenset(silent),
            has_minority_of_responses=is_alone
            or 2 * len(reports) < len(self._unfenced_peer_ids(brokers)),
            is_cut_off=self.is_cut_off(brokers, offset, patience_ms),
            is_behind_silent_broker=any(report.offset > offset for report in last_reports),
        )

    def _without_retired(
        self, peer_ids: Set[int], brokers: Mapping[int, BrokerRegistration]
    ) -> set[int]:
        """Return `peer_ids` without the *retired* brokers: those that are fenced, and could not be
        elected for any partition of this broker.
        """
        return {
            peer_id
            for peer_id in peer_ids
            if not brokers[peer_id].fenced or peer_id in self._possible_successors()
        }

    def _unfenced_peer_ids(self, brokers: Mapping[int, BrokerRegistration]) -> set[int]:
        return {broker_id for broker_id, broker in brokers.items() if not broker.fenced} - {
            self._node_id
        }

    def _silent_broker_ids(
        self, brokers: Mapping[int, BrokerRegistration], patience_ms: int
    ) -> set[int]:
        return {
            peer_id
            for peer_id, peer in self._peers.items()
            if peer_id in brokers
            and peer.silent_ms
            >= (FENCED_BROKER_WAIT_MS if brokers[peer_id].fenced else patience_ms)
        }
