"""What was true when a request began, and the contradictions that the manual permits."""

from __future__ import annotations

from typing import TYPE_CHECKING

from broker.confirmation.verdict import Verdict, possible_new_leaders

if TYPE_CHECKING:
    from tests.simulation.broker_node import BrokerNode
    from tests.simulation.records import Key
    from tests.simulation.world import World


class Moment:
    """Created just before a request about one partition is sent to a broker.

    Its methods are called when the response has arrived.
    """

    def __init__(self, world: World, node: BrokerNode, key: Key) -> None:
        self.node = node
        self.truth = world.ledger.partitions[key]
        self.acknowledged_end = self.truth.acknowledged_end
        self._world = world
        self._key = key
        self._leaders = {epoch: process.host for epoch, process in self.truth.leaders.items()}
        self._running = {one: one.process for one in world.brokers.values() if not _refuses(one)}
        self._informed = {one for one in self._running if key[0] in one.cache.state.topics}
        self._confirmation = node.confirmation
        self._earlier_verdicts = len(node.confirmation.verdicts)
        state = node.cache.state
        self._unfenced_peers = _unfenced_peers(node)
        known = state.partition(*key)
        self._known_epoch = -1 if known is None else known.leader_epoch
        name = world.oracle.state.topics[key[0]].name
        earlier = state.topic_named(name) if known is None else None
        self._leads_deleted_topic_alone = (
            earlier is not None
            and key[1] < len(earlier.partitions)
            and not possible_new_leaders(state, earlier.partitions[key[1]])
        )

    @property
    def topic_exists(self) -> bool:
        return self._world.ledger.of(*self._key) is self.truth

    def successor(self, leader_epoch: int) -> BrokerNode | None:
        """The first other broker that had begun to lead after this epoch."""
        later = [host for epoch, host in sorted(self._leaders.items()) if epoch > leader_epoch]
        host = next((host for host in later if host != self.node.host.name), None)
        return next((one for one in self._world.brokers.values() if one.host.name == host), None)

    def excuse_as_leader(self, *, is_write: bool = False) -> str | None:
        """Why the broker may act as the partition's leader although it has been replaced.

        A successor that refuses connections excuses a write only if at least half of the other
        unfenced brokers have responded.
        """
        if not self._verdicts():
            return None
        if self._leads_deleted_topic_alone:
            return "no other replica could lead"
        needed = max(1, min(self._unfenced_peers, _unfenced_peers(self.node)) / 2)
        if is_write and all(len(one.reports) < needed for one in self._verdicts()):
            return None
        successor = self.successor(self._known_epoch)
        if successor is not None and self._has_refused(successor):
            return "the successor refuses connections"
        return None

    def excuse_for_absence(self) -> str | None:
        """Why the broker may deny that the topic exists."""
        brokers = len(self._world.brokers)
        informed = [one for one in self._informed if not self._has_refused(one)]
        reached = max((1 + len(one.reports) + len(one.dead) for one in self._verdicts()), default=0)
        if 2 * len(informed) < brokers < 2 * reached:
            return "most brokers lack the topic or refuse"
        return None

    def _verdicts(self) -> list[Verdict]:
        """Those during the request. A broker that a controller confirms has none, and no excuse."""
        latest = self.node.confirmation
        after_restart = [] if latest is self._confirmation else latest.verdicts
        return self._confirmation.verdicts[self._earlier_verdicts :] + after_restart

    def _has_refused(self, node: BrokerNode) -> bool:
        """Whether the broker refused connections at some time during the request."""
        if self._world.network.is_rejected(self.node.host.name, node.host.name):
            return True
        return self._running.get(node) is not node.process or _refuses(node)


def _unfenced_peers(node: BrokerNode) -> int:
    """The number of other brokers that are not fenced, according to this broker's metadata."""
    brokers = node.cache.state.brokers.values()
    return sum(not one.fenced for one in brokers if one.broker_id != node.broker_id)


def _refuses(node: BrokerNode) -> bool:
    """A process without any metadata counts as one that refuses. A machine without power is
    silent instead."""
    return node.host.powered and not (node.host.listening and node.cache.offset)
