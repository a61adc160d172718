"""A *slice*: a byte range of a segment's file with whole batches, which a fetch sends from that
file.

A slice is *fresh* for `SKIP_CRC_AFTER_APPEND_MS` after its batches were appended, and may then be
sent unchecked. Any other slice is checked for corruption first. A *block* is about 32 KiB of a
segment's batches, with one checksum. Whole blocks are verified by that checksum. The remaining
bytes are checked batch by batch, which is called a *walk*.
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct
from typing import Final, NamedTuple, NoReturn, Protocol, TypeAlias, cast

from crc32c import crc32c

from ottla.core.clock import Clock
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
)
from storage.errors import DamagedBatch
from storage.names import path_without_cleaned_suffix
from storage.segments.blocks import BlockChecksums, checksum
from storage.segments.checked_batches import EpochStartOffsets, epoch_span, matches_leader_epochs
from storage.segments.scan import (
    SMALL_READ_BYTES,
    LocatedHeader,
    read_filling_bad_pages,
    walk_headers,
)
from storage.vfs import Buffer, VfsFile, read_into

SKIP_CRC_AFTER_APPEND_MS: Final = 1_000
"""How long after their append batches may be sent to consumers and followers unchecked."""
# Base offset, length, leader epoch, magic, CRC, last offset delta.
_CHECKED_HEADER_STRUCT: Final = Struct(">qiibI2xi")


CheckProgress: TypeAlias = tuple[int, int]
"""The position within a slice of the first unchecked batch, and the offset expected there."""


class SliceOrigin(Protocol):
    """The clock of a slice's log, and where damage is reported. `LogDamage` implements it."""

    clock: Clock

    def report(self, base_offset: int, end_offset: int) -> None: ...


class SegmentFileIdentity(NamedTuple):
    """Identifies a segment's file by its base offset and the CRC of its first batch."""

    segment_offset: int
    crc: int


