"""Reads the replicas in Kafka's directories, and chooses the one to copy.

As in Kafka's own recovery, a log that was not stopped cleanly ends at the first faulty batch after
its recovery point. Such a log is *torn*. Any other faulty batch is damage, which stops the
conversion.
"""

from __future__ import annotations

import struct
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid
from ottla.record.batch import LENGTH_OVERHEAD, MAGIC, BatchHeader, crc_matches, read_header
from storage import names
from storage.archive.kafka import old_formats
from storage.archive.kafka.directories import Directory, Unconvertible
from storage.directories import marks
from storage.vfs import OsVfs

Batch: TypeAlias = tuple[bytes | bytearray, BatchHeader]

_BATCH_PREFIX_STRUCT: Final = struct.Struct(">qiib")
"""Offset, size, leader epoch or CRC, and magic. All formats have these at the same positions."""
_INDEX_ENTRY_STRUCT: Final = struct.Struct(">II")
_BATCH_BYTES_MAX: Final = 1 << 30


class LogTail(NamedTuple):
    leader_epoch: int | None
    """The leader epoch of the last batch, or None if the log has no batch."""
    end_offset: int
    is_torn: bool


class Replica:
    """The folder of one partition in one directory. Reads raise Unconvertible or OSError."""

    def __init__(self, directory: Directory, path: Path, topic: str, index: int) -> None:
        self.directory = directory
        self.path = path
        self.topic, self.index = topic, index
        self.key = (topic, index)
        self.topic_id: Uuid | None = marks.read_partition_metadata(OsVfs(), str(path))
        files = [file.name for file in path.iterdir()]
        self.base_offsets = sorted(b for b in map(names.base_offset_of, files) if b is not None)
        self.first_offset = self.base_offsets[0] if self.base_offsets else 0
        self.has_old_formats = False
        """Whether the log has messages of format 0 or 1. This is known only after reading."""
        self._is_swapping = any(name.endswith(".log" + names.SWAP_SUFFIX) for name in files)

    @property
    def size(self) -> int:
        return sum(self._segment_path(base).stat().st_size for base in self.base_offsets)

    @property
    def leader_epoch_max(self) -> int:
        """The highest leader epoch, including the epochs of leaders that wrote nothing."""
        file = self.path / "leader-epoch-checkpoint"
        # The file has a version and a count, and then pairs of epoch and offset.
        words = file.read_bytes().split()[2::2] if file.exists() else []
        return max((int(word) for word in words if word.isdigit()), default=0)

    @cached_property
    def tail(self) -> LogTail:
        """The end of the log's valid batches."""
        if self._is_swapping:
            raise Unconvertible(
                f"Kafka stopped while it compacted {self.path}; start it and stop it cleanly"
            )
        is_clean = self.directory.stopped_cleanly
        recovery_point = self.directory.recovery_points.get(self.key, 0)
        nonempty_bases = [
            base for base in self.base_offsets if self._segment_path(base).stat().st_size
        ]
        # The scan begins before the recovery point, so that it finds the last valid batch even if
        # everything after the recovery point is torn.
        first = (
            len(nonempty_bases) - 1
            if is_clean
            else bisect_right(nonempty_bases, recovery_point - 1) - 1
        )
        leader_epoch, end = None, self.first_offset
        for base in nonempty_bases[max(first, 0) :]:
            end = max(end, base)
            position = self._last_indexed_position(base) if is_clean else 0
            try:
                for _, header in self._read_segment(base, position):
                    leader_epoch, end = header.leader_epoch, header.next_offset
            except DecodeError as error:
                if is_clean or end < recovery_point:
                    raise self._damage_error(self._segment_path(base), error) from error
                return LogTail(leader_epoch, end, is_torn=True)
        end = max(end, *self.base_offsets[-1:], 0)
        if is_clean and end < recovery_point:
            raise self._damage_error(
                self.path, f"it ends at offset {end}, and Kafka wrote {recovery_point}"
            )
        return LogTail(leader_epoch, end, is_torn=False)

    def batches(
        self, start_offset: int, on_bytes: Callable[[int], None] = lambda _: None
    ) -> Iterator[Batch]:
        """Yield the batches with records from `start_offset` to the end, in format 2."""
        end, offset = self.tail.end_offset, 0
        for base in self.base_offsets[max(bisect_right(self.base_offsets, start_offset) - 1, 0) :]:
            if base >= end:
                return
            try:
                for data, header in self._read_segment(base):
                    if header.base_offset < max(offset, base) or header.last_offset_delta < 0:
                        raise DecodeError(f"the batch at {header.base_offset} is out of order")
                    on_bytes(header.size)
                    offset = header.next_offset
                    if offset > start_offset:
                        yield data, header
                    if offset == end:
                        return
            except DecodeError as error:
                raise self._damage_error(self._segment_path(base), error) from error

    def _read_segment(self, base: int, position: int = 0) -> Iterator[Batch]:
        for data, header, is_old in iter_file_batches(self._segment_path(base), position):
            self.has_old_formats |= is_old
            yield data, header

    def _last_indexed_position(self, base: int) -> int:
        """Return the position of a batch near the end of a segment, so that not every replica is
        read in full.
        """
        try:
            with open(self._segment_path(base).with_suffix(names.INDEX_SUFFIX), "rb") as file:
                file.seek(-_INDEX_ENTRY_STRUCT.size, 2)
                position: int
                _, position = _INDEX_ENTRY_STRUCT.unpack(file.read())
            return (
                position if next(iter_file_batches(self._segment_path(base), position), None) else 0
            )
        except OSError, DecodeError:
            return 0

    def _segment_path(self, base: int) -> Path:
        return self.path / (names.segment_name(base) + names.LOG_SUFFIX)

    def _damage_error(self, path: Path, cause: object) -> Unconvertible:
        return Unconvertible(
            f"{path} is damaged: {cause}. If another broker has this partition, move "
            f"{self.path.name} out of {self.directory.path} and try again"
        )


