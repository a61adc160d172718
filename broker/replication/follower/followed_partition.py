"""Replication of one partition, on the follower: describes its log to the leader, and adjusts the
log.

Followers do not fetch. A follower sends a SUBSCRIBE request, and the leader either starts to push
batches, or responds that the follower must first truncate or empty (RESET) its log.

A log is *unproven* if it may lack records, because no manifest or checkpoint on disk confirms what
it should contain. `deleted_below` is the offset below which records were deleted on purpose, for
example by retention.
"""

from __future__ import annotations

import logging

from broker.replication.follower.cut_copy import TruncationBackup
from broker.replication.partition import Partition
from broker.replication.state.disk_delay import NO_DELAY
from broker.replication.stream.frames import SUBSCRIBE_EPOCHS_MAX, LastBatchIdentity, Subscribe
from broker.replication.stream.last_batch import last_batch_of
from broker.replication.stream.truncation import (
    SET_ASIDE_LOG_EPOCH,
    Diverging,
    decide_truncation,
    last_record_epoch,
)
from ottla.core.backoff import Backoff
from ottla.core.errors import ErrorCode, ProtocolError
from storage.log.log import Log
from storage.lookups import LOADS_BEFORE_BLOCKING_MAX
from storage.manifest.trust import LogTrust
from storage.vfs import run_from_page_cache

logger = logging.getLogger(__name__)

NO_OFFSET = -1
"""As the end of an empty log in SUBSCRIBE, this makes every leader respond with RESET."""


class Diverged(Exception):
    """Raised instead of truncating a follower's log, if that could remove committed records.

    The records in question are at [first_offset, end_offset). The leader lacks them.
    """

    def __init__(self, first_offset: int, end_offset: int) -> None:
        super().__init__(f"offsets {first_offset} to {end_offset - 1}")


class TruncationBackupPending(Exception):
    """Raised instead of truncating, while the records are copied for the operator (cut_copy.py)."""


