"""Checks a part of a segment against its block checksums, which is faster than a walk.

A *block* is about 32 KiB of a segment's batches, with one checksum. A *walk* reads and checks a
segment's batches one by one. A file is *foreign* if its batches are valid, but are not the batches
that this log wrote: it is another log's file, or an older copy.

The sparse indexes have no checksum. Each index entry is instead compared with the header of the
batch to which it points. examining.py calls these functions during a scrub, the periodic read of
all logs that looks for damage.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct
from typing import Final, NamedTuple

from ottla.record.batch import LENGTH_OVERHEAD, BatchHeader
from storage.segments.blocks import BlockBoundary, BlockChecksums, checksum
from storage.segments.checked_batches import BatchWalker, Damage
from storage.segments.checksums import RunningChecksums
from storage.segments.segment import Segment

# Base offset, length, last offset delta, largest timestamp.
_BATCH_HEADER_STRUCT: Final = Struct(">qI11xi8xq")
DIFFERING_BYTES_MAX: Final = 8 << 20
"""The longest span of adjacent blocks with wrong checksums that is treated as damage.

If a longer span differs although its batches are valid, the whole file is treated as foreign.
"""
BIT_FLIP_SEARCH_BYTES_MAX: Final = 512 << 20
"""The search for a flipped offset ends after it has checksummed this many bytes (about 0.1 s)."""


class MatchingBlocks(NamedTuple):
    """Consecutive blocks that match their checksums, with their bytes."""

    start: BlockBoundary
    end: BlockBoundary
    data: memoryview


def read_matching_blocks(
    batches: BatchWalker,
    blocks: BlockChecksums,
    offset: int,
    size: int,
    sums: RunningChecksums | None,
) -> MatchingBlocks | None:
    """Read and verify about `size` bytes of whole blocks, from the block that contains `offset` on.

    Returns None if the block checksums cannot verify these bytes, so that the caller must walk
    them.

    `sums` is the running checksum of the segment's bytes before `offset`, and the new bytes are
    added to it. If `sums` contradicts the block checksums, the rest of the segment is walked too.
    The caller then compares the final sums with the log's manifest.
    """
    start = blocks.floor_by_offset(offset)
    first_end = blocks.ceiling(start.position + 1)
    if (
        first_end is None
        or first_end.position > batches.size
        or start.position < blocks.bytes_without_boundaries
    ):
        return None
    end = max(first_end, blocks.floor(min(start.position + size, batches.size)))
    data = batches.read(start.position, end.position - start.position)
    if len(data) < end.position - start.position or checksum(data, start.crc) != end.crc:
        return None
    if sums is not None and not (
        start.position <= sums.size < end.position
        and sums.add_blocks(data[sums.size - start.position :], blocks)
    ):
        return None
    return MatchingBlocks(start, end, data)


def first_differing_block(
    batches: BatchWalker,
    blocks: BlockChecksums,
    offset: int,
    end_offset: int,
    known: Sequence[Damage],
) -> tuple[BlockBoundary, BlockBoundary] | None:
    """Return the start and end of the first block in [`offset`, `end_offset`) that differs from its
    checksum although it has no `known` damage, or None.
    """
    start = blocks.floor_by_offset(offset)
    while start.offset < end_offset:
        end = blocks.ceiling(start.position + 1)
        if end is None or end.position > batches.size:
            break
        if not (has_damage(start, end, known) or _matches_checksum(batches, start, end)):
            return start, end
        start = end
    return None


def has_damage(start: BlockBoundary, end: BlockBoundary, ranges: Sequence[Damage]) -> bool:
    """Whether one of the `ranges` has corrupt or missing bytes between the two boundaries."""
    return any(
        damage.position < end.position and start.position < damage.position + max(damage.size, 1)
        for damage in ranges
    )


def _matches_checksum(batches: BatchWalker, start: BlockBoundary, end: BlockBoundary) -> bool:
    return (
        end.position <= batches.size
        and batches.crc_of(start.position, end.position, start.crc) == end.crc
    )


def find_differing_range(
    batches: BatchWalker, blocks: BlockChecksums, start: BlockBoundary, end: BlockBoundary
) -> tuple[BlockBoundary, BlockBoundary] | None:
    """Extend the mismatching block from `start` to `end` by its mismatching neighbours, and return
    the start and end of that span.

    Returns None if the file may be foreign. That is the case if the file is too short, if no block
    matches, or if the span exceeds DIFFERING_BYTES_MAX. It is also the case if the span has several
    blocks and reaches the end of the file.
    """
    if batches.size < blocks.last.position:
        return None
    block = start, end
    while start.position and end.position - start.position <= DIFFERING_BYTES_MAX:
        if _matches_checksum(batches, before := blocks.floor(start.position - 1), start):
            break
        start = before
    while end.position - start.position <= DIFFERING_BYTES_MAX:
        if (after := blocks.ceiling(end.position + 1)) is None:
            return block if start.position and (start, end) == block else None
        if _matches_checksum(batches, end, after):
            return start, end
        end = after
    return None


def find_bit_flipped_base_offset(
    batches: BatchWalker,
    start: BlockBoundary,
    end: BlockBoundary,
    headers: Sequence[tuple[int, BatchHeader]],
) -> dict[int, int]:
    """Find a batch whose base offset has one flipped bit. Returns {position: correct base offset}.

    A batch's own CRC does not cover its base offset, but the block's checksum does. `headers` are
    the batches of a mismatching block, with their positions. The result is empty unless flipping
    one bit back makes the block match its checksum.
    """
    if end.position - start.position > DIFFERING_BYTES_MAX:
        return {}
    data = batches.read(start.position, end.position - start.position)
    # Each batch's offsets must lie between those of its two neighbours.
    lowest = [start.offset, *(header.next_offset for _, header in headers)]
    limits = [*(header.base_offset for _, header in headers[1:]), end.offset]
    crc, tried_bytes = start.crc, 0
    for (position, header), low, limit in zip(headers, lowest, limits, strict=False):
        data_position = position - start.position
        for offset in (header.base_offset ^ 1 << bit for bit in range(63)):
            if low <= offset < limit - header.last_offset_delta:
                if (
                    tried_bytes := tried_bytes + len(data) - data_position
                ) > BIT_FLIP_SEARCH_BYTES_MAX:
                    return {}
                if (
                    checksum(data[data_position + 8 :], checksum(offset.to_bytes(8), crc))
                    == end.crc
                ):
                    return {position: offset}
        crc = checksum(data[data_position : data_position + header.size], crc)
    return {}


def would_match_after_write(
    batches: BatchWalker, blocks: BlockChecksums, position: int, data: bytes
) -> bool | None:
    """Whether the blocks match their checksums once `data` is written at `position`.

    Returns None if the checksums cannot decide, because these blocks have further damage.
    """
    stop = position + len(data)
    start, end = blocks.floor(position), blocks.ceiling(stop)
    if end is None:
        return False
    if has_damage(start, end, [other for other in batches.known if other.position != position]):
        return None
    crc = checksum(data, batches.crc_of(start.position, position, start.crc))
    return batches.crc_of(stop, end.position, crc) == end.crc


def indexes_match_blocks(segment: Segment, found: MatchingBlocks) -> bool:
    """Whether the segment's index entries for these blocks are right. Raises DecodeError."""
    start, end, data = found
    last_header = len(data) - _BATCH_HEADER_STRUCT.size
    # The verified offset index entries, as (last offset of a batch, its position in `data`).
    indexed = [(start.offset - 1, 0)]
    for offset, position in segment.indexes.offsets.between(start.offset, end.offset):
        if not 0 <= (at := position - start.position) <= last_header:
            return False
        base_offset, _, delta, _ = _BATCH_HEADER_STRUCT.unpack_from(data, at)
        if base_offset + delta != offset:
            return False
        indexed.append((offset, at))
    for timestamp, offset in reversed(segment.indexes.times.between(start.offset, end.offset)):
        while indexed[-1][0] > offset:
            indexed.pop()
        if _find_batch(data, indexed[-1][1], offset) != (offset, timestamp):
            return False
    return end.max_timestamp <= segment.max_timestamp


def _find_batch(data: memoryview, at: int, offset: int) -> tuple[int, int] | None:
    """Return the last offset and largest timestamp of the first batch that reaches `offset`.

    The search begins at byte `at`. Returns None if `data` has no such batch.
    """
    while at <= len(data) - _BATCH_HEADER_STRUCT.size:
        base_offset, length, delta, timestamp = _BATCH_HEADER_STRUCT.unpack_from(data, at)
        if base_offset + delta >= offset:
            return base_offset + delta, timestamp
        at += length + LENGTH_OVERHEAD
    return None
