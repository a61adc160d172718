"""DeleteRecords (KIP-107) on the leader.

The leader advances its log start offset and sends it to the followers. The response waits until
every live replica has saved the new offset to disk (log_start_saver.py).
"""

from __future__ import annotations

import asyncio
import logging

from ottla.core.errors import ErrorCode, ProtocolError
lazy from broker.replication.partition import Partition

logger = logging.getLogger(__name__)

DELETE_TO_HIGH_WATERMARK = -1
"""The request offset that means "delete up to the high watermark"."""


def validate_delete_records(partition: Partition, offset: int) -> int:
    """Validate a DeleteRecords request, and return the offset below which to delete.

    Raises POLICY_VIOLATION for a compact-only topic, and OFFSET_OUT_OF_RANGE for an offset outside
    [0, high watermark]. Can also raise NOT_LEADER_OR_FOLLOWER or KAFKA_STORAGE_ERROR.
    """
    partition.serving.check_leader(-1)
    log = partition.usable_log
    if log.config.compacts and not log.config.deletes:
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"{partition.topic} is compacted, and its cleanup.policy lacks delete",
        )
    if offset == DELETE_TO_HIGH_WATERMARK:
        offset = partition.high_watermark
    if not 0 <= offset <= partition.high_watermark:
        raise ProtocolError(
            ErrorCode.OFFSET_OUT_OF_RANGE,
            f"records below {offset} cannot be deleted; {partition.high_watermark} is the high "
            "watermark",
        )
    return offset


def needs_start_offset_in_metadata(partition: Partition) -> bool:
    """Whether the new log start offset must be stored in the cluster metadata before records are
    deleted. The stored offset is called the *floor*.

    This is true for tiered topics, which also have records in object storage. Deleting only the
    local records would leave those copies readable, so the floor hides all records below it.
    """
    log = partition.usable_log
    return log.config.is_tiered or partition.host.remote_tier.is_tiered(log)


def delete_before(partition: Partition, offset: int) -> asyncio.Future[None]:
    """Advance the log start offset. The future completes once all live replicas have saved it.

    The offset never moves back. Raises like `validate_delete_records`. The future fails with
    NOT_LEADER_OR_FOLLOWER if the leader epoch changes; cancel it to stop waiting.
    """
    offset = validate_delete_records(partition, offset)
    advance_log_start_offset(partition, offset, "DeleteRecords")
    return partition.requests.wait_deleted(offset)


def advance_log_start_offset(partition: Partition, offset: int, reason: str) -> None:
    """Advance a leader's log start offset to `offset`, which must not exceed the high watermark.
    `reason` is only logged."""
    log = partition.usable_log
    if offset > log.log_start_offset:
        logger.info(
            "%s-%d: deleting offsets %d to %d: %s",
            partition.topic,
            partition.index,
            log.log_start_offset,
            offset - 1,
            reason,
        )
    log.advance_log_start(offset)
    partition.host.save_log_start(partition)
    partition.feed.state_changed()
    # The start of a tiered topic can move even if the start of its local log does not.
    partition.consumer_view.wake_fetchers()
