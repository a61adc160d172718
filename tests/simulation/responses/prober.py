"""A client that asks single brokers, without a leader epoch, whatever the metadata says.

It knows the truth, and aims at the moments that matter. While a broker still believes that it leads
a partition, the prober writes to the successor and asks the old leader. While a broker lacks a new
topic, the prober asks it for that topic. Otherwise it asks at random, and less often.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Any, Final

from broker.control.requests import NewTopic
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.record.build import build_batch
from tests.simulation.records import Key, batches_in
from tests.simulation.responses.checker import ResponseChecker
from tests.simulation.responses.moment import Moment

if TYPE_CHECKING:
    from tests.simulation.broker_node import BrokerNode
    from tests.simulation.world import World

TICK_S: Final = 0.05
RANDOM_SHARE: Final = 0.4
"""The share of ticks with a random probe."""
LEADER_WEIGHT: Final = 5
"""Random probes prefer the leader, since the other brokers mostly return errors."""
CALL_S: Final = 5.0
"""Longer than a pause."""
CREATION_PAUSE_S: Final = 2.0
LATEST: Final = -1

Probe = Callable[["BrokerNode", Key], Awaitable[None]]


class Prober:
    """`run` ends soon after the faults."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.client = world.new_client("prober")
        self.checker = ResponseChecker(world)
        self._chance = self.client.chance
        self._new_topic: Key | None = None
        """The latest topic whose creation was acknowledged."""
        self._tasks = asyncio.TaskGroup()
        self._load_probes: list[Probe] = [self._list_offsets, self._fetch]
        if "loose" in world.settings.producers:
            self._load_probes.append(self._produce_loosely)

    async def run(self) -> None:
        async with self._tasks:
            if self.world.creates_probed_topics:
                self.spawn(self._create_topics())
            while self.world.troubled:
                await asyncio.sleep(self._chance.uniform(0, 2 * TICK_S))
                self._tick()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.create_task(work)

    def partitions(self) -> list[Key]:
        """Those that are probed."""
        keys = [(consumer.topic_id, consumer.index) for consumer in self.world.consumers]
        return [key for key in keys if key in self.world.ledger.partitions]

    def probes_of(self, key: Key) -> list[Probe]:
        return self._load_probes

    async def write(self, node: BrokerNode, key: Key) -> None:
        """Make the leader acknowledge something that its predecessors lack."""
        if (acknowledged := await self._produce(node, key, acks=-1)) is not None:
            self.world.ledger.acknowledge(*key, *acknowledged, 1)

    def _tick(self) -> None:
        world, chance = self.world, self._chance
        nodes = [node for node in world.brokers.values() if node.serving and node.process.alive]
        keys = self.partitions()
        if not nodes or not keys:
            return
        if replaced := [(node, key) for key in keys for node in nodes if self._is_old(node, key)]:
            node, key = chance.choice(replaced)
            self._start(chance.choice(self.probes_of(key)), node, key)
            if (leader_id := world.oracle.state.partition(*key).leader_id) is not None:
                self._start(self.write, world.brokers[leader_id], key)
        if (new := self._new_topic) is not None:
            for node in nodes:
                if new[0] not in node.cache.state.topics and chance.random() < RANDOM_SHARE:
                    self._start(self._describe, node, new)
        if chance.random() < RANDOM_SHARE:
            self._start_any(nodes, chance.choice(keys))

    def _start_any(self, nodes: list[BrokerNode], key: Key) -> None:
        chance = self._chance
        probe = chance.choice([*self.probes_of(key), self.write, self._describe])
        if probe == self._describe:
            self._start(probe, chance.choice(nodes), self._new_topic)
            return
        leader_id = self.world.oracle.state.partition(*key).leader_id
        leaders = [node for node in nodes if node.broker_id == leader_id]
        self._start(probe, chance.choice(nodes + leaders * LEADER_WEIGHT), key)

    def _is_old(self, node: BrokerNode, key: Key) -> bool:
        """Whether the broker's metadata wrongly names it as the leader."""
        known, true = node.cache.state.partition(*key), self.world.oracle.state.partition(*key)
        return known is not None and known.leader_id == node.broker_id != true.leader_id

    def _start(self, probe: Probe, node: BrokerNode, key: Key | None) -> None:
        async def if_topic_exists() -> None:
            if key in self.world.ledger.partitions:
                await probe(node, key)

        self.spawn(if_topic_exists())

    # ---- requests

    async def _list_offsets(self, node: BrokerNode, key: Key) -> None:
        moment = Moment(self.world, node, key)
        topic = ListOffsetsTopic(self._name(key), [ListOffsetsPartition(key[1], timestamp=LATEST)])
        if response := await self.ask(node, "list offsets", ListOffsetsRequest(-1, topics=[topic])):
            result = response.topics[0].partitions[0]
            self.checker.check_end_offset(moment, result.error_code, result.offset)

    async def _fetch(self, node: BrokerNode, key: Key) -> None:
        moment = Moment(self.world, node, key)
        partition = FetchPartition(
            partition=key[1], fetch_offset=moment.acknowledged_end, partition_max_bytes=1
        )
        request = FetchRequest(topics=[FetchTopic(topic_id=key[0], partitions=[partition])])
        if (response := await self.ask(node, "fetch", request)) and response.responses:
            self.checker.check_fetch(moment, response.responses[0].partitions[0].error_code)

    async def _produce_loosely(self, node: BrokerNode, key: Key) -> None:
        moment = Moment(self.world, node, key)
        if (acknowledged := await self._produce(node, key, acks=1)) is not None:
            self.checker.check_acknowledgement(moment, *acknowledged)

    async def _describe(self, node: BrokerNode, key: Key) -> None:
        moment = Moment(self.world, node, key)
        topics = [MetadataRequestTopic(name=self._name(key))]
        request = MetadataRequest(topics, allow_auto_topic_creation=False)
        if response := await self.ask(node, "describe topics", request):
            self.checker.check_topic(moment, response.topics[0].error_code)

    async def _produce(self, node: BrokerNode, key: Key, *, acks: int) -> tuple[int, int] | None:
        """Send one record. Return the offset and the CRC of its batch, if it is acknowledged."""
        value = f"probe {self._chance.getrandbits(64)}".encode()
        batch = memoryview(build_batch([(None, value, (), self.world.record_timestamp_ms())]))
        crc = next(batches_in(batch)).crc
        data = TopicProduceData(
            topic_id=key[0], partition_data=[PartitionProduceData(key[1], batch)]
        )
        request = ProduceRequest(acks=acks, timeout_ms=1_000, topic_data=[data])
        if response := await self.ask(node, "produce", request):
            result = response.responses[0].partition_responses[0]
            return None if result.error_code else (result.base_offset, crc)
        return None

    async def _create_topics(self) -> None:
        """Each topic has a new name, and is deleted after the next one was created."""
        world, chance, client = self.world, self._chance, self.client
        older: list[str] = []
        for number in itertools.count():
            await asyncio.sleep(chance.uniform(0, CREATION_PAUSE_S))
            if not world.troubled:
                return
            host, name = chance.choice(client.brokers), f"probed{number}"
            code = await client.call(host, "create topic", NewTopic(name, 1, -1), CREATION_PAUSE_S)
            if code == ErrorCode.NONE:
                self._new_topic = world.oracle.state.topic_ids[name], 0
                while older:
                    await client.call(host, "delete topic", older.pop(), CREATION_PAUSE_S)
            older.append(name)

    async def ask(self, node: BrokerNode, kind: str, request: Any) -> Any:
        return await self.client.call(node.host.name, kind, request, CALL_S)

    def _name(self, key: Key) -> str:
        return self.world.oracle.state.topics[key[0]].name
