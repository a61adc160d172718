"""Tracks brokers that left a moment ago, so that Metadata responses help clients fail over.

The module does no I/O and reads no clock. To *fence* a broker means that the controller stops using
it until it registers again. Here, a broker also counts as fenced once it has handed over its
partitions to stop. peer_check.py finds the brokers that refuse connections.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from broker.api.discovery.endpoints import has_left
lazy from controller.metadata.state import ClusterState

FENCED_BROKER_LISTED_MS: Final = 5_000
"""How long responses still list a broker after it was fenced."""
PRESUMED_DEAD_MS_MAX: Final = 3_000
"""How long a broker counts as dead after its first refused connection.

The refusal may come from a firewall, while the broker is alive. After this time, the broker counts
as alive again unless the controller has fenced it.
"""
RECOVERED_AFTER_MS: Final = 60_000
"""How long a process must refuse no connection before a new refusal marks it as dead again.

A firewall that limits the rate of connections refuses only some of them. Without this delay, a live
broker behind such a firewall would count as dead again and again.
"""
_NO_BROKERS: Final[frozenset[int]] = frozenset()


class DepartedBrokerTracker:
    """Tracks the brokers that were just fenced, or whose process has just died.

    The metadata alone does not let librdkafka fail over quickly. Responses therefore treat two
    kinds of brokers differently, each for a limited time:

        lingering   The broker was fenced a moment ago. Responses still list it, though it leads no
                    partition. When a broker disappears from a response, librdkafka (2.16) also
                    drops its partitions, even if the same response names their new leader. It looks
                    for that leader again only a second later. Kafka lists a dead broker for 9 s,
                    until its session expires.
        dead        The broker's process refuses connections, but no controller has fenced it yet.
                    Responses report LEADER_NOT_AVAILABLE for its partitions, so that clients retry
                    every 100 ms. If a response named the dead leader, they would retry only at
                    their next refresh of all topics (librdkafka: once per second).

    Both would harm some other clients, so handlers/metadata.py decides which client sees them.
    `now_ms` is monotonic.
    """

    __slots__ = ("_alive", "_dead", "_fenced_ms", "_last_refusals")

    def __init__(self) -> None:
        self._alive: set[int] = set()
        self._fenced_ms: dict[int, int] = {}
        """When each broker was fenced."""
        self._dead: dict[int, tuple[int, int]] = {}
        """The broker epoch of each dead process, and until when the broker counts as dead."""
        self._last_refusals: dict[int, tuple[int, int]] = {}
        """The broker epoch of each process that has refused a connection, and when it last did."""

    def note_metadata(self, state: ClusterState, broker_ids: Iterable[int], now_ms: int) -> None:
        """Update which of `broker_ids` are fenced, after a change of the metadata."""
        for broker_id in broker_ids:
            broker = state.brokers.get(broker_id)
            if broker is not None and not has_left(broker):
                self._alive.add(broker_id)
                self._fenced_ms.pop(broker_id, None)
            elif broker_id in self._alive:
                self._alive.discard(broker_id)
                self._fenced_ms[broker_id] = now_ms

    def note_dead(self, broker_id: int, broker_epoch: int, now_ms: int) -> None:
        """Record that the broker's process with `broker_epoch` has refused a connection.

        The first refusal marks the broker as dead for `PRESUMED_DEAD_MS_MAX`. Further refusals do
        not extend that time.
        """
        if (
            broker_id not in self._last_refusals
            or self._last_refusals[broker_id][0] != broker_epoch
        ):
            self._dead[broker_id] = (broker_epoch, now_ms + PRESUMED_DEAD_MS_MAX)
        self._last_refusals[broker_id] = (broker_epoch, now_ms)

    def note_connection_not_refused(self, broker_id: int, now_ms: int) -> None:
        """Record that the broker has accepted a connection, or that the attempt got no reply."""
        if (
            broker_id in self._last_refusals
            and now_ms - self._last_refusals[broker_id][1] >= RECOVERED_AFTER_MS
        ):
            del self._last_refusals[broker_id]

    def lingering(self, now_ms: int) -> frozenset[int]:
        """Return the brokers that were fenced less than `FENCED_BROKER_LISTED_MS` ago and have not
        returned.
        """
        if not self._fenced_ms:
            return _NO_BROKERS
        self._fenced_ms = {
            b: at_ms
            for b, at_ms in self._fenced_ms.items()
            if now_ms - at_ms < FENCED_BROKER_LISTED_MS
        }
        return frozenset(self._fenced_ms)

    def dead(self, state: ClusterState, now_ms: int) -> frozenset[int]:
        """Return the dead brokers that are not fenced in the metadata."""
        if not self._dead:
            return _NO_BROKERS
        self._dead = {
            broker_id: (broker_epoch, until_ms)
            for broker_id, (broker_epoch, until_ms) in self._dead.items()
            if now_ms < until_ms
            and (broker := state.brokers.get(broker_id)) is not None
            and not broker.fenced
            and broker.broker_epoch == broker_epoch
        }
        return frozenset(self._dead)
