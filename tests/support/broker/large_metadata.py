"""Sends large changes of metadata to a broker, and bounds the CPU time of each turn."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import math
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import contextmanager

from broker.api.security.authorizer import AclAuthorizer
from broker.control.metadata_cache import MetadataCache
from broker.control.session import MetadataReceiver
from controller.active.sessions import BrokerSession
from controller.image import MetadataImage
from controller.metadata.state import (
    AclAdded,
    AclRemoved,
    ConfigsChanged,
    FeatureChanged,
    PartitionMetadata,
    Record,
    TopicCreated,
    TopicRemoved,
    partition_records,
)
from controller.state_machine import CommandApplied, SnapshotRestored
from ottla.core.levels import Level
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from storage.process.slicing import run_one_step_per_loop_turn
from tests.support.broker.partitions import TOPIC_ID
from tests.support.broker.replica_manager import Node, lead, running
from tests.support.turns.measuring import (
    SAMPLES_MAX,
)
from tests.support.waiting import async_wait_until

LATEST_LEVEL = FeatureChanged("metadata.version", Level.LATEST)
CREATED = TopicCreated("topic", TOPIC_ID, False)


@contextmanager
def heap_of_a_node() -> Iterator[None]:
    """A node freezes what it has imported, and has no free memory of earlier tests. Returning that
    to the system can take 40 ms."""
    getattr(ctypes.CDLL(None), "malloc_trim", int)(0)
    gc.freeze()
    try:
        yield
    finally:
        gc.unfreeze()


def partitions(count: int, leader_id: int) -> list[Record]:
    values = (
        PartitionMetadata(TOPIC_ID, index, (1, 2), (1, 2), leader_id, leader_id, leader_id)
        for index in range(count)
    )
    return [*partition_records(TOPIC_ID, values)]


def acl(name: str, permission: AclPermission = AclPermission.ALLOW) -> Acl:
    kind = (ResourceType.TOPIC, PatternType.LITERAL)
    return Acl(*kind, name, "User:a", "*", Operation.READ, permission)


async def longest_turn_ms(
    work: Coroutine[None, None, object], each_turn: Callable[[], object] = lambda: None
) -> float:
    task = asyncio.create_task(work)
    longest = 0.0
    while not task.done():
        began = time.thread_time()
        await asyncio.sleep(0)
        longest = max(longest, time.thread_time() - began)
        each_turn()
    await task
    return 1000 * longest


def in_short_turns(measure: Callable[[int], AsyncIterator[float]]):
    """`measure` yields the longest turn of each of its steps. The lowest sample counts."""

    async def check(count: int, turn_ms_max: float = math.inf) -> None:
        samples = []
        for _ in range(SAMPLES_MAX):
            samples.append(max([turn_ms async for turn_ms in measure(count)]))
            if samples[-1] < turn_ms_max:
                break
        assert min(samples) < turn_ms_max

    return check


class Path:
    """The image of a controller, a session, and the cache of a broker."""

    def __init__(self) -> None:
        self.image = MetadataImage()
        self.cache = MetadataCache()
        self.session = BrokerSession(1, 1, 0)

    async def commit(self, records: list[Record]) -> None:
        """Empties `records`, as the quorum's thread keeps no reference either."""
        index = self.image.offset + 1
        if index == 1:
            records.append(LATEST_LEVEL)
        self.image.receive(
            (CommandApplied if index > 1 else SnapshotRestored)(index, tuple(records))
        )
        records.clear()
        await self.image.wait_for_log_index(index)
        await self.send()

    async def send(self) -> None:
        receiver = MetadataReceiver(self.cache)
        for message in self.session.next_messages(self.image, 1):
            await asyncio.sleep(0)
            await run_one_step_per_loop_turn(receiver.receive(message))
            await asyncio.sleep(0)


@in_short_turns
async def check_partition_changes(count: int) -> AsyncIterator[float]:
    path = Path()
    seen = set()

    def look() -> None:
        for state in (path.image.state, path.cache.state):
            first, last = state.partition(TOPIC_ID, 0), state.partition(TOPIC_ID, count - 1)
            seen.add((first and first.leader_id, last and last.leader_id))

    for records in ([CREATED, *partitions(count, 1)], partitions(count, 2)):
        yield await longest_turn_ms(path.commit(records), look)
        assert path.cache.state == path.image.state
    yield await longest_turn_ms(path.commit([TopicRemoved(TOPIC_ID)]), look)
    assert seen == {(None, None), (1, 1), (2, 2)}


@in_short_turns
async def check_acl_changes(count: int) -> AsyncIterator[float]:
    path = Path()
    rules = AclAuthorizer(path.cache)._rules
    for change, is_allowed in ((AclAdded, True), (AclRemoved, False)):
        records: list[Record] = [change(acl(str(number))) for number in range(count)]
        yield await longest_turn_ms(path.commit(records))
        decision = rules.decide("User:a", "::1", Operation.READ, ResourceType.TOPIC, str(count - 1))
        assert decision.is_allowed == is_allowed


async def tell(node: Node, *records: Record) -> None:
    await run_one_step_per_loop_turn(
        node.metadata.apply_in_steps(records, node.metadata.offset + 1, 1)
    )


@in_short_turns
async def check_replica_changes(count: int) -> AsyncIterator[float]:
    async with running() as node:
        await lead(node, count)

        async def change(is_done: Callable[[], bool], *records: Record) -> None:
            await tell(node, *records)
            await async_wait_until(
                lambda: not node.manager._assigned._has_queued_updates.is_set(), pause_seconds=0
            )
            assert is_done()

        last = node.manager.partition("topic", count - 1)
        settings = ConfigsChanged(
            "broker", "", {"min.insync.replicas": "2", "log.retention.ms": "9"}
        )
        own = ConfigsChanged("topic", "topic", {"segment.ms": "9"})
        assert len([*node.metadata.apply_in_steps([own], 9, 1)]) > count // 1_000
        for work in (
            change(lambda: last.machine.min_insync_replicas == 2, settings),
            change(lambda: not last.is_leader, *partitions(count, 2)),
            change(lambda: not node.manager.partitions, TopicRemoved(TOPIC_ID)),
        ):
            yield await longest_turn_ms(work)
