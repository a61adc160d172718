"""Confirms to brokers that nobody has replaced them, and upholds that guarantee. No I/O.

A *confirmation* responds to a heartbeat. For its duration, no other broker leads a partition that
the metadata assigns to this broker (SAFETY.md, rule 56). Three rules guarantee this:

1. The duration ends at most `duration_ms` after the last contact with a majority of the voters.
2. A new active controller assumes that its predecessor has just confirmed every broker.
3. A *handover* is a committed change that takes a partition from a confirmed broker. No broker
   receives further metadata until the old leader has given up its confirmation, or that has
   expired. Nobody is confirmed meanwhile, so the wait is at most `duration_ms`.

A silent broker is fenced only after its confirmation has expired, so failovers do not wait. Neither
do they wait for a broker whose port refuses connections.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from controller.generated import control_pb2 as pb

DURATION_MS_MAX: Final = 900
"""The longest duration of a confirmation. It is less than the second after which a broker that
ignores pings is fenced (leases.py).
"""
HANDOVER_RECENT_MS: Final = 10_000
"""A new active controller assumes that its predecessor has delivered handovers older than this."""


class Heartbeat(NamedTuple):
    number: int
    received_ms: int


class Confirmations:
    """Tracks confirmations and handovers. Every controller records the handovers, but only the
    active controller confirms brokers.
    """

    def __init__(self, lease_ms: int) -> None:
        self._duration_ms = min(DURATION_MS_MAX, lease_ms * 9 // 10)
        self._until_ms: dict[int, int] = {}
        self._handovers: dict[int, tuple[int, int]] = {}
        """Maps each old leader to the offset of its latest handover, and when this node applied it.
        """

    def on_active(self, broker_ids: Iterable[int], now_ms: int) -> None:
        self._until_ms = dict.fromkeys(broker_ids, now_ms + self._duration_ms)
        self._handovers = {
            broker_id: (offset, applied_ms)
            for broker_id, (offset, applied_ms) in self._handovers.items()
            if now_ms - applied_ms < HANDOVER_RECENT_MS
        }

    def on_handover(self, old_leader_id: int, offset: int, now_ms: int) -> None:
        self._handovers[old_leader_id] = (offset, now_ms)

    def on_heard(self, broker_id: int, known_offset: int) -> bool:
        """Record that the broker knows the changes up to `known_offset`. Returns whether this ends
        a handover.
        """
        handover = self._handovers.get(broker_id)
        if handover is None or known_offset < handover[0]:
            return False
        del self._handovers[broker_id]
        return True

    def on_dead(self, broker_id: int) -> None:
        self._until_ms.pop(broker_id, None)

    def until_ms(self, broker_id: int) -> int:
        """Return the time at which all confirmations that a broker has received so far expire."""
        return self._until_ms.get(broker_id, 0)

    def waiting_handovers(self, now_ms: int) -> dict[int, int]:
        """Return the offsets of the handovers that delay the metadata, by old leader."""
        return {
            broker_id: offset
            for broker_id, (offset, _) in self._handovers.items()
            if now_ms < self.until_ms(broker_id)
        }

    def confirm(
        self, broker_id: int, heartbeats: Sequence[Heartbeat], offset: int, contact_ms: int
    ) -> pb.Confirmation | None:
        """Confirm the latest heartbeat for which `contact_ms` is recent enough.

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
