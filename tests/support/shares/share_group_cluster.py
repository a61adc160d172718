"""A group coordinator with one share group, and a share coordinator that tests can delay."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any, Self

import pytest

from broker.coordinators.groups.modern.records import TopicPartitions
from broker.coordinators.groups.settings import GroupSettings
from broker.shares.groups.requests import (
    DescribeShareGroup,
    ShareGroupDescription,
    ShareHeartbeat,
    ShareHeartbeatResult,
)
from broker.shares.state.interfaces import SharePartitionKey
from broker.shares.state.operations import Operation, complete_future
from controller.metadata.state import FeatureChanged, PartitionMetadata, PartitionsChanged
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.coordinators.group_cluster import GroupCluster, index_of
from tests.support.in_loop import turns
from tests.support.shares.share_states import MemoryShareStates
from tests.support.waiting import async_wait_until

GROUP = "workers"
T, U = bytes([1] * 16), bytes([2] * 16)
"""The ids of topic ``t`` with two partitions, and of topic ``u`` with one."""


class DelayedStates(MemoryShareStates):
    """While `is_delayed`, operations wait in `waiting`."""

    def __init__(self) -> None:
        super().__init__()
        self.is_delayed = False
        self.waiting: list[tuple[Operation, asyncio.Future[Any]]] = []

    def submit(self, operation: Operation) -> asyncio.Future[Any]:
        if not self.is_delayed:
            return super().submit(operation)
        self.waiting.append((operation, asyncio.get_running_loop().create_future()))
        return self.waiting[-1][1]

    def release(self, *, fails: bool = False) -> None:
        """End the delay. Cancelled operations are dropped, as the real client drops them."""
        waiting, self.waiting, self.is_delayed = self.waiting, [], False
        for operation, future in waiting:
            if not future.done():
                failure = ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
                complete_future(future, failure if fails else self.execute(operation)[0])


class ShareGroupCluster(GroupCluster):
    """Also keeps what the members know: their epochs and partitions."""

    def __init__(self, level: int = 26, **settings: Any) -> None:
        self.states = DelayedStates()
        super().__init__(GroupSettings(**settings), self.states)
        self.log = self.partitions[index_of(GROUP)]
        self.epochs: dict[str, int] = {}
        self.assigned: dict[str, TopicPartitions] = {}
        self.apply(FeatureChanged("metadata.version", level))
        self.create_offsets_topic()
        self.create_topic("t", T, 2)
        self.create_topic("u", U, 1)

    async def __aenter__(self) -> Self:
        await super().__aenter__()
        await self.lead(index_of(GROUP))
        return self

    async def beat(
        self, member: str, *topics: str, member_epoch: int | None = None
    ) -> ShareHeartbeatResult:
        sent = self.epochs.get(member, 0) if member_epoch is None else member_epoch
        request = ShareHeartbeat(GROUP, member, sent, "client", "/host", None, topics or None)
        result = await self.share_groups.open().heartbeat(request)
        self.epochs[member] = result.member_epoch
        if result.assignment is not None:
            self.assigned[member] = result.assignment
        await turns()
        return result

    async def settled(self, member: str, *topics: str) -> TopicPartitions:
        """Send heartbeats until the usual interval returns. The member's partitions."""
        for _ in range(10):
            interval_ms = (await self.beat(member, *topics)).heartbeat_interval_ms
            if interval_ms >= 5_000:
                return self.assigned[member]
            self.clock.advance(interval_ms)
        raise AssertionError("the group keeps waiting")

    async def leave(self, member: str) -> None:
        await self.beat(member, member_epoch=-1)
        del self.epochs[member], self.assigned[member]

    async def used(self, *topics: str) -> None:
        """Leave an empty group that has consumed `topics`."""
        await self.settled("former", *topics)
        await self.leave("former")

    async def describe(self) -> ShareGroupDescription:
        return await self.groups.ask(DescribeShareGroup(GROUP))

    async def fail_over(self) -> None:
        self.log.change_epoch()
        self.tell(index_of(GROUP), is_leader=True)
        await async_wait_until(lambda: self.groups.runtime.is_active(index_of(GROUP)))
        await turns()

    def advance(self, milliseconds: int) -> None:
        self.clock.advance(milliseconds)
        self.groups.runtime.on_deadline(self.clock.now_ms())

    def add_partition(self, topic_id: bytes) -> None:
        index = len(self.metadata.state.topics[topic_id].partitions)
        self.apply(
            PartitionsChanged(topic_id, (PartitionMetadata(topic_id, index, (1,), (1,), 1, 1, 0),))
        )

    def starts(self) -> dict[tuple[bytes, int], int | None]:
        """The start offset of each state at the share coordinator."""
        return {
            (k.topic_id, k.index): s.start_offset for k, s in self.states.machine.states.items()
        }

    async def reset(self, topic_id: bytes, index: int, offset: int) -> None:
        await self.share_groups.open().reset(
            GROUP, {SharePartitionKey(GROUP, topic_id, index): offset}
        )


async def refusal(request: Awaitable[Any]) -> ErrorCode:
    with pytest.raises(ProtocolError) as raised:
        await request
    return raised.value.code
