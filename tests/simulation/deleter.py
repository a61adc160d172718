"""An operator who deletes records (KIP-107) while everything else goes wrong."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from broker.coordinators.runtime.topic_settings import TRANSACTIONS_TOPIC
from controller.metadata.state import SHARE_STATE_TOPIC
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.delete_records_request import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from tests.simulation.shares.settings import DEAD_LETTER_TOPIC

if TYPE_CHECKING:
    from tests.simulation.clients import Client
    from tests.simulation.world import World

TIMEOUT_MS = 2_000
NEAR = 20
"""Records that a deletion close to the end leaves at most."""
_KEPT = frozenset({SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, DEAD_LETTER_TOPIC})


class Deleter:
    """Deletes records while the faults last.

    Mostly up to the middle of a batch, and often close to the end of the log, as Kafka Streams does
    with its repartition topics. Every response is allowed. The ledger checks that nobody misses
    more than was asked for, and that no replica that was in sync brings back what was reported as
    deleted. One that was away may: nobody waits for it, as in Kafka.
    """

    def __init__(self, world: World, client: Client, pause_s: float) -> None:
        self._world = world
        self._client = client
        self._pause_s = pause_s
        self._chance = world.random()

    async def run(self) -> None:
        world, chance = self._world, self._chance
        while world.troubled:
            await asyncio.sleep(chance.expovariate(1 / self._pause_s))
            topics = sorted(world.oracle.state.topic_ids.keys() - _KEPT)
            if not topics or not world.troubled:
                continue
            name, index = chance.choice(topics), chance.randrange(world.settings.partitions)
            topic_id = world.oracle.state.topic_ids[name]
            ledger = world.ledger.of(topic_id, index)
            if ledger is None or ledger.deleted_to >= ledger.committed_end:
                continue
            first, end = ledger.deleted_to + 1, ledger.committed_end
            if chance.random() < 0.5:
                first = max(first, end - NEAR)
            await self.delete(name, index, chance.randint(first, end))

    async def delete(self, name: str, index: int, offset: int) -> bool:
        """Ask once to delete the records below `offset`, and return whether that succeeded."""
        world, client = self._world, self._client
        topic_id = world.oracle.state.topic_ids[name]
        ledger = world.ledger.partitions[topic_id, index]
        ledger.deleted_to = offset
        asked = DeleteRecordsPartition(index, offset)
        request = DeleteRecordsRequest([DeleteRecordsTopic(name, [asked])], TIMEOUT_MS)
        world.counts["deletions asked for"] += 1
        await client.refresh()
        host = await client.leader(topic_id, index, world.ledger)
        if host is None:
            return False
        before = self._in_sync(host, name, index)
        response = await client.call(host, "delete records", request, TIMEOUT_MS / 1000 + 6)
        if response is None:
            return False
        result = response.topics[0].partitions[0]
        world.note("deleter", "%s-%d to %d: %s", name, index, offset, result.error_code)
        if result.error_code != ErrorCode.NONE:
            return False
        world.counts["deletions done"] += 1
        for broker_id in before & self._in_sync(host, name, index):
            replica = ledger.replica(broker_id)
            replica.gone_to = max(replica.gone_to, result.low_watermark)
        return True

    def _in_sync(self, leader: str, topic: str, index: int) -> set[int]:
        """As that leader knows it."""
        replicas = self._world.brokers[int(leader.removeprefix("b"))].replicas
        partition = None if replicas is None else replicas.maybe_partition(topic, index)
        return set() if partition is None or not partition.is_leader else {*partition.isr}
