"""Repairs damaged blocks of a segment with batches from another copy, verified by block checksums.

A *block* is about 32 KiB of a segment's batches, with one checksum. The caller reads the damaged
blocks, and fetches their batches from elsewhere. If the patched blocks match their checksums, they
are *proven* to be the original bytes.

Block checksums are used only if the last one equals the segment's checksum in the log's manifest
file (segments/blocks.py). So the repair does not depend on the topic's `cleanup.policy`, or on how
far either log was compacted. The segment receives its original bytes at their original position,
and keeps its checksums.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace

from ottla.record.batch import iter_headers
from storage.log.log import Log
from storage.lookups import run_lookup
from storage.repair.ranges import repair
from storage.segments.blocks import BlockBoundary, BlockChecksums, checksum
from storage.segments.checked_batches import Damage
from storage.segments.scan import read_filling_bad_pages
from storage.segments.segment import Segment


@dataclass(frozen=True, slots=True)
class DamagedBlocks:
    """Consecutive blocks of a segment, from `start` to `end`, that have damage."""

    segment: Segment
    changes: int
    """The value of `Segment.changes` when the blocks were read."""
    start: BlockBoundary
    end: BlockBoundary
    stored: bytes
    """The bytes of the blocks in the file. Zeros stand for a missing end."""
    parts: Sequence[Damage]
    """The damaged ranges, as far as they lie in these blocks."""
    outside: Sequence[Damage]
    """All other damage of the segment."""
    mismatching_range: Damage
    """The blocks from the first to the last that differs from its checksum. The batch-by-batch
    check can also mark a batch in an intact block as damaged. Such a batch need not be fetched.
    """

    def proven(self, copies: Sequence[tuple[Damage, bytes]]) -> bytes | None:
        """Return the blocks' bytes, with each damaged part replaced by its batches from `copies`.

        Returns None unless the result matches the checksum.
        """
        data = bytearray(self.stored)
        for part, batches in copies:
            if len(batches) != part.size:
                return None
            position = part.position - self.start.position
            data[position : position + part.size] = batches
        return bytes(data) if checksum(data, self.start.crc) == self.end.crc else None


async def read_damaged_blocks(log: Log, damage: Damage, bytes_max: int) -> DamagedBlocks | None:
    """Read the first blocks of a damaged range, up to `bytes_max`. Raises KAFKA_STORAGE_ERROR.

    Returns None if the range has no checksums, or has changed.
    """
    segment = log.segment_at(damage.base_offset)
    try:
        blocks = await run_lookup(lambda: segment.checksums.blocks)
        if blocks is None or segment.removed or damage not in segment.damage:
            return None
        segment.checksums.end_block()
        written_size, changes = blocks.last.position, segment.changes
        if not written_size or segment.size > written_size:
            return None
        # A range at the end of the segment includes the bytes that the file has lost.
        ranges = {
            marked: replace(marked, size=written_size - marked.position)
            if marked.end_offset == segment.next_offset
            else marked
            for marked in segment.damage
        }
        start = blocks.floor(min(damage.position, written_size - 1))
        end = blocks.ceiling(max(damage.position + ranges[damage].size, start.position + 1))
        end = min(end or start, blocks.floor(start.position + bytes_max))
        if not (size := end.position - start.position):
            return None
        stored = await asyncio.to_thread(
            read_filling_bad_pages, segment.batches().file, size, start.position
        )
    except OSError as error:
        if segment.removed:
            return None
        log.reader.fail_reading(error)
    parts, outside = _split_ranges(ranges, start, end, segment.size)
    stored = stored.ljust(size, b"\0")
    differing = await asyncio.to_thread(
        _find_differing_blocks, blocks, start, end, stored, damage.reason
    )
    return DamagedBlocks(segment, changes, start, end, stored, parts, outside, differing)


def _find_differing_blocks(
    blocks: BlockChecksums, start: BlockBoundary, end: BlockBoundary, stored: bytes, reason: str
) -> Damage:
    """Return the blocks from the first to the last that differs, or all blocks if none does."""
    boundaries, block_start = [], start
    while (
        block_start != end and (block_end := blocks.ceiling(block_start.position + 1)) is not None
    ):
        data = stored[block_start.position - start.position : block_end.position - start.position]
        if checksum(data, block_start.crc) != block_end.crc:
            boundaries += [block_start, block_end]
        block_start = block_end
    first, last = (boundaries[0], boundaries[-1]) if boundaries else (start, end)
    return Damage(first.offset, last.offset, first.position, last.position - first.position, reason)


def _split_ranges(
    ranges: dict[Damage, Damage], start: BlockBoundary, end: BlockBoundary, file_size: int
) -> tuple[list[Damage], list[Damage]]:
    """Return the parts of the ranges between `start` and `end`, and the parts outside.

    `ranges` maps each damaged range to the same range with its original size, which includes any
    bytes that the file has lost.
    """
    parts, outside = [], []
    for damage, written in ranges.items():
        first, stop = written.position, written.position + written.size
        is_before, is_after = first < start.position, stop > end.position
        if (is_before and stop <= start.position) or (is_after and first >= end.position):
            outside.append(damage)
            continue
        if is_before:
            outside.append(replace(damage, end_offset=start.offset, size=start.position - first))
        if is_after and file_size >= end.position:
            size = min(stop, file_size) - end.position
            outside.append(
                replace(damage, base_offset=end.offset, position=end.position, size=size)
            )
        first, stop = max(first, start.position), min(stop, end.position)
        offsets = max(damage.base_offset, start.offset), min(damage.end_offset, end.offset)
        parts.append(Damage(*offsets, first, stop - first, damage.reason))
    return parts, outside


async def restore(log: Log, blocks: DamagedBlocks, proven: bytes) -> Damage | None:
    """Write the batches of `proven` that the file lacks, and return their offsets and size.

    `proven` is a result of `blocks.proven`. Returns None if the segment has changed, or if a
    compaction is under way. Raises the errors of `repair`.
    """
    segment = blocks.segment
    wrong_range = await asyncio.to_thread(_range_of_wrong_batches, blocks, proven)
    if not segment.is_unchanged(blocks.changes):
        return None
    # Replace the marked range with the range that really differs. The batch-by-batch check is less
    # exact: if a base offset is corrupt, it may have marked the neighbouring batch.
    marked = wrong_range
    if wrong_range.position + wrong_range.size > segment.size:
        marked = replace(
            wrong_range, end_offset=segment.next_offset, size=segment.size - wrong_range.position
        )
    old_ranges = segment.damage
    # `repair` accepts only a marked range. If it changes nothing, the old ranges are put back.
    ranges = tuple(sorted([*blocks.outside, marked], key=lambda damage: damage.base_offset))
    segment.damage = ranges
    segment.changes += 1
    try:
        batches = proven[wrong_range.position - blocks.start.position :][: wrong_range.size]
        return (
            wrong_range
            if await repair(log, wrong_range.base_offset, wrong_range.end_offset, batches)
            else None
        )
    finally:
        if segment.damage == ranges:
            segment.damage = old_ranges
            segment.changes += 1


def _range_of_wrong_batches(blocks: DamagedBlocks, proven: bytes) -> Damage:
    """Return the range from the first to the last batch that differs or is marked as damaged."""
    offset, wrong = blocks.start.offset, []
    for at, header in iter_headers(proven):
        position, size = blocks.start.position + at, header.size
        if proven[at : at + size] != blocks.stored[at : at + size] or any(
            part.position < position + size and position < part.position + part.size
            for part in blocks.parts
        ):
            wrong.append((offset, header.next_offset, position, position + size))
        offset = header.next_offset
    if not wrong:
        return blocks.mismatching_range
    (base_offset, _, position, _), (_, end_offset, _, stop) = wrong[0], wrong[-1]
    return Damage(
        base_offset, end_offset, position, stop - position, blocks.mismatching_range.reason
    )
