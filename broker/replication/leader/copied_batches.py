"""Log operations for the leader of a partition that is mirrored from another cluster.

The batches keep their source offsets, and skip the checks that apply to produced batches. Followers
replicate them as usual. All functions raise the errors of `ServingState.check_leader`.
"""

from __future__ import annotations

import logging
from typing import Final

from ottla.core.checks import check
from ottla.core.clock import client_timestamp_ms
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import patch_offset_and_epoch
from ottla.record.control import end_transaction_batch
lazy from broker.replication.partition import Partition

logger = logging.getLogger(__name__)

BULK_APPEND_BYTES_MIN: Final = 16 * 1024
"""From this size on, batches are appended as one *run*, without being checked one by one.

Fewer bytes are cheaper to append batch by batch.
"""


def append_mirrored(partition: Partition, batches: bytearray, record_count: int) -> None:
    """Append mirrored batches. They must carry this leader's epoch and start at its log end.

    The caller has checked their CRCs and their order, and must not change `batches` afterwards.
    Raises the errors of `Log.append_as_follower`.
    """
    partition.serving.check_leader(-1)
    log, view = partition.usable_log, memoryview(batches)
    base_offset = log.log_end_offset
    # Never append a run to a compacted log. The log would record in its manifest that each run may
    # contain a gap in the offsets, although mirrored batches have none.
    is_run = len(view) >= BULK_APPEND_BYTES_MIN and not log.config.compacts
    try:
        log.append_as_follower(view, is_checked=is_run)
    except ProtocolError as error:
        # The append removes a leader epoch that has no records yet, so add it again.
        log.begin_epoch(partition.leader_epoch, log.log_end_offset)
        partition.on_written()  # the disk may have accepted the first batches
        partition.note_failure(error)
        raise
    partition.traffic.bytes_in += len(view)
    partition.traffic.records_in += record_count
    if record_count:  # batches without records only fill a gap of offsets
        partition.write_rate.add(record_count, len(view), partition.host.clock.now_ms())
    partition.feed.on_appended(base_offset, log.log_end_offset, view)
    partition.feed.recent.clear()  # a copied marker may abort records that predate mirroring
    if not log.directory.writer.is_running:
        partition.on_written()


def start_log_at(partition: Partition, offset: int) -> None:
    """Make a new log start at `offset` instead of 0, so that mirrored records keep their offsets.

    The log must never have had a record. Replication to the followers restarts, so that their logs
    move to `offset` too.
    """
    partition.serving.check_leader(-1)
    log = partition.usable_log
    check(log.log_end_offset == 0, "only a new log may skip offsets", partition=partition)
    logger.info(
        "%s-%d begins at offset %d, like its source", partition.topic, partition.index, offset
    )
    try:
        log.reset_to(offset)
        log.advance_log_start(offset)  # the source has deleted the earlier offsets
    except ProtocolError as error:
        partition.note_failure(error)
        raise
    log.begin_epoch(partition.leader_epoch, offset)
    partition.feed.cancel_all(ErrorCode.OFFSET_OUT_OF_RANGE)
    partition.run(partition.machine.on_log_started_at(offset, partition.host.clock.now_ms()))
    partition.host.save_log_start(partition)


def abort_open_transactions(partition: Partition) -> int:
    """Append an ABORT marker for each open transaction, and return how many there were.

    A failover from the source cluster needs this, for example, because the source's markers for
    these transactions will never arrive.
    """
    partition.serving.check_leader(-1)
    log, markers = partition.usable_log, bytearray()
    timestamp_ms, opened = (
        client_timestamp_ms(partition.host.clock),
        log.producers.producers_with_open_txn(),
    )
    for offset, (producer_id, producer) in enumerate(opened.items(), log.log_end_offset):
        marker = end_transaction_batch(
            producer_id, producer.producer_epoch, 0, is_commit=False, timestamp_ms=timestamp_ms
        )
        patch_offset_and_epoch(marker, 0, base_offset=offset, leader_epoch=partition.leader_epoch)
        markers += marker
    if markers:
        append_mirrored(partition, markers, len(opened))
    return len(opened)
