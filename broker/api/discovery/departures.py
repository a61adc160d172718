"""Brokers that left a moment ago, and how Metadata responses report them. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from controller.metadata.state import ClusterState

LINGER_MS: Final = 5_000
DEAD_MS_MAX: Final = 3_000
"""How long a broker counts as dead. The refusal may come from the network and not from the host, so
after this time only the controller decides."""
RECOVERED_MS: Final = 60_000
"""A process that has outlived a refusal can count as dead again once it has refused nothing for
this long. A firewall that limits its rate refuses only some connections."""
_NO_BROKERS: Final[frozenset[int]] = frozenset()


class Departures:
    """Tracks the brokers that were just fenced, or whose process has just died.

    The metadata alone does not let clients fail over quickly. Responses therefore treat two kinds
    of brokers differently, each for a limited time:

        lingering   The broker was fenced a moment ago. Responses still list it, though it leads no
                    partition. When a broker disappears from a response, librdkafka (2.16) also
                    drops its partitions, even if the same response names their new leader. It looks
                    for that leader again only a second later. Kafka lists a dead broker for 9 s,
                    until its session expires.
        dead        The broker's process refuses connections, but no controller has fenced it yet.
                    Responses report LEADER_NOT_AVAILABLE for its partitions, so that clients retry
                    every 100 ms. If a response named the dead leader, they would retry only at
                    their next refresh of all topics (librdkafka: once per second).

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
        """Apply the registrations of these brokers, which may have changed."""
        for broker_id in broker_ids:
            broker = state.brokers.get(broker_id)
            if broker is not None and not broker.fenced:
                self._alive.add(broker_id)
                self._fenced_ms.pop(broker_id, None)
            elif broker_id in self._alive:
                self._alive.discard(broker_id)
                self._fenced_ms[broker_id] = now_ms

    def note_dead(self, broker_id: int, broker_epoch: int, now_ms: int) -> None:
        """Record that the process with `broker_epoch` refuses connections. Only its first refusal
        counts.
        """
        if (
            broker_id not in self._last_refusals
            or self._last_refusals[broker_id][0] != broker_epoch
        ):
            self._dead[broker_id] = (broker_epoch, now_ms + DEAD_MS_MAX)
        self._last_refusals[broker_id] = (broker_epoch, now_ms)

    def note_not_refused(self, broker_id: int, now_ms: int) -> None:
        """Record that the broker has accepted a connection, or has been silent."""
        if (
            broker_id in self._last_refusals
            and now_ms - self._last_refusals[broker_id][1] >= RECOVERED_MS
        ):
            del self._last_refusals[broker_id]

    def lingering(self, now_ms: int) -> frozenset[int]:
        """Return the brokers that were fenced less than `LINGER_MS` ago and have not returned."""
        if not self._fenced_ms:
            return _NO_BROKERS
        self._fenced_ms = {
            b: at_ms for b, at_ms in self._fenced_ms.items() if now_ms - at_ms < LINGER_MS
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
