"""Replicas on a disk in memory with an archive in memory. The test takes the coordinator's part."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Mapping
from itertools import count
from typing import Any

from broker.api.handlers import fetch, list_offsets
from broker.archive.remote import RemoteTier
from broker.archive.uploads import planning
from broker.archive.view import CommittedManifestCache
from broker.generated.archiving_pb2 import Range
from broker.replication.partition import Partition
from controller.metadata.rules import METADATA_VERSION_FEATURE
from ottla.core.levels import Level
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import list_offsets_request as listing
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.fetch_response import PartitionData
from ottla.record.batch import iter_headers
from storage.archive.packing import ExtentScanner, ObjectPacker, move_extents_to_pages
from storage.compaction.compactor import Compactor
from storage.generated.archive_pb2 import Manifest
from storage.generated.archive_pb2 import Partition as Archived
from tests.support.archive.memory_store import MemoryStore
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.partitions import TOPIC_ID, Host
from tests.support.storage.compaction import records_of, runs_here
from tests.support.storage.disk import batch
from tests.support.waiting import SECONDS_MAX

TIERED = {
    "remote.storage.enable": "true",
    "local.retention.bytes": "0",
    "retention.ms": "-1",
    "segment.bytes": "1000",
}
"""A segment has five batches of `write`."""
COMPACTED = {
    "cleanup.policy": "compact",
    "segment.bytes": "100",
    "min.cleanable.dirty.ratio": "0",
    "delete.retention.ms": "0",
}


class TieredBroker:
    """Broker 1, with the topic "topic". Create it in a running loop."""

    def __init__(
        self, fake_broker: Any = None, host: Host | None = None, cache_bytes: int = 1 << 20
    ) -> None:
        self.fake_broker: Any = fake_broker or FakeBroker()
        self.host: Any = host or Host()
        self.state = self.fake_broker.state
        self.state.features[METADATA_VERSION_FEATURE] = Level.LATEST
        self.state.restores, self.state.archive_floors = {}, {}
        self.store = MemoryStore()
        self.manifest = Manifest()
        self.topic = self.manifest.topics.add(topic_id=TOPIC_ID)
        self.head: str | None = None
        self._cache_bytes = cache_bytes
        self._keys = (f"c/data/{number}" for number in count())
        self.restart()

    def restart(self) -> None:
        """The broker forgets the manifest and its downloads."""
        self.view = CommittedManifestCache(self.store, lambda: self.head)
        self.tier = RemoteTier(
            self.view, self.fake_broker.metadata, self.host.clock, self._cache_bytes
        )
        self.host.remote_tier = self.tier
        self.host.logs.set_archive_constraint_provider(self.tier.hold)

    def partition(
        self, configs: Mapping[str, str] = TIERED, index: int = 0, **options: Any
    ) -> Partition:
        partition = self.host.partition(index, configs=configs, **{"replicas": (1,), **options})
        self.fake_broker.partitions["topic", index] = partition
        return partition

    def archived(self, index: int = 0) -> Archived:
        while len(self.topic.partitions) <= index:
            self.topic.partitions.add()
        return self.topic.partitions[index]

    async def upload(
        self, partition: Partition, end_offset: int | None = None, *, is_seen: bool = True
    ) -> None:
        """Upload extents of at most three batches, and commit."""
        log, archived = partition.usable_log, self.archived(partition.index)
        end_offset = log.log_end_offset if end_offset is None else end_offset
        planning.raise_start_offset(archived, 0 if archived.extents else log.log_start_offset)
        packer = ObjectPacker(self.store, lambda: next(self._keys))
        scanner = ExtentScanner(
            archived.end_offset, archived.end_offset, archived.open_transactions
        )
        while found := log.read(scanner.partition.end_offset, 520, end_offset=end_offset):
            extent = scanner.add(found.read(), 0)
            extent.location.CopyFrom(await packer.add(found.read()))
        planning.add_uploaded_extents(archived, Range(), scanner.partition, 0)
        await move_extents_to_pages(archived, packer)
        await packer.finish()
        self.topic.is_tiered = log.config.is_tiered
        self.commit(is_seen=is_seen)

    def commit(self, *, is_seen: bool = True) -> None:
        self.manifest.generation += 1
        self.head = f"manifest-{self.manifest.generation}"
        if is_seen:
            self.read_manifest()

    def read_manifest(self) -> None:
        assert self.head is not None
        self.view.install(self.head, Manifest.FromString(self.manifest.SerializeToString()))

    async def apply_retention(self) -> None:
        for partition in self.fake_broker.partitions.values():
            if isinstance(partition, Partition):
                self.host.logs.note_high_watermark(
                    TOPIC_ID, partition.index, partition.high_watermark
                )
        await self.host.logs.housekeeping.apply_retention()

    async def tier_all(self, partition: Partition, end_offset: int | None = None) -> None:
        await self.upload(partition, end_offset)
        await self.apply_retention()

    def begin_fetch(self, *offsets: int, version: int = 12, **fields: Any) -> Any:
        """The response, or its future. Offset n is that of partition n."""
        bytes_max = fields.pop("partition_max_bytes", 1 << 20)
        partitions = [
            FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=bytes_max)
            for index, offset in enumerate(offsets)
        ]
        topics = [FetchTopic("topic", TOPIC_ID, partitions)] if offsets else []
        fields = {"max_wait_ms": 60_000, "min_bytes": 1, "max_bytes": 1 << 30, **fields}
        context = self.fake_broker.context(ApiKey.FETCH, version)
        return fetch.handle(
            self.fake_broker.services, context, FetchRequest(topics=topics, **fields)
        )

    async def fetch(self, offset: int, **fields: Any) -> PartitionData:
        response = await settled(self.begin_fetch(offset, **fields))
        return response.responses[0].partitions[0]

    async def read_all(self, offset: int, end_offset: int, **fields: Any) -> list[int]:
        """The base offsets of the batches that a consumer receives."""
        found: list[int] = []
        while offset < end_offset:
            data = await self.fetch(offset, **fields)
            headers = [header for _, header in iter_headers(bytes_of(data))]
            assert headers, data
            found += [header.base_offset for header in headers]
            offset = headers[-1].next_offset
        return found

    async def list_offset(self, timestamp: int) -> Any:
        wanted = listing.ListOffsetsPartition(0, -1, timestamp)
        request = listing.ListOffsetsRequest(topics=[listing.ListOffsetsTopic("topic", [wanted])])
        context = self.fake_broker.context(ApiKey.LIST_OFFSETS, 11)
        response = await settled(list_offsets.handle(self.fake_broker.services, context, request))
        return response.topics[0].partitions[0]


async def compact(broker: TieredBroker, partition) -> list[int]:
    """The offsets that are left after a pass."""
    host, log = broker.host, partition.usable_log
    await broker.apply_retention()
    log.flush()
    await Compactor(
        host.logs, host.vfs, host.clock, run_job=runs_here(host.vfs)
    ).compact_most_urgent_log()
    return [offset for offset, _, _ in records_of(log)]


async def settled(reply: Any) -> Any:
    async with asyncio.timeout(SECONDS_MAX):
        return await reply if inspect.isawaitable(reply) else reply


def bytes_of(data: Any) -> bytes:
    return data.records.read() if hasattr(data.records, "read") else bytes(data.records)


def write(partition: Partition, batches: int, **fields: Any) -> None:
    """Append batches of one record. The timestamp of offset n is 1,000 + n."""
    for _ in range(batches):
        options = {"timestamp_ms": 1_000 + partition.log_end_offset, **fields}
        partition.append(batch(**options), acks=1)
