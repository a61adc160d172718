"""Chains of faults that random faults seldom form. Each leaves logs that are hard to choose among.

A prelude steers towards its state, and gives up a step that takes too long. The blackout follows
in either case.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from controller.metadata.state import PartitionMetadata
from tests.simulation.blackouts.settings import TOPIC
from tests.simulation.deleter import Deleter
from tests.simulation.power_cuts import wait_at_most

if TYPE_CHECKING:
    from tests.simulation.blackouts.world import BlackoutWorld

_STEP_S_MAX = 5.0


class Prelude:
    """Aims at one partition, whose three replicas are in sync."""

    def __init__(self, world: BlackoutWorld) -> None:
        self._world = world
        self._index = world.chance.randrange(world.settings.partitions)
        self._ledger = world.ledger.partitions[self._partition.topic_id, self._index]
        self._first = self._partition.leader_id
        self._second, self._third = (r for r in self._partition.replicas if r != self._first)
        """The brokers in the order in which they become the leader."""

    @property
    def _partition(self) -> PartitionMetadata:
        return self._world.oracle.state.topic_named(TOPIC).partitions[self._index]

    async def fail_two_leaders(self) -> None:
        """Leave the second leader with an uncommitted record of a higher epoch, in the place of a
        record that the third leader commits (figure 8 of the Raft paper).
        """
        world, first, second, third = self._world, self._first, self._second, self._third
        self._separate(first, second)
        await wait_at_most(_STEP_S_MAX, lambda: self._end_of(third) > self._end_of(second))
        self._separate(second, third)
        world.kill_broker(first, power=False)
        end = self._end_of(second)
        await wait_at_most(
            _STEP_S_MAX, lambda: self._ledger.replica(second).log.synced_end_offset > end
        )
        world.hold_producers()
        world.kill_broker(second, power=False)
        world.start_broker(first)
        await wait_at_most(_STEP_S_MAX, lambda: self._ledger.committed_end > end)

    async def delete_everything(self) -> None:
        """Leave one replica outdated, and the two others emptied under a new leader."""
        world, first, outdated = self._world, self._first, self._third
        world.kill_broker(outdated, power=False)
        await wait_at_most(
            _STEP_S_MAX, lambda: self._ledger.committed_end > self._end_of(outdated) + 10
        )
        world.hold_producers()
        await asyncio.sleep(0.2)
        world.kill_broker(first, power=False)
        await wait_at_most(_STEP_S_MAX, lambda: self._partition.leader_id == self._second)
        deleter = Deleter(world, world.admin, pause_s=0)
        for _ in range(5):
            deleting = deleter.delete(TOPIC, self._index, self._ledger.committed_end)
            if await world.admin.process.spawn(deleting):
                break
        world.start_broker(first)
        await wait_at_most(_STEP_S_MAX, lambda: len(self._partition.isr) == 2)

    def _end_of(self, broker_id: int) -> int:
        return self._ledger.replica(broker_id).end

    def _separate(self, one: int, other: int) -> None:
        self._world.network.cut_link(f"b{one}", f"b{other}")
        self._world.network.cut_link(f"b{other}", f"b{one}")
