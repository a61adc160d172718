"""Replication of one partition, on the follower."""

from __future__ import annotations

import logging

from broker.replication.disk_delay import NO_DELAY
from broker.replication.frames import Subscribe
from broker.replication.replica import Replica
from broker.replication.truncation import Diverging, decide_truncation, last_record_epoch
from ottla.core.errors import ErrorCode, ProtocolError

logger = logging.getLogger(__name__)


class Diverged(Exception):
    """The leader lacks the records from `first_offset` to `end_offset`, exclusive."""

    def __init__(self, first_offset: int, end_offset: int) -> None:
        super().__init__(f"offsets {first_offset} to {end_offset - 1}")


class FollowedPartition:
    """The follower's half of a partition: its log, as the leader's data extends and truncates it.

    The partition follows, and the caller has checked that what it passes on belongs to the current
    leader epoch. Errors of the log are ProtocolErrors; KAFKA_STORAGE_ERROR if the disk is full or
    failed.

    A log is never cut below its own high watermark (SAFETY.md, rule 22). If the leader's history
    demands that, the replica goes offline, and its whole log is set aside (replica_logs.py).

    On its stream the partition is asking, streaming or paused: at most one of
    `request`, `subscription` and `retry_at_ms` is set. The FollowerSession sets them."""

    __slots__ = (
        "acknowledged",
        "leader_state",
        "partition",
        "reported_disk",
        "request",
        "retry_at_ms",
        "retry_ms",
        "rounds",
        "subscription",
        "unacknowledged",
    )

    def __init__(self, partition: Replica, retry_ms: int) -> None:
        self.partition = partition
        self.request: int | None = None
        self.subscription: int | None = None
        self.retry_at_ms: int | None = None
        self.retry_ms = retry_ms
        self.rounds = 0
        """Truncations since the last subscription."""
        self.unacknowledged = False
        self.acknowledged: int | None = None
        self.reported_disk = NO_DELAY
        """The delay that the leader has been sent last."""
        self.leader_state = (0, 0)
        """The high watermark and the log start offset that the leader has sent last."""

    @property
    def saved_log_start_offset(self) -> int:
        """The log start offset that no crash lowers."""
        return self.partition.machine.low_watermark.saved

    def describe(self, broker_epoch: int) -> Subscribe:
        """What this log holds, for the leader to compare (rule 10)."""
        partition = self.partition
        log = partition.usable_log
        return Subscribe(
            partition.topic_id,
            partition.index,
            partition.leader_epoch,
            broker_epoch,
            log.log_end_offset,
            last_record_epoch(log.epochs.entries, log.log_start_offset, log.log_end_offset),
            self.saved_log_start_offset,
            self.reported_disk,
        )

    def append(
        self, position: int, batches: memoryview, high_watermark: int, log_start_offset: int
    ) -> bool:
        """Append whole batches that start at `position`, and note the leader's state.

        False if `position` is not the log end. DecodeError or ProtocolError if the batches are
        invalid, KAFKA_STORAGE_ERROR.
        """
        partition = self.partition
        log = partition.usable_log
        if position != log.log_end_offset:
            return False
        try:
            log.append_as_follower(batches)
            partition.traffic.replication_bytes_in += len(batches)
        except ProtocolError as error:
            if log.log_end_offset < position:  # the log was reset for a batch that then failed
                partition.truncated()
            partition.note_failure(error)
            raise
        if partition.flush_due:
            partition.request_flush()
        self.leader_state = (high_watermark, log_start_offset)
        if not log.directory.writer.is_running:
            self.apply_leader_state(high_watermark, log_start_offset)
        return True

    def append_placeholder(self, position: int, end_offset: int, leader_epoch: int) -> None:
        """The leader's records from `position` on are damaged. They are a damaged range here too.

        OFFSET_OUT_OF_RANGE if `position` is not the log end, KAFKA_STORAGE_ERROR.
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
        if partition.flush_due:
            partition.request_flush()

    def apply_leader_state(self, high_watermark: int, log_start_offset: int) -> None:
        """Adopt the leader's high watermark and log start offset, as far as this log is written.

        The log start offset can be higher here, because retention also deletes on followers.
        """
        partition = self.partition
        machine, log = partition.machine, partition.usable_log
        self.leader_state = (high_watermark, log_start_offset)
        if machine.on_leader_state(high_watermark, log.written_end_offset):
            partition.moved()
            log = partition.usable_log  # a reader that woke up can have found the log damaged
        start_offset = min(log_start_offset, log.written_end_offset)
        if start_offset > log.log_start_offset:
            logger.info(
                "%s-%d: deleting offsets %d to %d: the leader has deleted them",
                partition.topic,
                partition.index,
                log.log_start_offset,
                start_offset - 1,
            )
            log.advance_log_start(start_offset)
        if log.log_start_offset > machine.low_watermark.saved:
            partition.host.save_log_start(partition)

    def truncate(self, diverging: Diverging) -> None:
        """Drop what the leader does not have, by leader epoch (KIP-101, KIP-279). Diverged."""
        partition = self.partition
        log = partition.usable_log
        end = log.log_end_offset
        target = decide_truncation(diverging, log.epochs.entries, log.log_start_offset, end)
        self._check_uncommitted(target)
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
        partition.truncated()

    def reset(self, log_start_offset: int) -> None:
        """Begin an empty log at the leader's log start offset: the leader has none of this one.

        Diverged. Records below `log_start_offset` do not count, since the leader has deleted them.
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
        partition.truncated()

    def replace_outdated(self, log_start_offset: int, *, keeps_copy: bool) -> None:
        """Begin an empty log, although this one is a committed prefix of the leader's history.

        With `keeps_copy`, the controller learns of it first, and the log is set aside.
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
        partition.host.compaction.outdated_count += 1
        if keeps_copy:
            partition.host.log_diverged(partition)
            return
        try:
            log.note_clean_offset(0)  # first, so that the reset commits it
            log.reset_to(log_start_offset)
        except ProtocolError as error:
            partition.note_failure(error)
            raise
        partition.truncated()

    def _check_uncommitted(self, offset: int) -> None:
        """Raise Diverged if a record from `offset` on may be committed."""
        partition = self.partition
        log = partition.usable_log
        first = max(offset, log.log_start_offset)
        end = log.log_end_offset if partition.is_unmatched else partition.high_watermark
        if first < end:
            raise Diverged(first, end)
