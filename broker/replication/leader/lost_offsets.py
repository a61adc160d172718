"""Keeps a leader from assigning the offsets of lost records again (SAFETY rules 62 and 66).

After an unclean election, a leader may have to continue without the partition's records. A consumer
group may have committed any offset up to the end of the lost log, and would skip new records that
reused these offsets. The leader fills those offsets with empty batches, as `ottla scrub give-up`
does. A consumer at any of them then continues with the first new record. Raising the log start
offset instead would not work: the consumer would be out of range and follow its
`auto.offset.reset`, and `latest` skips records.

These batches are the *gap*. While the log lacks it, for example because the disk is full:

- The leader tries to write it before each append, and at each tick. If that fails, the append fails
  with a retriable error.
- No follower joins the ISR, since a successor without the gap might reuse the lost offsets.

The *resume offset* is the end of the gap. The controller stores one after an election that may have
lost records. The only replica also stores one in its checkpoints if it notices a loss itself.
"""

from __future__ import annotations

import logging
from typing import Final

from broker.replication.leader.copied_batches import append_mirrored
from ottla.core.errors import ErrorCode, ProtocolError
from storage.segments.placeholders import given_up
lazy from broker.replication.partition import Partition

logger = logging.getLogger(__name__)

EMPTY_BATCH_OFFSETS_MAX: Final = 1 << 30
"""The most offsets in one empty batch. They must fit a signed 32-bit delta."""
UNKNOWN_RESUME_OFFSET: Final = 1 << 63
"""Stands for a resume offset that the controller has yet to store. No log reaches it."""


class LostOffsetsGap:
    """Writes the empty batches up to a replica's resume offset, whenever the replica leads.

    `is_automatic` means that the topic allows unclean elections, so that no operator knows of the
    loss.
    """

    __slots__ = ("_is_automatic", "_is_failure_logged", "_is_loss_reported", "_partition")

    def __init__(self, partition: Partition, *, is_automatic: bool) -> None:
        self._partition = partition
        self._is_automatic = is_automatic
        self._is_failure_logged = False
        self._is_loss_reported = False

    def write(self) -> None:
        """Extend the leader's log to its resume offset, unless the log reaches that offset.

        Raises KAFKA_STORAGE_ERROR or NOT_LEADER_OR_FOLLOWER. The log's end is the only record of
        success, because a full disk can still discard the batches after this call.
        """
        partition = self._partition
        log, resume_offset = partition.usable_log, partition.machine.resume_offset
        if log.log_end_offset >= resume_offset:
            return
        if resume_offset == UNKNOWN_RESUME_OFFSET:
            raise ProtocolError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                f"{log.name} may have lost records, and waits for the offset at which it continues",
            )
        batches = bytearray()
        for base_offset in range(log.log_end_offset, resume_offset, EMPTY_BATCH_OFFSETS_MAX):
            end_offset = min(base_offset + EMPTY_BATCH_OFFSETS_MAX, resume_offset)
            batches += given_up(base_offset, end_offset, partition.leader_epoch)
        try:
            append_mirrored(partition, batches, record_count=0)
        except ProtocolError as error:
            if not self._is_failure_logged:
                self._is_failure_logged = True
                message = "%s accepts no records until it can skip its lost offsets: %s"
                logger.error(message, log.name, error)
            raise
        # After a power cut of all replicas, this log must win the election as the longest one.
        partition.request_flush()
        if not self._is_loss_reported:
            self._is_loss_reported = True
            loss = f"{log.name} may have lost records, and continues at offset {resume_offset}"
            logger.warning("%s", loss)
            if self._is_automatic:
                log.directory.losses.note(loss, log.clock.now_ms())


def require_gap(partition: Partition, resume_offset: int, *, is_automatic: bool) -> None:
    """Keep the replica from assigning offsets below `resume_offset`, whenever it leads.

    Call this again if the log's settings change. Internal topics are exempt, because no group reads
    them. So are mirrors, whose offsets are the source's. A leader that is downloading records from
    the archive does not lead yet, so it skips only the offsets that the archive lacks.
    """
    if partition.log is None or partition.internal:
        return
    partition.machine.on_resume_offset(0 if partition.log.config.is_mirrored else resume_offset)
    if partition.write_gap is None:
        partition.write_gap = LostOffsetsGap(partition, is_automatic=is_automatic).write
