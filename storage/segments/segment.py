"""One segment: a run of batches in one file, with its sparse indexes and aborted transactions.

A segment grows only at its end. It is *sealed* when the log rolls to a new segment, or when a
truncation shortens it. A sealed segment never gets another append. New bytes therefore never share
a file with the bytes that they replace; a power cut could otherwise leave a mixture of both.
`flush` saves and syncs the segment, and removes the indexes of a sealed segment from memory.

Offsets ascend. Compaction leaves gaps between batches, but the last batch always ends exactly where
the next segment begins.

The file is never closed explicitly. Only references to it are dropped, because slices that are
being sent still use it.
"""

from __future__ import annotations

import contextlib
import logging
import os
from array import array
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import islice, pairwise
from typing import NamedTuple, cast

from crc32c import crc32c

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, MAGIC, BatchHeader
from storage import names
from storage.config import LogConfig
from storage.errors import DISK_FULL, NO_DESCRIPTOR, IndexesNotSaved
from storage.segments.checked_batches import (
    CHUNK_BYTES,
    Batches,
    Damage,
    Epochs,
    KnownDamage,
    NoFile,
    Suspicion,
    Walk,
)
from storage.segments.entries import DIGEST_FIELDS, NO_BATCHES, Content, SegmentEntry, digest_of
from storage.segments.epochs import LeaderEpochCache
from storage.segments.indexes import (
    RELATIVE_OFFSET_MAX,
    OffsetIndex,
    StoredOffsetIndex,
    StoredTimeIndex,
    TimeIndex,
)
from storage.segments.scan import FAR_WINDOW, NEAR_WINDOW
from storage.segments.slices import FirstBatch
from storage.segments.sparse_indexes import SparseIndexes
from storage.segments.transaction_index import AbortedTransaction, TransactionIndex
from storage.segments.write_queue import QueuedFile, WriteQueue
from storage.vfs import Buffer, OpenMode, Vfs, VfsFile, waiting_for_disk, write_all

_log = logging.getLogger(__name__)

RANGES_MAX = 256
"""With more damaged ranges in a segment, the nearest are joined with what lies between them."""
_BOUNDARIES_MAX = 256  # 16 bytes each; above this, the older half is dropped
_STEPS_BACK_MAX = 256
_LOOK_UP_BATCHES_MAX = 2_000
_SUBTRACTED_BYTES_MAX = 16 << 20
"""After a longer truncation the content is unknown, since the event loop would have to read it."""


class Scrubbed(NamedTuple):
    """What the checks of consecutive pieces have read of a segment, from its first batch on."""

    content: Content = NO_BATCHES
    has_abort_marker: bool = False
    changes: int = -1
    """Those of the segment at that time."""


@dataclass(slots=True)
class Expected:
    """What the batches of a log are checked against. Its segments share one object."""

    config: LogConfig = field(default_factory=LogConfig)
    epochs: LeaderEpochCache = field(default_factory=LeaderEpochCache)


_ANYTHING = Expected()


@dataclass(frozen=True, slots=True)
class AppendLimits:
    """Batches within these limits (all inclusive) join the active segment without a further check.

    `append_limits` computes them (rolling.py). Whatever changes one of its inputs, except for an
    append within the limits, sets `Segment.limits` to None.
    """

    file: QueuedFile
    size: int
    end_offset: int
    timestamp: int
    index_bytes: int


