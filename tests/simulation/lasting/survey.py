"""Collects the facts that the oracle needs: from the network, the processes and the metadata."""

from __future__ import annotations

from itertools import product
from typing import TYPE_CHECKING

from tests.simulation.lasting.oracle import Link, Placement, Topology

if TYPE_CHECKING:
    from tests.simulation.lasting.world import LastingWorld


class Survey:
    """The cluster at one moment."""

    def __init__(self, world: LastingWorld) -> None:
        self._world = world
        settings = world.settings
        working = frozenset(
            broker_id
            for broker_id, node in world.brokers.items()
            if self._link("admin", node.host.name) is Link.OPEN
        )
        active = self._active_controller()
        self.topology = Topology(
            working=working,
            heard=frozenset(
                broker_id
                for broker_id in working
                if active is not None and self._link(f"b{broker_id}", active) is Link.OPEN
            ),
            links={
                (source, target): self._link(f"b{source}", f"b{target}")
                for source, target in product(world.brokers, repeat=2)
            },
            min_isr=settings.min_isr,
            has_one_fault_of_three=len(world.lasting) == 1
            and min(settings.brokers - settings.retired, settings.controllers) >= 3,
        )

    def _link(self, source: str, target: str) -> Link:
        network = self._world.network
        rule, process = network.rules.get((source, target)), network.hosts[target].process
        if network.is_cut(source, target) or network.is_cut(target, source) or rule == "dropped":
            return Link.SILENT
        if rule == "refused" or not process.alive:
            return Link.REFUSED
        is_well = process.running and target not in self._world.failed_disks
        return Link.OPEN if is_well else Link.SILENT

    def _active_controller(self) -> str | None:
        quorum = self._world.quorum
        voter = quorum.voters.get(quorum.leader_id)
        return voter.process.host if voter and quorum.has_majority(voter) else None

    def placement(self, topic: str, index: int = 0) -> Placement:
        world = self._world
        key = (world.oracle.state.topic_ids[topic], index)
        views = {
            broker_id: world.brokers[broker_id].cache for broker_id in sorted(self.topology.working)
        }
        state = world.oracle.state
        if views and not self.topology.heard:
            state = max(views.values(), key=lambda cache: cache.offset).state
        partition = state.partition(*key)
        unfenced = [replica for replica in partition.replicas if not state.brokers[replica].fenced]
        return Placement(
            leader=partition.leader_id,
            isr=frozenset(partition.isr),
            eligible=frozenset(partition.elr),
            possible=frozenset(
                (*partition.isr, *partition.elr, *partition.last_known_elr, *unfenced)
            ),
            informed=frozenset(
                broker_id
                for broker_id, cache in views.items()
                if cache.state.partition(*key).leader_epoch == partition.leader_epoch
            ),
            isr_before=world.isr_before.get(key, frozenset()),
            has_acknowledged_tail=partition.leader_id in views
            and bool(world.brokers[partition.leader_id].uncommitted_acknowledged(key)),
        )
