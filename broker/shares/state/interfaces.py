"""The interfaces of the share coordinator and of dead letter topics, and their value types.

A share partition is one partition as one share group consumes it. Its durable state is a start
offset, below which all records are finished, and batches that describe offsets from there on. An
offset that no batch describes is available, and its delivery count is 0.

The *share coordinator* stores this state. A *dead letter* reports, in another topic, a record that
the group has given up. Two components call the share coordinator:

    group coordinator     initialize, read_summary, delete
    partition's leader    read once, then write
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, IntEnum
from functools import lru_cache
from typing import NamedTuple, Protocol

from ottla.core.configs.config_spec import parse_int, shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.hashing import coordinator_partition
from ottla.core.health.gaps import Gaps, count_offsets
from ottla.core.identifiers import Uuid, uuid_from_text, uuid_text


class SharePartitionKey(NamedTuple):
    """Identifies a share partition."""

    group_id: str
    topic_id: Uuid
    index: int  # type: ignore[assignment]  # hides tuple.index


class DeliveryState(IntEnum):
    """The state of a record, with Kafka's numbers."""

    AVAILABLE = 0
    ACQUIRED = 1
    """A member has locked the record. This is never stored, because all locks end when the leader
    changes.
    """
    ACKNOWLEDGED = 2
    ARCHIVING = 3
    """The record waits for its dead letter to be written."""
    ARCHIVED = 4


class StateBatch(NamedTuple):
    """Consecutive offsets with the same state and count. Both offsets are inclusive."""

    first_offset: int
    last_offset: int
    delivery_state: DeliveryState
    delivery_count: int


@dataclass(frozen=True, slots=True)
class ShareState:
    """The committed state of a share partition."""

    state_epoch: int
    start_offset: int | None
    """The first unfinished offset (inclusive). It is None until the partition's leader applies
    share.auto.offset.reset.
    """
    batches: tuple[StateBatch, ...] = ()
    """The states of offsets, in order, without overlaps, and not below `start_offset`."""
    leader_epoch: int | None = None
    """The epoch of the leader that read the state last, or None if no leader has read it."""

    @property
    def delivery_complete_count(self) -> int:
        """The number of finished offsets from `start_offset` on. They do not count as lag."""
        return sum(
            last - first + 1
            for first, last, state, _ in self.batches
            if state in (DeliveryState.ACKNOWLEDGED, DeliveryState.ARCHIVED)
        )

    def lag(self, log_start_offset: int, high_watermark: int, gaps: Gaps = ()) -> int:
        """Return the number of unfinished offsets from `start_offset` on that the log has."""
        first_offset = max(self.start_offset or 0, log_start_offset)
        finished = sum(
            count_offsets(max(first, first_offset), min(last + 1, high_watermark), gaps)
            for first, last, state, _ in self.batches
            if state in (DeliveryState.ACKNOWLEDGED, DeliveryState.ARCHIVED)
        )
        return max(0, count_offsets(first_offset, high_watermark, gaps) - finished)


class ShareStates(Protocol):
    """The share coordinators of the cluster, on this broker or on others.

    Each method returns a future that is done once the result is committed. Requests made in the
    same iteration of the event loop are sent together, so use `asyncio.gather` for many keys.

    A future fails only with ProtocolError. COORDINATOR_NOT_AVAILABLE means that the retries have
    timed out, and the outcome is unknown. UNKNOWN_TOPIC_OR_PARTITION means that the topic is
    deleted.
    """

    def initialize(
        self, key: SharePartitionKey, state_epoch: int, start_offset: int | None
    ) -> asyncio.Future[None]:
        """Replace the state with an empty one. The partition's leader has to read it again.

        A request with the stored state epoch is a retry and changes nothing, so a reset needs a
        higher epoch. Fails with FENCED_STATE_EPOCH if the stored state epoch is higher.
        """
        ...

    def read(self, key: SharePartitionKey, leader_epoch: int) -> asyncio.Future[ShareState]:
        """Return the state, and fence all earlier leaders of the partition.

        Fails with FENCED_LEADER_EPOCH if a later leader has read the state, and with
        INVALID_REQUEST if it is not initialized.
        """
        ...

    def write(
        self,
        key: SharePartitionKey,
        state_epoch: int,
        leader_epoch: int,
        start_offset: int | None,
        batches: Sequence[StateBatch],
    ) -> asyncio.Future[None]:
        """Merge changes into the state. A `start_offset` of None keeps the stored one.

        The start offset, and the state and the count of each offset, become the maximum of the
        stored and the written value. Writes may therefore be concurrent, repeated or reordered.

        Fails with FENCED_LEADER_EPOCH if a later leader has read the state, and with
        FENCED_STATE_EPOCH if the state was initialized or deleted since the caller read it.
        """
        ...

    def read_summary(self, key: SharePartitionKey) -> asyncio.Future[ShareState | None]:
        """Return the state without fencing any leader; None if it is not initialized."""
        ...

    def delete(self, key: SharePartitionKey) -> asyncio.Future[None]:
        """Delete the state, if there is one."""
        ...


class DeadLetterCause(Enum):
    """Why a record is given up. The values are those of Kafka's header."""

    REJECTED = "Offset rejected by client."
    DELIVERY_LIMIT = "Offset delivery count exceeded the threshold."


class DeadLetters(Protocol):
    """The dead letter topics of share groups (KIP-1191).

    The partition's leader stores ARCHIVING, awaits `write`, and then stores ARCHIVED. A new leader
    calls `write` for the records that it finds in ARCHIVING.
    """

    def is_enabled(self, group_id: str) -> bool:
        """Whether the group has a dead letter topic, which is the default."""
        ...

    def group_defaults(self, group_id: str) -> dict[str, str]:
        """Return the values that apply to a group that has not set its dead letter settings."""
        ...

    async def write(
        self,
        key: SharePartitionKey,
        first_offset: int,
        last_offset: int,
        delivery_count: int,
        cause: DeadLetterCause,
    ) -> None:
        """Write a dead letter for each record (inclusive offsets). Return once it is committed.

        Retries while the topic is unavailable or refuses letters, and raises no ProtocolError.
        Cancel the call when the share partition is closed. Concurrent calls share batches. If the
        group has opted out, or the records are in its dead letter topic, the call skips them.
        """
        ...


@lru_cache(maxsize=2_048)  # the hash is a loop over characters, and each write needs it
def state_partition(key: SharePartitionKey, partition_count: int) -> int:
    """Return the partition of __share_group_state that stores the state of `key`."""
    text = f"{key.group_id}:{uuid_text(key.topic_id)}:{key.index}"
    return coordinator_partition(text, partition_count)


def parse_key(text: str) -> SharePartitionKey:
    """Parse a key of FindCoordinator. Raises INVALID_REQUEST if it has another form.

    The key is `group id:topic id:partition`, as in Kafka. The group id may contain colons.
    """
    try:
        group_id, topic_id, index = text.rsplit(":", 2)
        if group_id.strip():
            return SharePartitionKey(group_id, uuid_from_text(topic_id), parse_int(index))
    except ValueError:
        pass
    raise ProtocolError(
        ErrorCode.INVALID_REQUEST, f"'{shown(text)}' is not of the form groupId:topicId:partition"
    )
