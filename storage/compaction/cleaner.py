"""One compaction pass over a log: reads the sealed segments, and writes cleaned ones beside them.

The pass reads the log twice. The *first reading* collects the keys of the *dirty part*, which no
pass has compacted yet (key_scan.py, latest_offsets.py). The *second reading* filters all segments
up to the last collected key (runs.py, filter.py), and merges small segments. Both readings receive
only verified batches (chunks.py). So damaged data never causes the removal of a record, and is
never rewritten with a valid checksum.

A *mark* identifies a record by one integer: twice its offset, plus one for a tombstone. A *run* is
a sequence of adjacent whole batches.

Each cleaned segment is synced and reported. The broker then swaps it for its source segments
(swap.py), and may do so while the pass continues. A pass that is killed leaves `*.cleaned` files,
which the next pass or the next start removes.

This runs in a separate process (worker.py), and in tests on a file system in memory.
"""

from __future__ import annotations

import os
from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain, dropwhile
from struct import Struct
from typing import NamedTuple

from ottla.core.errors import DecodeError
from ottla.record.batch import LENGTH_OVERHEAD, BatchHeader, iter_headers, read_header
from ottla.record.compression import Buffer, RewriteError
from ottla.record.control import ControlRecordType
from storage import names
from storage.compaction.chunks import Chunk, ChunkReader, DigestMismatch
from storage.compaction.erasure import DeletedBatches
from storage.compaction.filter import BatchFilter, TransactionFilter, control_type_of
from storage.compaction.job import (
    CleanedSegment,
    CompactionJob,
    Damaged,
    Finished,
    Outcome,
    SourceSegment,
)
from storage.compaction.key_scan import KeyScanner
from storage.compaction.latest_offsets import (
    DiskSortedKeys,
    InMemoryOffsetMap,
    LatestOffsets,
    OffsetWithTombstoneBit,
    encode_offset_and_tombstone,
)
from storage.compaction.runs import ChunkFilter
from storage.compaction.unreadable import UnreadableBatches
from storage.errors import DISK_FULL_ERRNOS
from storage.producers.markers import read_marker
from storage.segments import swap
from storage.segments.indexes import OFFSET_ENTRY_SIZE, RELATIVE_OFFSET_MAX
from storage.segments.runs import BatchRun
from storage.segments.saved_offsets import OffsetsFileWriter
from storage.segments.segment import BatchExpectations, Segment
from storage.segments.transaction_index import AbortedTransaction
from storage.vfs import OpenMode, Vfs, VfsFile

_WRITE_BUFFER_BYTES = 1 << 20
# base offset, length, last offset delta, largest timestamp
_BATCH_HEADER_STRUCT = Struct(">qi11xi8xq")


def clean(vfs: Vfs, job: CompactionJob) -> Iterator[Outcome]:
    """Yield each cleaned segment when it is done, and then Finished.

    If the log is damaged, the last outcome is Damaged instead. Raises OSError if the disk fails,
    if a source segment was deleted meanwhile, or if a rebuilt batch is wrong.
    """
    reader = ChunkReader(vfs, job)
    aborted = {transaction.last_offset: transaction for transaction in job.aborted}
    try:
        if job.erase_below_offset is not None:
            yield from _erase(vfs, job, reader, job.erase_below_offset, aborted)
            return
        known_keys = _find_latest_offsets(vfs, job, reader)
        # Not even the keys of one batch fit, so the pass ends without progress.
        if known_keys.end_offset <= job.dirty_offset < job.end_offset:
            yield Finished(job.dirty_offset, 0, 0, 0, 0)
            return
        second_reading = _FilterPhase(job, reader, known_keys)
        bytes_before = bytes_after = 0
        for group in group_source_segments(job, known_keys.end_offset):
            cleaned = _clean_segment_group(vfs, job, group, second_reading, aborted)
            bytes_before += sum(source.size for source in group)
            bytes_after += cleaned.content.size
            yield cleaned
        batches = second_reading.batches
        records = batches.records_before, batches.records_after
        yield Finished(
            known_keys.end_offset,
            bytes_before,
            bytes_after,
            *records,
            batches.pending,
            batches.unreadable_offset,
        )
    except RewriteError as error:
        raise OSError(str(error)) from error
    except DecodeError as error:
        source, is_foreign = reader.source, isinstance(error, DigestMismatch)
        yield Damaged(str(error), source.base_offset, source.next_offset, is_foreign)