class Segment:
    """The offsets from `base_offset` (inclusive) to `next_offset` (exclusive), in `size` bytes."""

    __slots__ = (
        "_added_bytes",
        "_added_digest",
        "_content",
        "_file",
        "_indexes",
        "_last_added",
        "_synced_size",
        "_unindexed_bytes",
        "_vfs",
        "base_offset",
        "boundaries",
        "changes",
        "created_ms",
        "damage",
        "dirty",
        "ending",
        "expected",
        "first_timestamp",
        "has_unchecked_entries",
        "has_unindexed_damage",
        "last_slice_end",
        "limits",
        "max_timestamp",
        "max_timestamp_offset",
        "modified_ms",
        "next_offset",
        "on_open",
        "on_repaired",
        "path",
        "removed",
        "scrubbed",
        "sealed",
        "size",
        "transactions",
        "used",
    )

    def __init__(
        self,
        vfs: Vfs,
        folder: str,
        base_offset: int,
        *,
        size: int,
        next_offset: int,
        ending: str = "",
    ) -> None:
        self._vfs = vfs
        self.path = os.path.join(folder, names.segment_name(base_offset))  # without suffix
        self.ending = ending  # of its files' names, while compaction writes the segment
        self.base_offset = base_offset
        self.next_offset = next_offset
        self.size = size
        self._content: Content | None = None
        # The batches after `_content`, as sums, so that an append creates no object.
        self._added_bytes = self._added_digest = 0
        self._last_added: BatchHeader | None = None
        self.boundaries: array[int] | None = None
        """Offset and position after each of the newest batches, alternating. With them, reads at
        the end of the log need no index. Only the active segment has them."""
        self.limits: AppendLimits | None = None  # None: the next append computes them
        self.scrubbed = Scrubbed()
        self.sealed = False
        self.dirty = False  # part of the segment is not synced
        self.removed = False  # the files have been renamed for deletion
        self.used = False  # read since the last call of `release`
        self.on_open: Callable[[Segment], object] | None = None  # in any thread
        self.on_repaired: Callable[[], object] | None = None  # its size or timestamps have changed
        self.created_ms: int | None = None  # when the first batch arrived
        self.modified_ms: int | None = None  # at or after the arrival of the last batch
        self.first_timestamp: int | None = None  # the first batch's max timestamp; for segment.ms
        self.max_timestamp = -1
        self.max_timestamp_offset = base_offset  # last offset of the batch with `max_timestamp`
        self.expected = _ANYTHING
        self.damage: tuple[Damage, ...] = ()  # ascending
        self.has_unchecked_entries = False  # a scrub could not compare those of a damaged range
        self.has_unindexed_damage = False  # the time index may lack the timestamps of a range
        self.changes = 0  # rises when anything but an append changes batches, damage or indexes
        self.last_slice_end = -1, 0, 0  # (offset, position, `changes`): the next read begins there
        self._file: VfsFile | None = None
        self._synced_size = -1  # at the last `sync_and_close`
        self._indexes = SparseIndexes(vfs, self.path, ending, base_offset)
        self._unindexed_bytes = 0
        self.transactions = TransactionIndex(vfs, self.file_path(names.TRANSACTION_INDEX_SUFFIX))

    @classmethod
    def create(
        cls, vfs: Vfs, folder: str, base_offset: int, created_ms: int, *, ending: str = ""
    ) -> Segment:
        """Create an empty segment with its file. Blocks."""
        segment = cls._new(vfs, folder, base_offset, created_ms, ending)
        segment._file = segment._create_file()
        return segment

    @classmethod
    def create_later(
        cls, vfs: Vfs, folder: str, base_offset: int, created_ms: int, writes: WriteQueue
    ) -> Segment:
        """Return an empty segment. `writes` creates its file, at the latest with the first
        batch."""
        segment = cls._new(vfs, folder, base_offset, created_ms, "")
        path = segment.file_path(names.LOG_SUFFIX)
        # Not a method of this segment: the circle would keep its file open after its last use.
        create = cls(vfs, folder, base_offset, size=0, next_offset=base_offset)._create_file
        segment._file = QueuedFile(writes, path, create)
        return segment

    @classmethod
    def _new(cls, vfs: Vfs, folder: str, base_offset: int, created_ms: int, ending: str) -> Segment:
        segment = cls(vfs, folder, base_offset, size=0, next_offset=base_offset, ending=ending)
        segment.created_ms, segment.content = created_ms, NO_BATCHES
        segment.begin_indexes()
        segment.transactions.begin(is_new=True)
        segment.dirty = True
        return segment

    def _create_file(self) -> VfsFile:
        """Create the .log file. An existing file is replaced in one step.

        A crash therefore never leaves a log without its only segment, whose name holds the offset.
        """
        vfs, path = self._vfs, self.file_path(names.LOG_SUFFIX)
        for suffix in names.DERIVED_SUFFIXES:
            if vfs.exists(self.file_path(suffix)):
                vfs.unlink(self.file_path(suffix))
        if not vfs.exists(path):
            return vfs.open(path, OpenMode.CREATE_NEW)
        temporary = path + names.TEMPORARY_SUFFIX
        if vfs.exists(temporary):
            vfs.unlink(temporary)
        file = vfs.open(temporary, OpenMode.CREATE_NEW)
        vfs.rename(temporary, path)
        return file

    @property
    def content(self) -> Content | None:
        """What the file should hold. None if that is unknown."""
        if self._content is None or self._last_added is None:
            return self._content
        return self._content.grown(self._added_bytes, self._added_digest, self._last_added)

    @content.setter
    def content(self, content: Content | None) -> None:
        self._content, self._last_added = content, None
        self._added_bytes = self._added_digest = 0

    @property
    def first_batch(self) -> FirstBatch | None:
        """None if it is unknown, or may be damaged."""
        content = self.content
        if content is None or not content.size or self.damage:
            return None
        return FirstBatch(self.base_offset, content.first_crc)

    def file_path(self, suffix: str) -> str:
        """Return the path of the segment's file with this suffix."""
        return self.path + suffix + self.ending

    @property
    def file(self) -> VfsFile:
        """The .log file. It is opened when needed."""
        self.used = True
        file = self._file
        if file is None:
            file = self._file = self._vfs.open(self.file_path(names.LOG_SUFFIX), OpenMode.WRITE)
            if self.on_open is not None:
                self.on_open(self)
        return file

    @property
    def entry(self) -> SegmentEntry:
        """For the manifest. Another thread may ask only while the segment does not grow."""
        checksum = self.transactions.checksum
        return SegmentEntry(self.base_offset, self.next_offset, self.content, checksum)

    @property
    def open_file(self) -> VfsFile | None:
        """The .log file, if it is open."""
        return self._file

    def queued(self, writes: WriteQueue) -> QueuedFile:
        """Return the .log file, whose changes from now on go through `writes`."""
        file = self._file
        if not isinstance(file, QueuedFile):
            path = self.file_path(names.LOG_SUFFIX)
            file = self._file = QueuedFile(writes, path, self.file, self.size)
        return file

    @property
    def is_created(self) -> bool:
        """False while the creation of the .log file is still queued."""
        return not isinstance(file := self._file, QueuedFile) or file.file is not None

    @property
    def _is_behind(self) -> bool:
        return isinstance(file := self._file, QueuedFile) and file.is_behind

    def note_renamed(self) -> None:
        """The files that compaction wrote are about to get their final names.

        Until then those names belong to another segment, so everything is opened now.
        """
        _ = self.file, self.offset_index, self.time_index
        self.transactions.note_renamed(self.path + names.TRANSACTION_INDEX_SUFFIX)
        self._indexes.note_renamed()
        self.ending = ""

    # Appending

    def append(self, data: Buffer) -> None:
        """Write whole batches at the end, without a queue. The caller must then call `note` for
        each.

        Raises OSError as `write_all` does.
        """
        write_all(self.file, data)

    def note(self, header: BatchHeader, index_interval_bytes: int) -> None:
        """Update sizes, offsets and indexes for the batch that begins at `size` in the file."""
        self.next_offset = header.base_offset + header.last_offset_delta + 1
        if header.max_timestamp > self.max_timestamp:
            self.max_timestamp = header.max_timestamp
            self.max_timestamp_offset = self.next_offset - 1
        if self.size:
            self._add_to_content(header)
        else:
            self.first_timestamp = header.max_timestamp
            self.content = None if self.content is None else self.content.plus(header)
        if self._unindexed_bytes > index_interval_bytes:
            self._index_batch()
        self._unindexed_bytes += header.size
        self.size += header.size
        self.dirty = True
        if self.boundaries is not None:
            self.boundaries.extend((self.next_offset, self.size))
            if len(self.boundaries) > 2 * _BOUNDARIES_MAX:
                del self.boundaries[:_BOUNDARIES_MAX]

    def _add_to_content(self, batch: BatchHeader) -> None:
        """The header must not change afterwards."""
        fields = DIGEST_FIELDS.pack(batch.base_offset, batch.size, batch.leader_epoch, batch.crc)
        self._added_digest += crc32c(fields)
        self._added_bytes += batch.size
        self._last_added = batch

    def _index_batch(self) -> None:
        self._indexes.append(self.next_offset - 1, self.size, self._newest)
        self._unindexed_bytes = 0
        if self.limits is not None and self._indexes.is_full(self.limits.index_bytes):
            self.limits = None

    def note_damage(self, damage: Damage) -> None:
        """The same for a damaged range."""
        self.size, self.next_offset = damage.position + damage.size, damage.end_offset
        self._unindexed_bytes += damage.size
        self.content = None
        self.has_unindexed_damage = self.dirty = True
        self.add_damage([damage])

    def begin_indexes(self) -> None:
        """Start with empty indexes in memory, for a new file or before a rebuild."""
        self._indexes.begin()
        self.damage = ()
        self._unindexed_bytes = 0
        self.max_timestamp = -1

    def is_full(self, header: BatchHeader, config_index_bytes: int) -> bool:
        """Whether the indexes are full, or the relative offsets too large, for another batch."""
        last_offset = header.base_offset + header.last_offset_delta
        too_far = last_offset - self.base_offset > RELATIVE_OFFSET_MAX
        return too_far or self.has_full_indexes(config_index_bytes)

    def has_full_indexes(self, bytes_max: int) -> bool:
        return self._indexes.is_full(bytes_max)

    def seal(self) -> None:
        """End the appends to this segment, and add the last entry of the time index."""
        self._indexes.finish(self._newest)
        self.sealed = True
        self.limits = None
        self.dirty = True

    # Damage

    def is_unchanged(self, changes: int) -> bool:
        return self.changes == changes and not self.removed

    def add_damage(self, found: Iterable[Damage]) -> bool:
        """Add the ranges of a walk. Returns whether one of them is new."""
        new = {*found} - {*self.damage}
        if not new:
            return False
        ranges = sorted([*self.damage, *new], key=lambda one: one.base_offset)
        distances = sorted(b.position - a.position - a.size for a, b in pairwise(ranges))
        joined_max = distances[-RANGES_MAX] if len(ranges) > RANGES_MAX else -1
        kept = ranges[:1]
        for one in ranges[1:]:
            last = kept[-1]
            if one.position - last.position - last.size > joined_max:
                kept.append(one)
            elif one.end_offset > last.end_offset:
                size = one.position + one.size - last.position
                kept[-1] = Damage(
                    last.base_offset, one.end_offset, last.position, size, last.reason
                )
        self.damage = tuple(kept)
        self.changes += 1
        return True

    def note_overwritten(self, damage: Damage, end: int, rest: Damage | None) -> None:
        """Intact batches up to the byte `end` have replaced `damage`, except for `rest`."""
        replaced = (rest if one == damage else one for one in self.damage)
        self.damage = tuple(filter(None, replaced))
        self.changes += 1
        if not damage.position:
            self.first_timestamp = self.limits = None
        if end > self.size:
            self.size = end
            if isinstance(self._file, QueuedFile):
                self._file.written = end
        self._report_repair()

    def raise_max_timestamp(self, timestamp: int) -> None:
        """Account for repaired batches until the indexes are rebuilt."""
        self.max_timestamp = max(self.max_timestamp, timestamp)
        self._report_repair()

    def _report_repair(self) -> None:
        if self.on_repaired is not None:
            self.on_repaired()

    def with_file(self, file: VfsFile, damage: Sequence[Damage]) -> Segment:
        """Return a sealed segment with the same offsets in another file. It needs indexes."""
        copy = self._empty_twin()
        copy._file, copy.size, copy.next_offset = file, file.size(), self.next_offset
        copy.damage, copy.transactions, copy.sealed = tuple(damage), self.transactions, True
        return copy

    def replace_aborted(
        self, offset: int, end_offset: int, aborted: Iterable[AbortedTransaction]
    ) -> None:
        self.transactions.replace(offset, end_offset, aborted, is_all=offset == self.base_offset)
        self.transactions.cut(self.next_offset)
        if self.transactions.unsaved:
            self.dirty = True

    # Finding

    def batches(self, window_bytes: int = FAR_WINDOW, epochs: Epochs | None = None) -> Batches:
        """Return the batches as they are now, for a walk in any thread."""
        try:
            file = self.file
        except FileNotFoundError:
            if self.removed or not self._vfs.is_dir(os.path.dirname(self.path)):
                raise
            file = cast(VfsFile, NoFile(self.file_path(names.LOG_SUFFIX)))
        config = self.expected.config
        batches = Batches(
            file,
            self.size,
            self.base_offset,
            self.next_offset,
            epochs=self.expected.epochs.entries if epochs is None else epochs,
            compacts=config.compacts,
            known=self.damage,
            batch_bytes_max=config.max_message_bytes,
            window_bytes=window_bytes,
        )
        batches.indexed = self._indexed
        return batches

    def _indexed(self, position: int) -> tuple[int, int] | None:
        return None if self.removed else self.offset_index.floor_position(position)

    def start_for(self, batches: Batches, offset: int) -> tuple[int, int]:
        """Return (position, offset) of a boundary at or below `offset`, whatever is damaged."""
        with contextlib.suppress(DecodeError):
            for _ in range(_STEPS_BACK_MAX if offset > self.base_offset else 0):
                entry = self.offset_index.floor(offset)
                if (start := self._start_at(batches, entry)) is not None:
                    return start
                offset = entry[0] - 1 if entry else -1
        return 0, self.base_offset

    def _start_at(self, batches: Batches, entry: tuple[int, int] | None) -> tuple[int, int] | None:
        """The same for an entry of the offset index. None if its batch contradicts it."""
        if entry is None:
            return 0, self.base_offset
        for damage in batches.known:
            if damage.position <= entry[1] and damage.base_offset <= entry[0] < damage.end_offset:
                return damage.position, damage.base_offset
        header = batches.fields_at(entry[1])
        if header is None or header.magic != MAGIC or header.last_offset != entry[0]:
            return None
        return entry[1], header.base_offset

    def _look_up(self, floor: Callable[[int], tuple[int, int] | None], key: int) -> Walk:
        """Walk briefly from the index entry `floor(key)` on. Raises Suspicion."""
        batches, entry, start = self.batches(NEAR_WINDOW), None, None
        with contextlib.suppress(DecodeError):
            entry = floor(key)
            start = self._start_at(batches, entry)
        if start is not None:
            walk = batches.walk(*start, is_quick=True)
            interval = self.expected.config.index_interval_bytes
            yield from islice(walk, _LOOK_UP_BATCHES_MAX + interval // HEADER_SIZE)
            if next(walk, None) is None:
                return
        raise self._wrong_index(entry[0] if entry else 0)

    def _wrong_index(self, offset: int) -> Suspicion:
        offset = max(self.base_offset, min(offset, self.next_offset - 1))
        return Suspicion(f"an index of {self.path}.log contradicts it at offset {offset}", offset)

    def locate(self, offset: int) -> tuple[int, BatchHeader]:
        """Return (position, header) of the first batch that ends above `offset`.

        The batch contains `offset`, unless compaction removed that record. Its offsets, size and
        leader epoch are checked. Raises Suspicion or KnownDamage.
        """
        for position, header in self._look_up(self.offset_index.floor, offset):
            if header.next_offset > offset:
                if isinstance(header, Damage):
                    raise KnownDamage(header)
                return position, header
        raise DecodeError(f"offset {offset} is not in {self.path}.log")

    def boundary_before(self, limit: int) -> tuple[int, int]:
        """Return (position, base offset) of the batch with the byte `limit`, or of the end.

        Raises Suspicion.
        """
        for position, header in self._look_up(self.offset_index.floor_position, limit):
            if position + header.size > limit:
                return position, header.base_offset
        return self.size, self.next_offset

    def time_floor(self, timestamp: int | None, end_offset: int) -> tuple[int, int]:
        """Return two offsets for a search of `timestamp`, or of the largest below `end_offset`.

        No result lies before the batch of the second, if its index entry is right. The search
        begins at the first, one entry earlier, since a batch cannot prove that. Raises Suspicion.
        """
        index = self.time_index
        try:
            entry = (
                index.floor_offset(end_offset - 1) if timestamp is None else index.floor(timestamp)
            )
            before = index.floor(entry[0] - 1) if entry else None
        except DecodeError:
            raise self._wrong_index(0) from None
        if entry is None:
            return self.base_offset, self.base_offset
        entry_timestamp, entry_offset = entry
        with contextlib.suppress(KnownDamage):
            if not self.base_offset <= entry_offset < self.next_offset:
                raise self._wrong_index(entry_offset)
            _, header = self.locate(entry_offset)
            if header.max_timestamp != entry_timestamp:
                raise self._wrong_index(entry_offset)
        previous_offset = before[1] if before else 0
        return max(self.base_offset, min(previous_offset, entry_offset)), entry_offset

    def walk_from(self, offset: int, *, is_quick: bool = False) -> Walk:
        """Walk from a boundary at or below `offset`, and add the damage on the way. Blocks."""
        batches = self.batches(NEAR_WINDOW if is_quick else FAR_WINDOW)
        start = self.start_for(batches, offset)
        for position, item in batches.walk(*start, resolves=True, is_quick=is_quick):
            if isinstance(item, Damage):
                self.add_damage([item])
            yield position, item

    def boundary_at(self, offset: int) -> tuple[int, int]:
        """Return (position, end offset) after the batches and ranges wholly below `offset`."""
        end, end_offset = 0, self.base_offset
        for position, item in self.walk_from(offset - 1, is_quick=True):
            if item.next_offset > offset:
                return position, item.base_offset if isinstance(item, Damage) else end_offset
            end, end_offset = position + item.size, item.next_offset
            if end_offset == offset:  # the batches after this point may be damaged
                break
        return end, end_offset

    @property
    def offset_index(self) -> OffsetIndex | StoredOffsetIndex:
        return self._indexes.offsets

    @property
    def time_index(self) -> TimeIndex | StoredTimeIndex:
        return self._indexes.times

    @property
    def _newest(self) -> tuple[int, int]:
        return self.max_timestamp, self.max_timestamp_offset

    # Changing

    @waiting_for_disk()
    def rebuild_indexes(self, index_interval_bytes: int) -> None:
        """Rebuild both indexes from the batches, and add the damage among them. Blocks."""
        self.take_indexes(self.index_anew(self.batches(CHUNK_BYTES), index_interval_bytes))

    def index_anew(self, batches: Batches, index_interval_bytes: int) -> Segment:
        """The first half of that, for any thread. It changes nothing."""
        built = self._empty_twin()
        built.content = NO_BATCHES
        for _, item in batches.walk(resolves=True):
            if self.removed:
                break
            if isinstance(item, Damage):
                built.note_damage(item)
            else:
                built.note(item, index_interval_bytes)
        return built

    def take_indexes(self, built: Segment) -> None:
        """The second half."""
        if self.sealed:
            built.seal()
        self._indexes, self._unindexed_bytes = built._indexes, built._unindexed_bytes
        self.max_timestamp, self.max_timestamp_offset = built._newest
        self.limits = None
        self.has_unchecked_entries = False
        self.content = self.content or built.content
        self.damage, self.has_unindexed_damage = built.damage, built.has_unindexed_damage
        self._report_repair()
        self.changes += 1
        self.dirty = True

    def _empty_twin(self) -> Segment:
        folder, offset = os.path.dirname(self.path), self.base_offset
        twin = Segment(self._vfs, folder, offset, size=0, next_offset=offset, ending=self.ending)
        twin.expected = self.expected
        twin.begin_indexes()
        return twin

    def check_index_files(self, reopen: Callable[[VfsFile], VfsFile]) -> None:
        """Raise DecodeError unless both indexes ascend, within the segment. Any thread."""
        is_final = self.sealed and not self.dirty
        self._indexes.check_saved(reopen)
        if is_final:
            self._check_last_entries(self.offset_index.last(), last_time := self.time_index.last())
            if (last_time or (-1,))[0] != self.max_timestamp:
                raise self._wrong_index(self.next_offset)

    def cut(self, size: int, next_offset: int, writes: WriteQueue | None = None) -> None:
        """Truncate the file to the boundary `size`, shorten the indexes to match, and seal it.

        With `writes`, the file changes when that queue runs. The content becomes unknown.
        """
        try:
            self._indexes.cut(size, next_offset)
        except DecodeError:
            self.rebuild_indexes(self.expected.config.index_interval_bytes)
            self._indexes.cut(size, next_offset)
        self.transactions.cut(next_offset)
        if writes is None:
            self.file.truncate(size)
        else:
            self.queued(writes).truncate_later(size)
        self.size, self.next_offset, self.content = size, next_offset, None
        self.damage = tuple(one for one in self.damage if one.base_offset < next_offset)
        self.changes += 1
        if self.max_timestamp_offset >= next_offset:
            try:
                self.max_timestamp, self.max_timestamp_offset = self.max_timestamp_below(
                    next_offset
                )
            except DecodeError:
                self.rebuild_indexes(self.expected.config.index_interval_bytes)
            self.has_unindexed_damage = bool(self.damage)
        self.seal()

    def content_below(self, size: int, next_offset: int) -> Content | None:
        """What remains of the content after a truncation to this boundary."""
        content = self.content
        if not size:
            return NO_BATCHES
        if content is None or content.size != self.size or self.size - size > _SUBTRACTED_BYTES_MAX:
            return None
        last: BatchHeader | None = None
        removed_digest = 0
        for position, item in self.walk_from(next_offset - 1, is_quick=True):
            if position + item.size < size:
                continue
            if isinstance(item, Damage):
                return None
            if position < size:
                last = item
            else:
                removed_digest += digest_of(item)
        return None if last is None else content.cut(size, last, removed_digest)

    def open_indexes(self) -> None:
        """Load the saved indexes into memory for further appends, and find `next_offset`.

        Raises DecodeError if they are damaged, or do not match the file of `size` bytes.
        """
        offset_index, time_index = self._indexes.load()
        last = offset_index.last()
        next_offset = self.base_offset
        unindexed_bytes = 0
        for _, header in self._walk_unnoted(last, self.size):
            next_offset = header.next_offset
            unindexed_bytes += header.size
        self.next_offset = next_offset
        self._check_last_entries(last, time_index.last())
        self._indexes.resume_appends(offset_index, time_index)
        self._unindexed_bytes = unindexed_bytes
        self._adopt_max_timestamp(time_index.last())

    def _walk_unnoted(self, entry: tuple[int, int] | None, size: int) -> Walk:
        batches = Batches(self.file, size, self.base_offset, None, window_bytes=NEAR_WINDOW)
        start = self._start_at(batches, entry)
        if start is None:
            raise DecodeError(f"the offset index of {self.path}.log points elsewhere")
        return batches.walk(*start, is_quick=True)

    def resume_indexes(self, size: int, index_point: int) -> None:
        """Note the batches below `index_point` from the saved indexes, without reading them all.

        `size` is that of the file. If the indexes do not fit it, no batch is noted.
        """
        try:
            offset_index, time_index = self._indexes.load()
            last = offset_index.floor(index_point - 1)
            start = 0 if last is None else last[1]
            for position, header in self._walk_unnoted(last, size):
                self.size, self.next_offset = position + header.size, header.next_offset
                if self.next_offset >= index_point:
                    break
            if self.next_offset != index_point:
                raise DecodeError(f"the offset index of {self.path}.log points elsewhere")
            self._indexes.resume_appends(offset_index, time_index)
            self._indexes.cut(self.size, index_point)
            self._check_last_entries(offset_index.last(), time_index.last())
            self._unindexed_bytes = self.size - start
            self._adopt_max_timestamp(time_index.last())
        except DecodeError as error:
            _log.warning("rebuilding indexes: %s", error)
            self.begin_indexes()
            self.size, self.next_offset = 0, self.base_offset

    def adopt_or_rebuild_indexes(self, index_interval_bytes: int) -> None:
        """Use the saved indexes of a sealed segment, or rebuild them if they are damaged."""
        try:
            self.adopt_indexes(index_interval_bytes)
        except DecodeError as error:
            _log.warning("rebuilding indexes: %s", error)
            self.rebuild_indexes(index_interval_bytes)

    def adopt_indexes(self, index_interval_bytes: int) -> None:
        """Use the saved indexes of a sealed segment. Raises DecodeError if they are damaged."""
        self._indexes.check_files()
        last = self.offset_index.last()
        if self._start_at(self.batches(HEADER_SIZE), last) is None:
            raise DecodeError(f"the offset index of {self.path}.log points elsewhere")
        if last is None:
            for position, item in self.walk_from(self.base_offset, is_quick=True):
                if position > index_interval_bytes and not isinstance(item, Damage):
                    raise DecodeError(f"{self.path}{names.INDEX_SUFFIX} is empty")
        self._check_last_entries(last, self.time_index.last())
        self._adopt_max_timestamp(self.time_index.last())

    def _adopt_max_timestamp(self, last_entry: tuple[int, int] | None) -> None:
        # If the index was saved on sealing or closing, its last entry has the largest timestamp.
        self.max_timestamp, self.max_timestamp_offset = last_entry or (-1, self.base_offset)
        # The index has no checksum. With a timestamp that is too low, retention would delete the
        # segment early, and the followers would adopt the new log start.
        if not (self._is_newest_right(is_quick=True) or self._is_newest_right(is_quick=False)):
            raise DecodeError(f"the time index of {self.path}.log lacks its newest timestamp")

    def _is_newest_right(self, *, is_quick: bool) -> bool:
        timestamp, at = self._newest
        for offset in {at, self.next_offset - 1}:
            for _, item in self.walk_from(offset, is_quick=is_quick):
                if not isinstance(item, Damage):
                    is_named = timestamp >= 0 and offset == at < item.next_offset
                    if item.max_timestamp > timestamp or (
                        is_named and (item.max_timestamp, item.last_offset) != (timestamp, at)
                    ):
                        return False
                if item.next_offset > offset:
                    break
        return True

    def _check_last_entries(
        self, last: tuple[int, int] | None, last_time: tuple[int, int] | None
    ) -> None:
        if last is not None:
            offset, position = last
            if not (0 <= position < self.size and self.base_offset <= offset < self.next_offset):
                raise DecodeError(f"the offset index of {self.path}.log points beyond it")
        if last_time is not None:
            _, offset = last_time
            if not self.base_offset <= offset < self.next_offset:
                raise DecodeError(f"the time index of {self.path}.log points beyond it")

    def max_timestamp_below(self, end_offset: int) -> tuple[int, int]:
        """Return (largest timestamp, last offset of its batch) of the batches below `end_offset`.

        The timestamp is -1 if no batch has one.
        """
        timestamp, offset = -1, self.base_offset
        for _, header in self.walk_from(self.time_floor(None, end_offset)[0]):
            if header.base_offset >= end_offset:
                break
            if not isinstance(header, Damage) and header.max_timestamp > timestamp:
                timestamp, offset = header.max_timestamp, header.last_offset
        # The batch of an entry may be damaged by now.
        entry = self.time_index.floor_offset(end_offset - 1)
        return entry if entry and entry[0] > timestamp else (timestamp, offset)

    def load_first_timestamp(self) -> int | None:
        """Return the max timestamp of the first batch, -1 if it is damaged, None without one."""
        if self.first_timestamp is None and self.size:
            first = None
            with contextlib.suppress(Suspicion):
                _, first = next(self.batches(NEAR_WINDOW).walk())
            self.first_timestamp = first.max_timestamp if isinstance(first, BatchHeader) else -1
        return self.first_timestamp

    # Saving

    def flush(self, *, closing: bool = False) -> bool:
        """Sync the batches. Returns whether files were created.

        This runs in a worker thread, and only once at a time for each segment. It also saves and
        syncs the sparse indexes of a sealed segment, or of any segment if `closing` is set. It
        leaves out the indexes of a segment that still grows: a crash makes recovery rebuild them
        anyway, and in durable mode they would turn one sync into three.
        """
        try:
            # Opening it may fail if no file descriptor is left.
            file = self._file or self._vfs.open(self.file_path(names.LOG_SUFFIX), OpenMode.WRITE)
            self.dirty = False  # before the sync: an append meanwhile sets it again
            if self._is_behind:
                self.dirty = True
            file.fsync()
            if self.removed or not self.is_created:
                return False
            return self._save_all(closing=closing)
        except FileNotFoundError:
            # A truncation may remove the files while they are being saved.
            if not (self.removed or self.damage):
                raise
        return False

    def index_newest(self) -> None:
        """Add the largest timestamp so far to the time index, for `resume_indexes`."""
        self._indexes.finish(self._newest)
        self.limits = None

    def save_indexes(self) -> bool:
        """Save the indexes of a segment that may still grow. Otherwise the same as `flush`."""
        try:
            return not self.removed and self.is_created and self._save_all(is_growing=True)
        except FileNotFoundError:
            if not self.removed:
                raise
        return False

    def _save_all(self, *, closing: bool = False, is_growing: bool = False) -> bool:
        try:
            made = self.transactions.save()
            if self.sealed or closing or is_growing:
                is_done = self.sealed
                self._indexes.save(self._newest if closing else None, is_done=is_done)
                made = True
            return made
        except OSError as error:
            if error.errno not in DISK_FULL | NO_DESCRIPTOR:
                raise
            self.dirty = True  # the next flush tries again
            raise IndexesNotSaved(error.errno, error.strerror, self.path) from error

    def sync_and_close(self) -> None:
        """Close the files of a sealed segment before its flush. Blocks."""
        if self.sealed and not self._is_behind:
            if self.dirty and (file := self._file) is not None:
                file.fsync()
            self._file, self._synced_size = None, self.size
            self._indexes.drop_files()

    def release(self) -> None:
        """Close the files of a sealed segment if nobody has read it since the last call."""
        if self.used:
            self.used = False
        else:
            self.drop_files()

    def drop_files(self) -> None:
        """Close the files until they are needed again, if the segment is sealed and fully synced.

        An unsynced file must stay open. The kernel reports a failed write only to those who had the
        file open. A sync after reopening the file may succeed although its content is lost.
        """
        is_unsynced = self.dirty and self._synced_size != self.size
        if is_unsynced or not self.sealed or (self._is_behind and not self.removed):
            return
        self.used = False
        self._file = None
        self.transactions.release()
        self._indexes.drop_files()

    def file_paths(self) -> list[str]:
        """Return the paths of the segment's existing files."""
        paths = [self.file_path(suffix) for suffix in names.SEGMENT_SUFFIXES]
        return [path for path in paths if self._vfs.exists(path)]
