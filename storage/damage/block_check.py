"""Checks a piece of a segment by the checksums of its blocks, without a walk over its batches.

The sparse indexes need no checksum here either: each entry is compared with the one header that it
names.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple

from ottla.record.batch import LENGTH_OVERHEAD
from storage.segments.blocks import Blocks, Boundary, checksum
from storage.segments.checked_batches import Batches
from storage.segments.checksums import Sums
from storage.segments.segment import Segment

# Base offset, length, last offset delta, largest timestamp.
_HEADER: Final = Struct(">qI11xi8xq")


class MatchingBlocks(NamedTuple):
    start: Boundary
    end: Boundary
    data: memoryview


def read_matching(
    batches: Batches, blocks: Blocks, offset: int, size: int, sums: Sums | None
) -> MatchingBlocks | None:
    """Read about `size` bytes from the block with `offset` on. Returns None if they need a walk.

    `sums` covers the segment's bytes before `offset`, and receives the new bytes. If `sums`
    contradicts the blocks, the walk continues to the end of the segment, where the manifest
    decides.
    """
    start = blocks.floor_offset(offset)
    first_end = blocks.ceiling(start.position + 1)
    if first_end is None or first_end.position > batches.size or start.position < blocks.lost_bytes:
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


def first_difference(
    batches: Batches, blocks: Blocks, offset: int, end_offset: int
) -> tuple[Boundary, Boundary] | None:
    """Return the start and end of the first block in [`offset`, `end_offset`) whose checksum
    differs, or None.
    """
    start = blocks.floor_offset(offset)
    while start.offset < end_offset:
        end = blocks.ceiling(start.position + 1)
        if end is None or end.position > batches.size:
            break
        if batches.crc_of(start.position, end.position, start.crc) != end.crc:
            return start, end
        start = end
    return None


def indexes_agree(segment: Segment, found: MatchingBlocks) -> bool:
    """Whether the segment's index entries for these blocks are right. Raises DecodeError."""
    start, end, data = found
    last_header = len(data) - _HEADER.size
    indexed = [(start.offset - 1, 0)]
    for offset, position in segment.indexes.offsets.between(start.offset, end.offset):
        if not 0 <= (at := position - start.position) <= last_header:
            return False
        base_offset, _, delta, _ = _HEADER.unpack_from(data, at)
        if base_offset + delta != offset:
            return False
        indexed.append((offset, at))
    for timestamp, offset in reversed(segment.indexes.times.between(start.offset, end.offset)):
        while indexed[-1][0] > offset:
            indexed.pop()
        if _batch_of(data, indexed[-1][1], offset) != (offset, timestamp):
            return False
    return end.max_timestamp <= segment.max_timestamp


def _batch_of(data: memoryview, at: int, offset: int) -> tuple[int, int] | None:
    """Return (last offset, largest timestamp) of the first batch from byte `at` on that reaches
    `offset`.
    """
    while at <= len(data) - _HEADER.size:
        base_offset, length, delta, timestamp = _HEADER.unpack_from(data, at)
        if base_offset + delta >= offset:
            return base_offset + delta, timestamp
        at += length + LENGTH_OVERHEAD
    return None