def _erase(
    vfs: Vfs,
    job: CompactionJob,
    reader: ChunkReader,
    start_offset: int,
    aborted: Mapping[int, AbortedTransaction],
) -> Iterator[Outcome]:
    """Write the job's source without the records below `start_offset`, if it has any."""
    (source,) = job.sources
    chunks = (chunk.data for chunk in reader.read(job.sources))
    deleted = DeletedBatches(start_offset)
    first_kept = next(filter(None, map(deleted.add, chunks)), b"")
    size = source.size
    if deleted.record_count:
        runs = chain(deleted.replacements(), [first_kept], chunks)
        cleaned = _write_segment(vfs, job, job.sources, runs, aborted)
        size = cleaned.content.size
        yield cleaned
    yield Finished(source.next_offset, source.size, size, deleted.record_count, 0)


def group_source_segments(job: CompactionJob, end_offset: int) -> list[list[SourceSegment]]:
    """Group the sources that begin below `end_offset`, so that each group fits into one segment."""
    grouped: list[list[SourceSegment]] = []
    boundaries = set(job.merge_boundaries)
    size = index_size = 0
    for source in job.sources:
        if source.base_offset >= end_offset:
            break
        index_entries = source.size // max(1, job.index_interval_bytes) + 1
        size += source.size
        index_size += index_entries * OFFSET_ENTRY_SIZE
        if (
            not grouped
            or source.base_offset in boundaries
            or size > job.segment_bytes
            or index_size > job.segment_index_bytes
            or source.next_offset - grouped[-1][0].base_offset > RELATIVE_OFFSET_MAX
        ):
            grouped.append([])
            size, index_size = source.size, index_entries * OFFSET_ENTRY_SIZE
        grouped[-1].append(source)
    return grouped


class _CollectedKeys(NamedTuple):
    """The result of the first reading: all keys of the offsets [`first_offset`, `end_offset`)."""

    keys: LatestOffsets
    first_offset: int
    end_offset: int
    unreadable: UnreadableBatches


def _find_latest_offsets(vfs: Vfs, job: CompactionJob, reader: ChunkReader) -> _CollectedKeys:
    """Collect the keys of the dirty part.

    If neither the memory nor the disk has room for all keys, the pass covers only the first ones.
    """
    collected = _collect_keys(job, reader, InMemoryOffsetMap(job.keys_max), job.dirty_offset)
    keys_end = collected.end_offset
    if keys_end >= min(job.end_offset, job.sources[-1].next_offset) or not job.sort_bytes_max:
        return collected
    del collected  # free the first dictionary: the memory limit allows only one
    return _sort_keys_on_disk(vfs, job, reader, keys_end) or _collect_keys(
        job, reader, InMemoryOffsetMap(job.keys_max), job.dirty_offset
    )


def _sort_keys_on_disk(
    vfs: Vfs, job: CompactionJob, reader: ChunkReader, keys_end: int
) -> _CollectedKeys | None:
    """Sort the keys on the disk.

    `keys_end` is the offset at which the dictionary in memory became full. Returns None if the disk
    has too little space to reach beyond that offset.
    """
    try:
        keys = DiskSortedKeys(_open_unlinked_file(vfs, job), job.keys_max, job.sort_bytes_max)
        collected = _collect_keys(job, reader, keys, job.sources[0].base_offset)
        if collected.end_offset > keys_end:
            keys.finish()
            return collected
    except OSError as error:
        if error.errno not in DISK_FULL_ERRNOS:
            raise
    return None


def _collect_keys(
    job: CompactionJob, reader: ChunkReader, keys: LatestOffsets, first_offset: int
) -> _CollectedKeys:
    """Add the keys of the records from `first_offset` on to `keys`. If `keys` becomes full, it may
    also contain some keys of the next batch.
    """
    transactions = TransactionFilter(job.aborted, first_offset)
    scan = KeyScanner(transactions, _marker_type_of, first_offset, job.end_offset)
    sources = (
        source
        for source in job.sources
        if source.next_offset > first_offset and source.base_offset < job.end_offset
    )
    for chunk in reader.read(sources):
        if chunk.next_offset <= first_offset:
            continue
        for chunk_keys, marks in scan.iter_keys_and_offsets(chunk.data):
            if (count := keys.put(chunk_keys, marks)) < len(chunk_keys):
                end_offset = max(
                    first_offset, _header_of_batch_containing(chunk, marks[count]).base_offset
                )
                return _CollectedKeys(keys, first_offset, end_offset, scan.unreadable)
        if scan.next_offset < chunk.next_offset:
            end_offset = max(scan.next_offset, job.end_offset)
            return _CollectedKeys(keys, first_offset, end_offset, scan.unreadable)
    return _CollectedKeys(keys, first_offset, scan.next_offset, scan.unreadable)