class FollowedPartition:
    """Makes a follower's log match the leader's, by truncations, resets and deletions.

    The log is never truncated below its own high watermark (SAFETY rule 22). If matching the
    leader's log would require that, the replica goes offline and its log is kept in a renamed
    folder (replica_logs.py).

    The caller must pass only data of the current leader epoch. A full or failed disk raises
    KAFKA_STORAGE_ERROR.

    The follower *subscribes* to the partition, and the leader then pushes batches. At most one of
    these attributes is set: `request` while subscribing, `subscription` while receiving data, and
    `retry_at_ms` while waiting to subscribe again.
    """

    __slots__ = (
        "acknowledged",
        "backoff",
        "cut_copy",
        "leader_state",
        "loads",
        "partition",
        "reported_disk",
        "reported_readers",
        "request",
        "retry_at_ms",
        "rounds",
        "subscription",
    )

    def __init__(self, partition: Partition, backoff: Backoff) -> None:
        self.partition = partition
        self.request: int | None = None
        self.subscription: int | None = None
        self.retry_at_ms: int | None = None
        self.backoff = backoff
        self.cut_copy = TruncationBackup()
        self.rounds = 0
        """The number of truncations since the leader last accepted a subscription."""
        self.loads = 0
        """How often `_last_batch` has missed the page cache in a row.

        After LOADS_BEFORE_BLOCKING_MAX misses, it blocks on the disk.
        """
        # Whether consumers read from this follower, as last reported to the leader.
        self.reported_readers = False
        # The end offset that this follower last acknowledged to the leader.
        self.acknowledged: int | None = None
        self.reported_disk = NO_DELAY
        """How long this follower's disk writes take, as last reported to the leader."""
        self.leader_state = (0, 0)
        """The leader's latest (high watermark, `deleted_below`)."""

    @property
    def saved_log_start_offset(self) -> int:
        """The log start offset that this replica has saved to disk."""
        return self.partition.machine.low_watermark.saved

    def describe(self, broker_epoch: int) -> Subscribe:
        """Build the SUBSCRIBE request, which describes this log to the leader (SAFETY rule 10).

        Once a leader accepts the request, it assumes that the follower has all records up to the
        reported end. An unproven log may not have them, so its request reports NO_OFFSET, which no
        leader accepts. The leader responds with its log start offset, which is passed to
        `try_keep_unproven_log`.

        Raises NotCached if the request needs bytes that are not in the page cache.
        """
        partition = self.partition
        log = partition.usable_log
        end_offset = NO_OFFSET if partition.is_unproven else log.log_end_offset
        return Subscribe(
            partition.topic_id,
            partition.index,
            partition.leader_epoch,
            broker_epoch,
            end_offset,
            last_record_epoch(log.epochs.entries, log.log_start_offset, end_offset),
            self.saved_log_start_offset,
            self.reported_disk,
            self._last_batch(),
            tuple(log.epochs.entries[-SUBSCRIBE_EPOCHS_MAX:]),
        )

    def _last_batch(self) -> LastBatchIdentity | None:
        """Describe the log's last batch after a crash, so that the leader can compare it with its
        own. Returns None if no comparison is needed.
        """
        partition = self.partition
        if not partition.serving.has_unchecked_tail or partition.is_unproven:
            return None
        log = partition.usable_log
        self.loads += 1
        may_block = self.loads > LOADS_BEFORE_BLOCKING_MAX
        last_batch = (
            last_batch_of(log) if may_block else run_from_page_cache(lambda: last_batch_of(log))
        )
        self.loads = 0
        return last_batch

    def try_keep_unproven_log(self, leader_start_offset: int) -> bool:
        """Return whether an unproven log can be kept, given the leader's log start offset.

        If only the start of the log is in doubt, the log is kept unless the leader has earlier
        records. In every other case the replica goes offline to be copied again, and the result is
        False.
        """
        partition = self.partition
        log = partition.usable_log
        if log.facts.trust is LogTrust.UNPROVEN or leader_start_offset < log.log_start_offset:
            partition.host.log_unproven(partition)
            return False
        log.facts.note_log_matches_leader()
        return True

    def note_refused(self, log: Log, position: int, error: ProtocolError) -> None:
        """Update the replica after its log has rejected the batches at offset `position`."""
        partition = self.partition
        if log.log_end_offset < position:  # the log was reset for those batches
            partition.on_truncated()
        partition.feed.recent.clear()  # the log may have accepted an abort marker
        partition.note_failure(error)

    def append_placeholder(self, position: int, end_offset: int, leader_epoch: int) -> None:
        """Append a batch that marks the offsets [position, end_offset) as damaged, because the
        leader cannot read those records from its own log.

        Raises OFFSET_OUT_OF_RANGE if `position` is not the log end offset, or KAFKA_STORAGE_ERROR.
        """
        partition = self.partition
        log = partition.usable_log
        if not log.log_end_offset == position < end_offset:
            raise ProtocolError(ErrorCode.OFFSET_OUT_OF_RANGE, f"a placeholder at {position}")
        try:
            log.append_placeholder(end_offset, leader_epoch)
        except ProtocolError as error:
            partition.note_failure(error)
            raise
        partition.request_flush_if_due()

    def delete_below(self, deleted_below: int) -> None:
        """Adopt the leader's `deleted_below`, up to the end of this follower's written batches.

        If the follower's own retention has already moved its log start offset further, that offset
        stays.
        """
        partition = self.partition
        machine, log = partition.machine, partition.usable_log
        start_offset = min(deleted_below, log.written_end_offset)
        if start_offset > log.log_start_offset:
            logger.info(
                "%s-%d: deleting offsets %d to %d: the leader has deleted them",
                partition.topic,
                partition.index,
                log.log_start_offset,
                start_offset - 1,
            )
        if start_offset > log.deleted_below:
            log.advance_log_start(start_offset)
            partition.host.save_log_start(partition)
        elif log.log_start_offset > machine.low_watermark.saved:
            partition.host.save_log_start(partition)

    def truncate(self, diverging: Diverging) -> None:
        """Truncate by leader epoch (KIP-101, KIP-279).

        Raises Diverged instead if that could remove committed records, or if the leader demands it.
        Raises TruncationBackupPending if the caller must try again later.
        """
        partition = self.partition
        log = partition.usable_log
        end = log.log_end_offset
        first = max(diverging.end_offset, log.log_start_offset)
        if diverging.leader_epoch == SET_ASIDE_LOG_EPOCH and first < end:
            raise Diverged(first, end)
        target = decide_truncation(diverging, log.epochs.entries, log.log_start_offset, end)
        self._check_uncommitted(target)
        if not self.cut_copy.is_ready(log, target):
            raise TruncationBackupPending
        logger.info(
            "%s-%d: truncating from %d to %d; the leader ends epoch %d at %d (high watermark here "
            "%d)",
            partition.topic,
            partition.index,
            end,
            target,
            diverging.leader_epoch,
            diverging.end_offset,
            partition.high_watermark,
        )
        try:
            if target < log.log_start_offset:
                log.reset_to(target)
            else:
                log.truncate_to(target)
        except ProtocolError as error:
            partition.note_failure(error)
            raise
        self._report_discarded_acknowledgements(log)
        partition.on_truncated()

    def reset(self, log_start_offset: int) -> None:
        """Empty the log and restart it at the leader's log start offset.

        Raises Diverged and keeps the log if it has possibly committed records at or above that
        offset.
        """
        partition = self.partition
        log = partition.usable_log
        self._check_uncommitted(log_start_offset)
        logger.info(
            "%s-%d: the log [%d, %d) is out of the leader's range and starts anew at %d",
            partition.topic,
            partition.index,
            log.log_start_offset,
            log.log_end_offset,
            log_start_offset,
        )
        try:
            log.reset_to(log_start_offset)
        except ProtocolError as error:
            partition.note_failure(error)
            raise
        self._report_discarded_acknowledgements(log)
        partition.on_truncated()

    def empty_outdated_log(self, deleted_below: int, *, keeps_copy: bool) -> None:
        """Empty the log so that it is replicated again from the start. This is needed if the
        leader's compaction has removed tombstones or transaction markers that this follower never
        received.

        With `keeps_copy`, the replica is first reported to the controller as damaged, and the old
        log is kept in a renamed folder. This is for a replica that could be elected, or that may
        have committed records that the leader lacks. Without `keeps_copy`, the old records are
        deleted, and the log restarts at the leader's `deleted_below`.
        """
        partition = self.partition
        log = partition.usable_log
        logger.warning(
            "%s-%d is copied anew: it ends at offset %d, and its leader has removed later "
            "tombstones or transaction markers",
            partition.topic,
            partition.index,
            log.log_end_offset,
        )
        partition.host.compaction.recopied_log_count += 1
        if keeps_copy:
            partition.host.log_diverged(partition)
            return
        try:
            log.rewrites.note_clean_offset(0)  # before `reset_to`, which saves the checkpoints
            log.reset_to(deleted_below)
        except ProtocolError as error:
            partition.note_failure(error)
            raise
        partition.on_truncated()

    def _report_discarded_acknowledgements(self, log: Log) -> None:
        """Report `records_lost` if `log` has just lost records that this broker acknowledged."""
        end_offset = self.partition.machine.acknowledged_end
        if log.log_end_offset < end_offset:
            loss = (
                f"{log.name} has discarded offsets {log.log_end_offset} to {end_offset - 1}, which "
                "its new leader lacks, with records that this broker had acknowledged with acks=1"
            )
            logger.warning("%s", loss)
            log.directory.losses.note(loss, log.clock.now_ms())

    def _check_uncommitted(self, offset: int) -> None:
        """Raise Diverged if a record from `offset` on may be committed."""
        partition = self.partition
        log = partition.usable_log
        first = max(offset, log.log_start_offset)
        # An unmatched replica has not been in sync since an election that may have lost records.
        # Even its records above the high watermark may be committed.
        end = log.log_end_offset if partition.is_unmatched else partition.high_watermark
        if first < end:
            raise Diverged(first, end)
