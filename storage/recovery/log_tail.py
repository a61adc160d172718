"""Measures the invalid bytes after the last intact batch of a log, for recovery (verdict.py).

In the middle of a log, the next intact batch shows which offsets the damaged bytes had. At the end
there is no such batch, so this module counts the offsets from the damaged headers themselves. It
also detects a *torn* batch: one within which the file ends, because a crash interrupted the write.
"""

from __future__ import annotations

from dataclasses import replace

from crc32c import crc32c

from ottla.record.batch import ATTRIBUTES_POSITION, HEADER, HEADER_SIZE, MAGIC, BatchHeader
from storage.recovery.verdict import BadBatches
from storage.segments.checked_batches import BatchWalker, Damage
from storage.segments.indexes import RELATIVE_OFFSET_MAX
from storage.segments.placeholders import PLACEHOLDER_CRC_MASK


def measure_bad_batches(batches: BatchWalker, damage: Damage, *, is_last_file: bool) -> BadBatches:
    """Measure bad batches for a verdict. `is_last_file` means that no later segment has bytes."""
    whole = whole_batches_part_of_damage(batches, damage)
    return BadBatches(
        damage,
        whole,
        is_last=is_last_file and damage.position + damage.size == batches.size,
        is_unfinished=is_torn(batches, damage.position, damage.base_offset),
        is_next_batch_torn=is_torn(batches, whole.position + whole.size, whole.end_offset),
    )


def is_torn(batches: BatchWalker, position: int, offset: int) -> bool:
    """Whether the file ends within the batch at `position`, as after an interrupted write."""
    header = batches.unchecked_header_at(position)
    if header is None:
        return True
    bytes_left = batches.size - position
    return (
        header.magic == MAGIC
        and header.base_offset >= offset
        and header.size > bytes_left
        and batches.confirmed_batch_size_at(position) is None
        and batches.crc_of(position + ATTRIBUTES_POSITION, batches.size) != header.crc
    )


def whole_batches_part_of_damage(batches: BatchWalker, damage: Damage) -> Damage:
    """Return the first part of `damage`: whole batches whose number of offsets is certain."""
    position, offset = damage.position, damage.base_offset
    while position < damage.position + damage.size:
        header, size = (
            batches.unchecked_header_at(position),
            batches.confirmed_batch_size_at(position),
        )
        if header is None or size is None:
            break
        count = _offset_count(batches, position, size, header)
        if not 0 < count <= batches.base_offset + RELATIVE_OFFSET_MAX + 1 - offset:
            break
        position, offset = position + size, offset + count
    return replace(damage, end_offset=offset, size=position - damage.position)


def _offset_count(batches: BatchWalker, position: int, size: int, header: BatchHeader) -> int:
    """Return the number of offsets in a damaged batch, or 0 if it is unknown.

    The header states that number twice: as the last offset delta and as the record count. If the
    two values differ, the value with which the batch's CRC matches is returned.
    """
    count_by_delta, count_by_records = header.last_offset_delta + 1, header.record_count
    if count_by_delta == count_by_records:
        return count_by_delta
    fields = [*HEADER.unpack(batches.read(position, HEADER_SIZE))]
    for count, record_count in (
        (count_by_delta, count_by_records),
        (count_by_delta, count_by_delta),
        (count_by_records, count_by_records),
    ):
        if 0 < count <= RELATIVE_OFFSET_MAX:
            # These header fields are the last offset delta and the record count.
            fields[6], fields[-1] = count - 1, record_count
            crc = crc32c(HEADER.pack(*fields)[ATTRIBUTES_POSITION:])
            crc = batches.crc_of(position + HEADER_SIZE, position + size, crc)
            # A placeholder, which reserves damaged offsets, has a deliberately masked CRC.
            if header.crc in (crc, crc ^ PLACEHOLDER_CRC_MASK):
                return count
    return 0
