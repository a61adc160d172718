"""Confirms to brokers that nobody has replaced them, and upholds that guarantee. No I/O.

A *confirmation* is a short lease that the active controller sends in response to a broker's
heartbeat. While it lasts, no other broker leads a partition that the metadata assigns to this
broker (SAFETY.md, rule 56). Three rules guarantee this:

1. The duration ends at most `duration_ms` after the last contact with a majority of the voters.
2. A new active controller assumes that its predecessor has just confirmed every broker.
3. A *handover* is a committed change that moves the leadership of a partition away from a confirmed
   broker. No broker receives further metadata until the old leader has given up its confirmation,
   or the confirmation has expired. No new confirmations are granted meanwhile, so the wait is at
   most `duration_ms`.

A silent broker is fenced only after its confirmation has expired, so rule 3 does not delay its
failover. Rule 3 does not wait for a broker whose port refuses connections either, because that
broker is dead.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from controller.generated import control_pb2 as pb

CONFIRMATION_DURATION_MS_MAX: Final = 900
"""The longest duration of a confirmation.

A broker that ignores pings is fenced after one second (leases.py), and its confirmation must have
expired by then.
"""
HANDOVER_ASSUMED_DELIVERED_MS: Final = 10_000
"""A new active controller assumes that its predecessor has delivered handovers older than this."""


class ReceivedHeartbeat(NamedTuple):
    """A broker's heartbeat: its sequence number, and the time at which it arrived."""

    number: int
    received_ms: int


class Confirmations:
    """Tracks confirmations and handovers. Every controller records the handovers, but only the
    active controller confirms brokers.
    """

    def __init__(self, lease_ms: int) -> None:
        self._duration_ms = min(CONFIRMATION_DURATION_MS_MAX, lease_ms * 9 // 10)
        self._until_ms: dict[int, int] = {}
        self._handovers: dict[int, tuple[int, int]] = {}
        """Maps each old leader to (the metadata offset of its latest handover, the time at which
        this node applied that change).
        """

    def on_active(self, broker_ids: Iterable[int], now_ms: int) -> None:
        """Assume that the previous active controller has just confirmed all these brokers (rule 2
        of the module's docstring), and forget old handovers.
        """
        self._until_ms = dict.fromkeys(broker_ids, now_ms + self._duration_ms)
        self._handovers = {
            broker_id: (offset, applied_ms)
            for broker_id, (offset, applied_ms) in self._handovers.items()
            if now_ms - applied_ms < HANDOVER_ASSUMED_DELIVERED_MS
        }

    def on_handover(self, old_leader_id: int, offset: int, now_ms: int) -> None:
        """Record that the change at metadata offset `offset` moves a leadership away from this
        broker.
        """
        self._handovers[old_leader_id] = (offset, now_ms)

    def on_broker_knows_offset(self, broker_id: int, known_offset: int) -> bool:
        """Record that the broker has learned of all leaderships that it lost up to the metadata
        offset `known_offset`. Returns whether this completes a handover from that broker.
        """
        handover = self._handovers.get(broker_id)
        if handover is None or known_offset < handover[0]:
            return False
        del self._handovers[broker_id]
        return True

    def on_dead(self, broker_id: int) -> None:
        """Drop the confirmation of a broker whose port refuses connections."""
        self._until_ms.pop(broker_id, None)

    def until_ms(self, broker_id: int) -> int:
        """Return the time at which all confirmations that a broker has received so far expire."""
        return self._until_ms.get(broker_id, 0)

    def waiting_handovers(self, now_ms: int) -> dict[int, int]:
        """Return the handovers whose old leader may still be confirmed, as a map from that broker's
        id to the metadata offset. While there are any, brokers receive no new metadata.
        """
        return {
            broker_id: offset
            for broker_id, (offset, _) in self._handovers.items()
            if now_ms < self.until_ms(broker_id)
        }

    def confirm(
        self, broker_id: int, heartbeats: Sequence[ReceivedHeartbeat], offset: int, contact_ms: int
    ) -> pb.Confirmation | None:
        """Return a confirmation for the broker's latest heartbeat that qualifies.

        The duration is shortened by the time from `contact_ms` to the arrival of the heartbeat. A
        heartbeat qualifies if at least half of the full duration remains.

        `contact_ms` is the time of the last contact with a majority of the voters. Returns None if
        no heartbeat qualifies. The caller has checked that no handover waits.
        """
        for number, received_ms in reversed(heartbeats):
            duration_ms = self._duration_ms - max(received_ms - contact_ms, 0)
            if 2 * duration_ms >= self._duration_ms:
                self._handovers.pop(broker_id, None)
                until_ms = received_ms + duration_ms
                self._until_ms[broker_id] = max(self.until_ms(broker_id), until_ms)
                return pb.Confirmation(number=number, offset=offset, duration_ms=duration_ms)
        return None
