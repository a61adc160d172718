"""A run of whole batches that stays in its file until the broker sends it."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import cast

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader, crc_matches, iter_headers
from storage.errors import DamagedBatch
from storage.scan import NEAR_WINDOW, walk_headers
from storage.vfs import VfsFile, read_into


class LogSlice:
    """Batches in a segment file, to be sent with sendfile or pread.

    This is a `RecordsSource` of the protocol. The slice holds a reference to the file, so the
    descriptor stays open and the bytes stay readable even if the segment is deleted. After a
    truncation, the file may be shorter than the slice. The sender then reaches the end of the file
    early, and must close the connection.
    """

    __slots__ = ("_file", "_size", "base_offset", "end_offset", "position")

    def __init__(
        self, file: VfsFile, position: int, size: int, base_offset: int, end_offset: int
    ) -> None:
        self._file = file
        self._size = size
        self.position = position
        self.base_offset = base_offset
        """At or below the offset of the first record (inclusive)."""
        self.end_offset = end_offset
        """Above the offset of the last record (exclusive)."""

    @property
    def size(self) -> int:
        """The number of bytes, never 0."""
        return self._size

    def fileno(self) -> int:
        return self._file.fileno()

    def read(self) -> bytes:
        """Return a copy of the bytes."""
        return self._file.pread(self._size, self.position)

    @property
    def file(self) -> VfsFile:
        return self._file

    def headers(self) -> Iterator[tuple[int, BatchHeader]]:
        """Yield (position in the file, header) of each batch. Raises DecodeError and OSError."""
        return walk_headers(self._file, self.position, self.position + self._size, NEAR_WINDOW)

    def part(self, position: int, size: int, base_offset: int, end_offset: int) -> LogSlice:
        """Return some whole batches of this slice, which begin at `position` in the file."""
        return LogSlice(self._file, position, size, base_offset, end_offset)


class _Memory:
    """The part of a file's interface that reads."""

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
        super().__init__(cast(VfsFile, _Memory(key, data)), 0, len(data), base_offset, end_offset)
        self.data = data

    def part(self, position: int, size: int, base_offset: int, end_offset: int) -> LogSlice:
        data = self.data[position : position + size]
        return MemorySlice(self._file.path, data, base_offset, end_offset)


class TargetedSlice(LogSlice):
    """The bytes of a slice from `start` on that fit `target`. `read` puts them there, and returns
    nothing."""

    __slots__ = ("_target",)

    def __init__(self, found: LogSlice, target: memoryview, start: int = 0) -> None:
        super().__init__(
            found._file, found.position + start, len(target), found.base_offset, found.end_offset
        )
        self._target = target

    def read(self) -> bytes:
        if read_into(self._file, self._target, self.position) < self.size:
            raise OSError(f"the file with offset {self.base_offset} is cut short")
        return b""


class VerifiedSlice(LogSlice):
    """A slice whose `read` checks every batch. `epochs` are the log's (leader epoch, start offset).

    The CRC covers neither the base offset nor the leader epoch of a batch. A follower would accept
    higher values for both, so only the log that holds the batch can notice that they are wrong.
    """

    __slots__ = ("_epochs",)

    def __init__(self, found: LogSlice, epochs: Sequence[tuple[int, int]]) -> None:
        super().__init__(
            found._file, found.position, found.size, found.base_offset, found.end_offset
        )
        self._epochs = epochs

    def read(self) -> bytes:
        """Return a copy of the bytes, in any thread. Raises DamagedBatch."""
        data = super().read()
        try:
            self._verify(data)
        except DecodeError as error:
            raise DamagedBatch(f"{self._file.path}, from byte {self.position}: {error}") from error
        return data

    def _verify(self, data: bytes) -> None:
        if len(data) < self.size:
            raise DecodeError("the file was cut short")
        offset = self.base_offset
        start_offset_of = itemgetter(1)
        for position, header in iter_headers(data):
            if not crc_matches(data, position, header):
                raise DecodeError(f"the batch at offset {offset} has a wrong CRC")
            if header.base_offset < offset or header.next_offset > self.end_offset:
                raise DecodeError(f"the batch at offset {offset} claims {header.base_offset}")
            begun = bisect_right(self._epochs, header.last_offset, key=start_offset_of)
            if begun and header.leader_epoch not in (self._epochs[begun - 1][0], -1):
                raise DecodeError(
                    f"the batch at offset {offset} claims leader epoch {header.leader_epoch}"
                )
            offset = header.next_offset