def _header_of_batch_containing(chunk: Chunk, mark: OffsetWithTombstoneBit) -> BatchHeader:
    return next(
        header
        for _, header in iter_headers(chunk.data)
        if encode_offset_and_tombstone(header.next_offset) > mark
    )


def _marker_type_of(batch: bytes, header: BatchHeader) -> ControlRecordType | None:
    """Return the type of a marker.

    Raises DecodeError if the marker is unreadable, since the outcome of its transaction is then
    unknown.
    """
    marker = read_marker(batch, 0, header)
    return marker.control_type if marker else None


class _FilterPhase:
    """The second reading of a pass: filters each group of source segments, in offset order.

    For the offsets that the first reading covered, the latest record of each key is already known.
    The records below those offsets are scanned here, and their keys are looked up to see whether a
    later record replaces them.
    """

    def __init__(self, job: CompactionJob, reader: ChunkReader, known: _CollectedKeys) -> None:
        base_offset = job.sources[0].base_offset
        self.batches = BatchFilter(
            known.end_offset,
            TransactionFilter(job.aborted, base_offset),
            job.producers,
            timestamp_ms=job.timestamp_ms,
            delete_retention_ms=job.delete_retention_ms,
            limits=job.limits,
            unreadable=known.unreadable,
        )
        self._reader = reader
        self._known = known
        self._runs = ChunkFilter(self.batches, known.end_offset, job.producers)
        transactions = TransactionFilter(job.aborted, base_offset)
        self._scan = KeyScanner(transactions, control_type_of, base_offset, known.end_offset)
        self._scan.unreadable = known.unreadable
        self._has_known_marks = False
        self._only_epoch = job.epochs[0][0] if len(job.epochs) == 1 else None

    def retained_batch_runs(self, group: Sequence[SourceSegment]) -> Iterator[Buffer]:
        """Yield the retained parts of the source segments, as runs of whole batches."""
        self._runs.begin_segment(group[-1].next_offset, self._only_epoch)
        for chunk in self._reader.read(group):
            self._find_latest_record_marks(chunk)
            may_be_unreadable = self._known.unreadable.may_overlap(
                chunk.base_offset, chunk.next_offset
            )
            yield from self._runs.apply(chunk, may_be_unreadable=may_be_unreadable)

    def _find_latest_record_marks(self, chunk: Chunk) -> None:
        """Give the run filter the marks of the chunk's records that are the latest of their key."""
        keys = self._known.keys
        if chunk.base_offset < self._known.first_offset:
            assert isinstance(
                keys, InMemoryOffsetMap
            )  # DiskSortedKeys always covers the log from its start
            latest = array("Q")
            for chunk_keys, marks in self._scan.iter_keys_and_offsets(chunk.data):
                latest.extend(keys.offsets_not_superseded(chunk_keys, marks))
            self._runs.use_latest_offsets(iter(latest))
        elif not self._has_known_marks:
            first_mark = encode_offset_and_tombstone(chunk.base_offset)
            self._runs.use_latest_offsets(
                dropwhile(first_mark.__gt__, keys.latest_encoded_offsets())
            )
            self._has_known_marks = True


def _clean_segment_group(
    vfs: Vfs,
    job: CompactionJob,
    group: Sequence[SourceSegment],
    reading: _FilterPhase,
    aborted: Mapping[int, AbortedTransaction],
) -> CleanedSegment:
    """Write the remaining records of some sources as one segment."""
    cleaned = _write_segment(vfs, job, group, reading.retained_batch_runs(group), aborted)
    removed_offset = reading.batches.removed_offset
    if removed_offset > cleaned.base_offset:
        return replace(cleaned, removed_offset=removed_offset)
    return cleaned


