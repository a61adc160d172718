"""Two brokers with real logs in memory, share coordinators and writers of dead letters.

They do not replicate, so a partition with both brokers in its ISR commits nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

from broker.control.metadata_cache import MetadataCache
from broker.control.requests import NewTopic, TopicResult
from broker.replication.manager import ReplicaManager
from broker.replication.settings import ReplicationSettings
from broker.rpc.stream import StreamClosed
from broker.shares.delivery.dead_letters.writer import DeadLetterWriter
from broker.shares.delivery.settings import DeadLetterSettings
from broker.shares.state.client import ShareStateClient
from broker.shares.state.settings import ShareStateSettings
from broker.shares.state.share_coordinator import ShareCoordinator
from controller.metadata.rules import METADATA_VERSION_FEATURE, is_internal_topic
from controller.metadata.state import (
    TOPIC,
    BrokerRegistration,
    ConfigsChanged,
    FeatureChanged,
    PartitionMetadata,
    PartitionsChanged,
    Record,
    TopicCreated,
)
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.broker.partitions import make_logs, open_queued
from tests.support.in_loop import turns
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import SECONDS_MAX


class Network:
    """A `Transport` that can lose responses."""

    def __init__(self) -> None:
        self.services: dict[int, Callable[[bytes], Awaitable[bytes]]] = {}
        self.calls = 0
        self.last_request = b""
        self.responses_to_lose = 0
        self.is_down = False

    async def call(self, broker_id: int, request: bytes, on_transit=None) -> bytes:
        self.calls += 1
        self.last_request = request
        if not self.is_down:
            response = await self.services[broker_id](request)
            if not self.responses_to_lose:
                return response
            self.responses_to_lose -= 1
        raise ProtocolError(ErrorCode.NETWORK_EXCEPTION, "the cable is cut")


class ShareBroker:
    def __init__(self, node_id: int, brokers: Any, settings: ShareStateSettings) -> None:
        clock = brokers.clock
        self.logs = make_logs(node_id, MemoryVfs(), clock)
        self.metadata = metadata = MetadataCache()
        self.replicas = ReplicaManager(
            self.logs,
            metadata,
            brokers,
            ReplicationSettings(node_id, "cluster"),
            clock,
            dial=_refuse,
        )
        self.coordinator = ShareCoordinator(
            self.replicas, metadata, brokers, settings, clock, replication_factor=1
        )
        self.states = ShareStateClient(node_id, self.coordinator, brokers.state_network, clock)
        self.letters = DeadLetterWriter(
            node_id,
            self.replicas,
            metadata,
            brokers,
            brokers.letter_network,
            DeadLetterSettings(),
            clock,
        )
        brokers.state_network.services[node_id] = self.coordinator.serve
        brokers.letter_network.services[node_id] = self.letters.serve

    def apply(self, *records: Record) -> None:
        was_idle = not self.replicas._replica_logs.waiting
        self.metadata.apply(records, self.metadata.offset + 1, 1)
        if was_idle:
            open_queued(self.replicas)


class ShareBrokers:
    """Brokers 1 and 2, and their controller. Broker 2 leads the topics that brokers create."""

    def __init__(self, settings: ShareStateSettings) -> None:
        self.clock = ManualClock()
        self.broker_epoch = 10
        self.unfenced = asyncio.Event()
        self.state_network, self.letter_network = Network(), Network()
        self.created: list[NewTopic] = []
        self.one, self.two = ShareBroker(1, self, settings), ShareBroker(2, self, settings)

    def apply(self, *records: Record) -> None:
        self.one.apply(*records)
        self.two.apply(*records)

    def add_topic(self, name: str, *replicas: tuple[int, ...], **configs: str) -> None:
        internal = is_internal_topic(self.one.metadata.state, name)
        self.apply(*topic_records(name, replicas, internal), ConfigsChanged(TOPIC, name, configs))

    def change(self, name: str, **fields: Any) -> None:
        """Change partition 0 of a topic."""
        before = self.one.metadata.state.topics[id_of(name)].partitions[0]
        after = replace(before, partition_epoch=before.partition_epoch + 1, **fields)
        self.apply(PartitionsChanged(id_of(name), (after,)))

    async def create_topics(self, topics: Sequence[NewTopic], **_: object) -> list[TopicResult]:
        (topic,) = topics
        self.created.append(topic)
        self.add_topic(topic.name, (2,), **topic.configs)
        return [TopicResult(topic.name, ErrorCode.NONE, None, id_of(topic.name), 1, 1, {})]


@asynccontextmanager
async def share_brokers(*, level: int = 26, **settings: int) -> AsyncIterator[ShareBrokers]:
    """Broker 1 leads both partitions of the topic ``jobs``."""
    brokers = ShareBrokers(ShareStateSettings(**settings))
    both = (brokers.one, brokers.two)
    tasks = [asyncio.create_task(part.run()) for b in both for part in (b.replicas, b.coordinator)]
    await turns()
    brokers.apply(FeatureChanged(METADATA_VERSION_FEATURE, level))
    for node_id in (1, 2):
        brokers.apply(BrokerRegistration(node_id, 10, bytes(16), (), "", 0, None, False, False, ()))
    brokers.add_topic("jobs", (1,), (1,))
    try:
        async with asyncio.timeout(SECONDS_MAX):
            yield brokers
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        for broker in both:
            broker.states.close()
            broker.letters.close()
            broker.logs.close()


def id_of(name: str) -> bytes:
    return name.encode().ljust(16)[:16]


def topic_records(name: str, replicas: Sequence[tuple[int, ...]], internal: bool) -> list[Record]:
    partitions = tuple(
        PartitionMetadata(id_of(name), index, ids, ids, ids[0], 0, 0)
        for index, ids in enumerate(replicas)
    )
    return [TopicCreated(name, id_of(name), internal), PartitionsChanged(id_of(name), partitions)]


def _refuse(host: str, port: int) -> Any:
    raise StreamClosed("these brokers do not replicate")