def iter_file_batches(
    path: Path, position: int = 0
) -> Iterator[tuple[bytes | bytearray, BatchHeader, bool]]:
    """Yield each checked batch, its header, and whether it had an old format.

    Raises DecodeError.
    """
    end = path.stat().st_size
    with open(path, "rb", buffering=1 << 16) as file:
        file.seek(position)
        while position < end:
            start = file.read(_BATCH_PREFIX_STRUCT.size)
            _, size, _, magic = _BATCH_PREFIX_STRUCT.unpack(
                start.ljust(_BATCH_PREFIX_STRUCT.size, b"\0")
            )
            size += LENGTH_OVERHEAD
            if not _BATCH_PREFIX_STRUCT.size < size <= min(end - position, _BATCH_BYTES_MAX):
                raise DecodeError(f"the batch at byte {position} is incomplete")
            raw = start + file.read(size - _BATCH_PREFIX_STRUCT.size)
            data = old_formats.convert_old_message_to_batch(raw) if magic in (0, 1) else raw
            header = read_header(data)
            if not crc_matches(data, 0, header):
                raise DecodeError(f"the batch at byte {position} has a wrong CRC")
            yield data, header, magic != MAGIC
            position += size


def replicas_in(directories: Iterable[Directory]) -> Iterator[Replica]:
    """Yield the replicas in the directories.

    Folders that end in -delete, -future or -stray do not end in an index, and are skipped.
    """
    for directory in directories:
        for path in sorted(directory.path.iterdir()):
            if (key := names.parse_log_folder_name(path.name)) and path.is_dir():
                yield Replica(directory, path, *key)


@dataclass(frozen=True, slots=True)
class PartitionSource:
    """The replica from which a partition is copied, and the first offset to copy."""

    replica: Replica
    start_offset: int
    remote_only_offset_count: int
    """How many earlier offsets only Kafka's remote storage has."""
    lost_offset_count: int
    """How many offsets beyond this replica's end were committed, according to the highest high
    watermark of all replicas.
    """


def choose_source_replica(
    replicas: Sequence[Replica], *, is_tiered: bool = False
) -> PartitionSource:
    """Choose the replica to copy: the highest leader epoch of the last batch wins, then the longest
    log.

    A longer log of an older epoch has records that the next leader did not keep. The start offset
    is the highest of all replicas, so that deleted records stay deleted.
    """
    key = replicas[0].key
    best = max(
        replicas,
        key=lambda replica: (
            -2 if replica.tail.leader_epoch is None else replica.tail.leader_epoch,
            replica.tail.end_offset,
            -replica.first_offset,
        ),
    )
    for replica in replicas:  # retention may have emptied the newest log
        if replica.tail.leader_epoch is None and replica.tail.end_offset > best.tail.end_offset:
            best = replica
    end = best.tail.end_offset
    deleted_below = max(replica.directory.start_offsets.get(key, 0) for replica in replicas)
    local_start_offset = (
        best.first_offset if is_tiered else max(replica.first_offset for replica in replicas)
    )
    high_watermark = max(replica.directory.high_watermarks.get(key, 0) for replica in replicas)
    return PartitionSource(
        best,
        start_offset=min(max(deleted_below, local_start_offset), end),
        remote_only_offset_count=max(local_start_offset - deleted_below, 0) if is_tiered else 0,
        lost_offset_count=max(high_watermark - end, 0),
    )
