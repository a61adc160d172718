"""Keeps a leader from assigning the offsets of lost records again (SAFETY rule 62).

After an unclean election, a leader may have to continue without the partition's records. A consumer
group may have committed any offset up to the end of the lost log, and would skip new records that
reused these offsets. The leader fills those offsets with empty batches, as `ottla scrub give-up`
does. A consumer at any of them then continues with the first new record. Raising the log start
offset instead would not work: the consumer would be out of range and follow its
`auto.offset.reset`, and `latest` skips records.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from broker.replication.leader.copied_batches import append_mirrored
from ottla.core.errors import ProtocolError
from storage.segments.placeholders import given_up

if TYPE_CHECKING:
    from broker.replication.partition import Partition

logger = logging.getLogger(__name__)

EMPTY_BATCH_OFFSETS_MAX: Final = 1 << 30
"""The most offsets in one empty batch. They must fit a signed 32-bit delta."""


def skip_lost_offsets(
    partition: Partition, resume_offset: int, *, is_automatic: bool = False
) -> None:
    """Extend the log of a serving leader to `resume_offset`. Other replicas are left alone.

    Internal topics are also left alone, because no group reads them. So are mirrors, whose offsets
    are the source's. A leader that is downloading records from the archive is not serving yet. It
    is extended after the download, so only the offsets that the archive lacks are skipped.

    `is_automatic` means that the topic allows unclean elections, so that no operator knows of the
    loss.
    """
    log = partition.log
    if log is None or not partition.is_leader or partition.machine.is_suspended:
        return
    if partition.internal or log.config.is_mirrored or log.log_end_offset >= resume_offset:
        return
    batches = bytearray()
    for base_offset in range(log.log_end_offset, resume_offset, EMPTY_BATCH_OFFSETS_MAX):
        end_offset = min(base_offset + EMPTY_BATCH_OFFSETS_MAX, resume_offset)
        batches += given_up(base_offset, end_offset, partition.leader_epoch)
    try:
        append_mirrored(partition, batches, record_count=0)
    except ProtocolError as error:
        logger.error("%s cannot skip the offsets of its lost records: %s", log.name, error)
    else:
        loss = f"{log.name} has lost its records, and continues at offset {resume_offset}"
        logger.warning("%s", loss)
        if is_automatic:
            log.directory.losses.note(loss, log.clock.now_ms())
