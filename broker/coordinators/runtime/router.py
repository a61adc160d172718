"""Routes a request to its partition of an internal topic, and lets it wait if the topic is new.

The *key* of a request is its group id or transactional id. A *shard* is the partition's state on
the broker that leads it. A *decision* is the function that handles the request on that state.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from broker.coordinators.runtime.internal_topic import InternalTopic, wait_until
from broker.coordinators.runtime.machine import (
    CoordinatorStateMachine,
    DecisionEffects,
    RequestTicket,
)
from broker.coordinators.runtime.runtime import CoordinatorRuntime
from controller.metadata.state import PartitionMetadata
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.hashing import coordinator_partition

_FIRST_LEADER_EPOCH: Final = 0
"""The leader epoch of a new partition. Its log is short, so it loads quickly."""


class ShardRouter[MachineT: CoordinatorStateMachine[Any]]:
    """Finds the shard of a key, and submits decisions to it.

    The broker that creates the topic tells clients at once which broker is their coordinator. That
    broker may receive the metadata and open the logs some milliseconds later. An error in the
    meantime would make clients log a warning on a healthy cluster. Requests therefore wait for up
    to `NEW_TOPIC_WAIT_MS_MAX`.

    `node_id` is this broker's id. If None, requests wait for metadata only.
    """

    def __init__(
        self, topic: InternalTopic, runtime: CoordinatorRuntime[MachineT], node_id: int | None
    ) -> None:
        self._topic = topic
        self._runtime = runtime
        self._node_id = node_id

    def partition_of(self, key: str) -> PartitionMetadata | None:
        """Return the partition of a group or transactional id; None if there is no topic yet."""
        topic = self._topic.metadata
        if topic is None or not topic.partitions:
            return None
        return topic.partitions[coordinator_partition(key, len(topic.partitions))]

    def submit(
        self, key: str, decide: Callable[[MachineT, RequestTicket, DecisionEffects[Any]], None]
    ) -> asyncio.Future[Any]:
        """Call `CoordinatorRuntime.submit` for the partition of `key`.

        The coordinator decides before this method returns, unless the topic is new. The future
        fails with NOT_COORDINATOR if the topic does not exist.
        """
        partition = self.partition_of(key)
        if partition is None or self._is_new_partition_opening(partition):
            return asyncio.ensure_future(self._submit_once_open(key, decide))
        return self._runtime.submit(partition.index, decide)

    async def _submit_once_open(
        self, key: str, decide: Callable[[MachineT, RequestTicket, DecisionEffects[Any]], None]
    ) -> Any:
        partition = await self.wait_partition(key)
        return await self._runtime.submit(partition.index, decide)

    async def wait_partition(self, key: str) -> PartitionMetadata:
        """Return the partition of `key`. Raises NOT_COORDINATOR if the topic does not exist.

        If the partition is new and this broker leads it, this waits until it is ready.
        """

        def is_ready() -> bool:
            partition = self.partition_of(key)
            return partition is not None and not self._is_new_partition_opening(partition)

        await wait_until(is_ready)
        partition = self.partition_of(key)
        if partition is None:
            raise ProtocolError(ErrorCode.NOT_COORDINATOR, f"{self._topic.name} does not exist yet")
        return partition

    def _is_new_partition_opening(self, partition: PartitionMetadata) -> bool:
        return (
            partition.leader_id is not None
            and partition.leader_id == self._node_id
            and partition.leader_epoch == _FIRST_LEADER_EPOCH
            and not self._runtime.is_active(partition.index)
        )
