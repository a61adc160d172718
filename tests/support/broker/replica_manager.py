"""A running replica manager with a disk in memory, a fake controller and no peers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace

from broker.control.metadata_cache import MetadataCache
from broker.replication.interfaces import IsrProposal
from broker.replication.manager import ReplicaManager
from broker.replication.settings import ReplicationSettings
from broker.replication.stream.transport import ReplicaStream
from broker.rpc.stream import StreamClosed
from controller.metadata.state import PartitionMetadata, PartitionsChanged, Record, TopicCreated
from ottla.core.clock import ManualClock
from ottla.core.errors import ProtocolError
from tests.support.broker.partitions import (
    TOPIC_ID,
    make_logs,
    open_queued,
    settled,
)
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import async_wait_until


class IsrController:
    """Notes ISR proposals, and returns or raises `responses` in turn. Without any, it hangs."""

    def __init__(self, responses: Sequence[PartitionMetadata | ProtocolError] = ()) -> None:
        self.broker_epoch: int | None = 10
        self.unfenced = asyncio.Event()
        self.proposals: list[IsrProposal] = []
        self._responses = responses

    async def alter_partition(self, proposal: IsrProposal) -> PartitionMetadata:
        self.proposals.append(proposal)
        if not self._responses:
            await asyncio.Event().wait()
        response = self._responses[len(self.proposals) - 1]
        if isinstance(response, ProtocolError):
            raise response
        return response

    async def report_erased_replicas(self, topic_id: bytes, indexes: Sequence[int]) -> None:
        pass


class Node:
    """A replica manager of broker 1; every dial fails and is noted."""

    def __init__(self, vfs: MemoryVfs) -> None:
        self.clock = ManualClock()
        self.logs = make_logs(1, vfs, self.clock)
        self.metadata = MetadataCache()
        self.controller = IsrController()
        self.dialled: list[tuple[str, int]] = []
        self.opens_at_once = True

        @asynccontextmanager
        async def dial(host: str, port: int) -> AsyncIterator[ReplicaStream]:
            self.dialled.append((host, port))
            raise StreamClosed("nobody there")
            yield

        self.manager = ReplicaManager(
            self.logs,
            self.metadata,
            self.controller,
            ReplicationSettings(1, "cluster"),
            self.clock,
            dial=dial,
        )

    def tell(self, *records: Record) -> None:
        """Apply the records. If that queues one or two logs, open them without the thread."""
        logs = self.manager._replica_logs
        was_idle = not logs.waiting
        self.metadata.apply(records, self.metadata.offset + 1, 1)
        if was_idle and self.opens_at_once and len(logs._queue) <= 2 and not logs.failed:
            open_queued(self.manager)


@asynccontextmanager
async def running(vfs: MemoryVfs | None = None) -> AsyncIterator[Node]:
    node = Node(vfs or MemoryVfs())
    task = asyncio.create_task(node.manager.run())
    await settled()
    try:
        yield node
    finally:
        task.cancel()
        await asyncio.wait([task])
        node.logs.close()


def partition(
    index: int = 0, *, leader: int | None = 1, epoch: int = 0, replicas: tuple[int, ...] = (1, 2)
) -> PartitionMetadata:
    return PartitionMetadata(TOPIC_ID, index, replicas, replicas, leader, epoch, epoch)


def topic(*partitions: PartitionMetadata) -> tuple[Record, ...]:
    return (TopicCreated("topic", TOPIC_ID, False), PartitionsChanged(TOPIC_ID, partitions))


async def lead(node: Node, count: int, isr: tuple[int, ...] = (1, 2)) -> None:
    node.tell(*topic(*(replace(partition(index), isr=isr) for index in range(count))))
    await async_wait_until(lambda: led(node) == count)


def led(node: Node) -> int:
    return sum(one.is_leader for one in node.manager.partitions)