class LogSlice:
    """Batches in a segment file, to be sent with sendfile or pread.

    This is a `RecordsSource` of the protocol. The slice holds a reference to the file, so the
    descriptor stays open and the bytes stay readable even if the segment is deleted. After a
    truncation, the file may be shorter than the slice. The sender then reaches the end of the file
    early, and must close the connection.
    """

    __slots__ = (
        "_file",
        "_size",
        "appended_ms",
        "base_offset",
        "begins_with_records",
        "blocks",
        "end_offset",
        "ends_segment",
        "epochs",
        "first_batch",
        "origin",
        "position",
    )

    def __init__(
        self, file: VfsFile, position: int, size: int, base_offset: int, end_offset: int
    ) -> None:
        self._file = file
        self._size = size
        self.position = position
        self.base_offset = base_offset
        """An offset at or below the offset of the first record (inclusive)."""
        self.end_offset = end_offset
        """An offset above the offset of the last record (exclusive)."""
        self.begins_with_records = False
        """Whether the first batch is known to have records. If False, only its header shows it."""
        self.ends_segment = False
        """Whether the slice ends with its segment. If so, the last batch ends exactly at
        `end_offset`.
        """
        self.origin: SliceOrigin | None = None
        self.epochs: EpochStartOffsets = ()
        self.first_batch: SegmentFileIdentity | None = None
        """What the file must begin with, if that is known."""
        self.blocks: BlockChecksums | None = None
        """The block checksums of the file, if it has any."""
        self.appended_ms: int | None = None
        """The time at which this process appended the first batch, or an earlier time."""

    @property
    def is_fresh(self) -> bool:
        """Whether the batches were appended so recently that they may be sent without a check."""
        origin, since_ms = self.origin, self.appended_ms
        if origin is None or since_ms is None:
            return False
        return origin.clock.now_ms() - since_ms <= SKIP_CRC_AFTER_APPEND_MS

    @property
    def size(self) -> int:
        """The number of bytes, never 0."""
        return self._size

    def fileno(self) -> int:
        return self._file.fileno()

    def read(self) -> bytes:
        """Return a checked copy of the bytes, in any thread. Raises DamagedBatch and OSError."""
        data, _ = self.read_with_next_offset()
        return data

    def read_with_next_offset(self) -> tuple[bytes, int]:
        """Return a checked copy of the bytes, and the offset after the last batch.

        A gap may lie between that offset and `end_offset`.
        """
        data, offset = read_filling_bad_pages(self._file, self._size, self.position), 0
        if self.end_offset:  # a slice without offsets only fills the page cache
            self.check_file()
            start, offset = self.check(data)
            if start < self._size:
                self._fail("is cut short", offset)
        return data, offset

    def check_file(self) -> None:
        """Raise DamagedBatch if somebody has overwritten the file with another segment, whose
        batches would pass `check`. Blocks, or raises NotCached inside `run_from_page_cache`."""
        if (first := self.first_batch) is None:
            return
        header = read_filling_bad_pages(self._file, _CHECKED_HEADER_STRUCT.size, 0)
        if len(header) < _CHECKED_HEADER_STRUCT.size:
            return
        _, _, _, _, crc, _ = _CHECKED_HEADER_STRUCT.unpack(header)
        if crc != first.crc:
            if self.origin is not None:
                self.origin.report(first.segment_offset, first.segment_offset + 1)
            raise DamagedBatch(
                f"{path_without_cleaned_suffix(self._file.path)} begins with another batch"
            )

    def check(self, data: Buffer, start: int = 0, offset: int | None = None) -> CheckProgress:
        """Check `data`, the bytes of the slice from the batch at `start` on. Raises DamagedBatch.

        `offset` is the offset expected at `start`. Returns `start` and `offset` for the next call,
        which describe the first batch that is not whole in `data`.
        """
        offset = self.base_offset if offset is None else offset
        view, position = memoryview(data), self.position + start
        if self.blocks is not None and (whole_blocks := self.blocks.within(position, len(view))):
            first, last = whole_blocks
            head, tail = view[: first.position - position], view[last.position - position :]
            if checksum(view[len(head) : len(view) - len(tail)], first.crc) != last.crc:
                self._walk(view, start, offset)  # raises a more exact error if one batch is damaged
                self._fail("begins blocks that differ from their checksum", first.offset)
            head_end, head_offset = self._walk(head, start, offset)
            is_aligned = head_end == start + len(head) and (not head or head_offset == first.offset)
            if is_aligned and first.offset <= head_offset < last.offset <= self.end_offset:
                return self._walk(tail, last.position - self.position, last.offset)
        return self._walk(view, start, offset)

    def _walk(self, view: memoryview, start: int, offset: int) -> CheckProgress:
        """Check the bytes batch by batch. The result is the same as for `check`."""
        size, remaining_bytes = len(view), self._size - start
        unpack, last_header = _CHECKED_HEADER_STRUCT.unpack_from, size - HEADER_SIZE
        expected_epoch, epoch_end, position = None, 0, 0
        while position <= last_header:
            base_offset, length, leader_epoch, magic, crc, delta = unpack(view, position)
            end = position + length + LENGTH_OVERHEAD
            if not position + HEADER_SIZE <= end <= size:
                if size < end <= remaining_bytes:
                    break
                self._fail("has a wrong length", offset)
            if magic != MAGIC or crc32c(view[position + ATTRIBUTES_POSITION : end]) != crc:
                self._fail("has a wrong CRC", offset)
            next_offset = base_offset + delta + 1
            if base_offset != offset or leader_epoch != expected_epoch or next_offset > epoch_end:
                limit = self.end_offset
                if (
                    base_offset > offset and end < remaining_bytes
                ):  # after a gap, the batch must still end before the next batch begins
                    next_base_offset: Buffer = view[end : end + 8]
                    if len(next_base_offset) < 8:
                        next_base_offset = self._file.pread(8, self.position + start + end)
                    limit = min(limit, int.from_bytes(next_base_offset))
                if base_offset < offset or next_offset > limit:
                    self._fail(f"claims offset {base_offset}", offset)
                if leader_epoch != expected_epoch or next_offset > epoch_end:
                    if not matches_leader_epochs(self.epochs, leader_epoch, base_offset):
                        self._fail(f"claims leader epoch {leader_epoch}", offset)
                    expected_epoch = leader_epoch
                    epoch_end = min(
                        self.end_offset, epoch_span(self.epochs, base_offset).end_offset
                    )
            position, offset = end, next_offset
        if 0 < remaining_bytes - position < HEADER_SIZE:
            self._fail("has a wrong length", offset)
        if position == remaining_bytes and self.ends_segment and offset != self.end_offset:
            self._fail("is missing, or the one before has a wrong offset", offset)
        return start + position, offset

    def _fail(self, what: str, offset: int) -> NoReturn:
        """Report the slice's offsets to its log as suspect, and raise DamagedBatch."""
        if self.origin is not None:
            self.origin.report(self.base_offset, self.end_offset)
        raise DamagedBatch(
            f"{path_without_cleaned_suffix(self._file.path)}: the batch at offset {offset} {what}"
        )

    @property
    def file(self) -> VfsFile:
        return self._file

    def headers(self) -> Iterator[LocatedHeader]:
        """Yield (position in the file, header) of each batch, unchecked. Raises DecodeError."""
        return walk_headers(self._file, self.position, self.position + self._size, SMALL_READ_BYTES)

    def part(self, position: int, size: int, base_offset: int, end_offset: int) -> LogSlice:
        """Return some whole batches of this slice, which begin at `position` in the file."""
        part = LogSlice(self._file, position, size, base_offset, end_offset)
        part.origin, part.epochs, part.appended_ms = self.origin, self.epochs, self.appended_ms
        part.first_batch, part.blocks = self.first_batch, self.blocks
        return part


class _MemoryFile:
    """Bytes in memory that can be read like a file."""

    __slots__ = ("data", "path")

    def __init__(self, path: str, data: memoryview) -> None:
        self.path = path
        self.data = data

    def pread(self, size: int, position: int) -> bytes:
        return self.data[position : position + size].tobytes()


class MemorySlice(LogSlice):
    """Batches that were downloaded from the object `key`. A response contains `data`, since there
    is no file to send."""

    __slots__ = ("data",)

    def __init__(self, key: str, data: memoryview, base_offset: int, end_offset: int) -> None:
        super().__init__(
            cast(VfsFile, _MemoryFile(key, data)), 0, len(data), base_offset, end_offset
        )
        self.data = data

    def part(self, position: int, size: int, base_offset: int, end_offset: int) -> LogSlice:
        data = self.data[position : position + size]
        return MemorySlice(self._file.path, data, base_offset, end_offset)


class BufferFillingSlice(LogSlice):
    """The bytes of a slice from `start` on that fit into `target`. `read` copies them there, and
    returns no bytes.
    """

    __slots__ = ("_target",)

    def __init__(self, found: LogSlice, target: memoryview, start: int = 0) -> None:
        super().__init__(
            found._file, found.position + start, len(target), found.base_offset, found.end_offset
        )
        self._target = target

    def read_with_next_offset(self) -> tuple[bytes, int]:
        if read_into(self._file, self._target, self.position) < self.size:
            raise OSError(f"the file with offset {self.base_offset} is cut short")
        return b"", self.end_offset