def _write_segment(
    vfs: Vfs,
    job: CompactionJob,
    group: Sequence[SourceSegment],
    runs: Iterable[Buffer],
    aborted: Mapping[int, AbortedTransaction],
) -> CleanedSegment:
    """Write `runs` as the segment that replaces `group`, synced with its indexes.

    The keys of `aborted` are the offsets of the markers.
    """
    base_offset, next_offset = group[0].base_offset, group[-1].next_offset
    swap.discard(vfs, _path(job, base_offset))
    writer = _SegmentWriter(vfs, job, base_offset, aborted)
    for run in runs:
        writer.write(run)
    segment = writer.finish()
    segment.seal()
    segment.flush()
    _ensure_synced(vfs, segment.file_path(names.TRANSACTION_INDEX_SUFFIX))
    _, _, content, transactions = segment.entry
    assert content is not None
    assert transactions is not None
    return CleanedSegment(base_offset, next_offset, content, transactions)


class _SegmentWriter:
    """Writes a cleaned segment. It buffers the batches and writes them in large pieces."""

    __slots__ = ("_aborted", "_interval", "_offsets", "_pending", "_pending_bytes", "_segment")

    def __init__(
        self,
        vfs: Vfs,
        job: CompactionJob,
        base_offset: int,
        aborted: Mapping[int, AbortedTransaction],
    ) -> None:
        self._aborted = aborted
        self._interval = job.index_interval_bytes
        self._segment = Segment.create(
            vfs, job.folder, base_offset, job.timestamp_ms, ending=names.CLEANED_SUFFIX
        )
        self._segment.expected = BatchExpectations(has_blocks=job.has_blocks)
        path = self._segment.file_path(names.OFFSETS_SUFFIX)
        self._offsets = OffsetsFileWriter(vfs, path, base_offset)
        self._pending: list[Buffer] = []
        self._pending_bytes = 0

    def write(self, run: Buffer) -> None:
        self._pending.append(run)
        self._pending_bytes += len(run)
        if self._pending_bytes >= _WRITE_BUFFER_BYTES:
            self._write_pending()

    def finish(self) -> Segment:
        """Write the buffered batches, and return the segment, which is not yet sealed or synced."""
        self._write_pending()
        self._offsets.finish()
        return self._segment

    def _write_pending(self) -> None:
        segment, data = self._segment, b"".join(self._pending)
        segment.append(data)
        if data:
            run = _run_with_all_batches_marked(data)
            segment.note_batch_run(run, self._interval)
            self._offsets.add_batches(data)
            if self._aborted:
                self._index_aborted_transactions(run)
        self._pending.clear()
        self._pending_bytes = 0

    def _index_aborted_transactions(self, run: BatchRun) -> None:
        """Index the aborted transactions whose markers are in `run`.

        If a transaction without its marker were indexed, readers would skip all later records of
        that producer.
        """
        for position, _, last_offset, _, _ in run.marks:
            if last_offset in self._aborted and read_header(run.batches, position).is_control:
                self._segment.transactions.append(self._aborted[last_offset])


def _run_with_all_batches_marked(data: bytes) -> BatchRun:
    """Describe whole, verified batches so that each may get an index entry or end a block.

    The indexes and checksums are then the same as if the segment had noted each batch alone.
    """
    unpack = _BATCH_HEADER_STRUCT.unpack_from
    candidates = []
    max_timestamp = max_timestamp_offset = -1
    start, size = 0, len(data)
    while start < size:
        base_offset, length, delta, timestamp = unpack(data, start)
        end, last_offset = start + length + LENGTH_OVERHEAD, base_offset + delta
        if timestamp > max_timestamp:
            max_timestamp, max_timestamp_offset = timestamp, last_offset
        candidates.append((start, end, last_offset, max_timestamp, max_timestamp_offset))
        start = end
    return BatchRun(memoryview(data), len(candidates), candidates, [])


def _path(job: CompactionJob, base_offset: int) -> str:
    return os.path.join(job.folder, names.segment_name(base_offset))


def _open_unlinked_file(vfs: Vfs, job: CompactionJob) -> VfsFile:
    """Return an empty file on the log's disk, whose space is freed when the process ends."""
    path = os.path.join(job.folder, "keys" + names.TEMPORARY_SUFFIX)
    file = vfs.open(path, OpenMode.CREATE)
    vfs.unlink(path)
    return file


def _ensure_synced(vfs: Vfs, path: str) -> None:
    """Create and sync an empty file at `path`, unless the file exists."""
    if not vfs.exists(path):
        vfs.open(path, OpenMode.CREATE).fsync()
