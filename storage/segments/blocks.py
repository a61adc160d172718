"""The checksums of a segment's blocks. Pure.

A *block* is about 32 KiB of whole batches. If a block matches its checksum, its batches need not be
checked one by one. Each *boundary* between blocks has the CRC-32C of all bytes of the segment
before it. So any sequence of blocks can be checked in one pass, by continuing the CRC of its first
boundary. The last boundary has the CRC of the whole segment. The log's manifest file stores that
CRC too, and saved boundaries are used only if they agree with it.

The encoding, little endian:

    { position int64 | next offset int64 | CRC int64 | largest timestamp so far int64 }
    CRC-32C of all that uint32
"""

from __future__ import annotations

import sys
from array import array
from bisect import bisect_left, bisect_right
from typing import Final, NamedTuple

from crc32c import crc32c

from storage.vfs import Buffer

CRC32C_KEEP_GIL_MODE: Final = 0
"""The `gil_release_mode` with which crc32c does not release the GIL."""
UNKNOWN_TIMESTAMP: Final = -2
"""If a segment's boundaries are lost or were never saved, all its bytes become one block.

This value in `max_timestamp` marks such a block.
"""
_INTEGERS_PER_BOUNDARY: Final = 4
_POSITION_COLUMN, _OFFSET_COLUMN = 0, 1
_BOUNDARY_BYTES: Final = 8 * _INTEGERS_PER_BOUNDARY
_CRC_BYTES: Final = 4


class BlockBoundary(NamedTuple):
    """A boundary at the byte `position`.

    `offset` is the offset after the preceding batch. `crc` and `max_timestamp` cover all bytes of
    the segment before `position`.
    """

    position: int
    offset: int
    crc: int
    max_timestamp: int


class BlockChecksums:
    """The block boundaries of one segment. They are only appended, so any thread may read them."""

    __slots__ = ("_cells",)

    def __init__(self, base_offset: int) -> None:
        # The fields of all boundaries, one after the other.
        self._cells = array("q", BlockBoundary(0, base_offset, 0, -1))

    def __len__(self) -> int:
        """The number of blocks."""
        return len(self._cells) // _INTEGERS_PER_BOUNDARY - 1

    @property
    def last(self) -> BlockBoundary:
        return self._boundary(len(self))

    @property
    def bytes_without_boundaries(self) -> int:
        """How many bytes at the segment's start have lost their boundaries (UNKNOWN_TIMESTAMP)."""
        first = self._boundary(min(len(self), 1))
        return first.position if first.max_timestamp == UNKNOWN_TIMESTAMP else 0

    def add(self, boundary: BlockBoundary) -> None:
        self._cells.extend(boundary)

    def extend_boundaries_from(self, other: BlockChecksums, end: int) -> None:
        """Add the later boundaries of `other`, up to the byte `end`. `other` must describe the same
        bytes.
        """
        first, last = other._floor(self.last.position) + 1, other._floor(end)
        self._cells += other._cells[
            first * _INTEGERS_PER_BOUNDARY : (last + 1) * _INTEGERS_PER_BOUNDARY
        ]

    def up_to(self, position: int) -> BlockChecksums:
        """Return a copy without the boundaries after `position`."""
        copy = BlockChecksums(self._cells[_OFFSET_COLUMN])
        copy.extend_boundaries_from(self, position)
        return copy

    def floor(self, position: int) -> BlockBoundary:
        """The last boundary at or before `position`."""
        return self._boundary(self._floor(position))

    def floor_by_offset(self, offset: int) -> BlockBoundary:
        """The start of the block with `offset`, or the nearest boundary."""
        return self._boundary(max(self._floor(offset, _OFFSET_COLUMN), 0))

    def ceiling(self, position: int) -> BlockBoundary | None:
        """The first boundary at or after `position`."""
        starts = range(_POSITION_COLUMN, len(self._cells), _INTEGERS_PER_BOUNDARY)
        number = bisect_left(starts, position, key=self._cells.__getitem__)
        return self._boundary(number) if number < len(starts) else None

    def within(self, position: int, size: int) -> tuple[BlockBoundary, BlockBoundary] | None:
        """Return the outer boundaries of the whole blocks in these bytes, if there are any."""
        first, last = self.ceiling(position), self.floor(position + size)
        return None if first is None or first.position >= last.position else (first, last)

    def _floor(self, value: int, column: int = _POSITION_COLUMN) -> int:
        """Return the number of the last boundary whose `column` is at most `value`."""
        cells = range(column, len(self._cells), _INTEGERS_PER_BOUNDARY)
        return bisect_right(cells, value, key=self._cells.__getitem__) - 1

    def _boundary(self, number: int) -> BlockBoundary:
        return BlockBoundary._make(
            self._cells[number * _INTEGERS_PER_BOUNDARY : (number + 1) * _INTEGERS_PER_BOUNDARY]
        )

    def encode(self) -> bytes:
        cells = self._cells[:]
        if sys.byteorder == "big":
            cells.byteswap()
        data = cells.tobytes()
        return data + crc32c(data).to_bytes(_CRC_BYTES, "little")

    @classmethod
    def decode(
        cls, data: bytes, base_offset: int, end_offset: int, size: int, crc: int
    ) -> BlockChecksums:
        """Return the blocks of a segment whose first `size` bytes are known to have this CRC.

        If `data` is damaged or describes other bytes, the whole segment is one block.
        """
        end = BlockBoundary(size, end_offset, crc, UNKNOWN_TIMESTAMP)
        blocks, body = cls(base_offset), data[:-_CRC_BYTES]
        is_whole = body and not len(body) % _BOUNDARY_BYTES
        if is_whole and crc32c(body) == int.from_bytes(data[-_CRC_BYTES:], "little"):
            stored = cls(base_offset)
            stored._cells = array("q", body)
            if sys.byteorder == "big":
                stored._cells.byteswap()
            stored_end = stored.floor(end.position)
            if (stored_end.position, stored_end.offset, stored_end.crc) == (
                end.position,
                end.offset,
                end.crc,
            ):
                blocks.extend_boundaries_from(stored, end.position)
        if blocks.last.position < end.position:
            blocks.add(end)
        return blocks


def checksum(data: Buffer, crc: int = 0) -> int:
    """The CRC-32C of `data`, continued from `crc`.

    This keeps the interpreter's lock. A megabyte takes about 0.1 ms, and the event loop could wait
    much longer to get the lock back.
    """
    return crc32c(data, crc, CRC32C_KEEP_GIL_MODE)
