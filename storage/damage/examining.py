"""Reads a part of a log in a thread, records its damaged ranges, and checks the indexes against it.

This runs after a read has failed, and during a *scrub*, the periodic read of all logs. The terms:

- A *piece* is the part of one segment that is read in one step.
- A *block* is about 32 KiB of a segment's batches, with one checksum.
- A *walk* reads and checks a segment's batches one by one. A piece whose block checksums match
  needs no walk (block_check.py).
- A segment's *content* is its expected size and checksums (`SegmentFingerprint`), as the manifest
  records them.
- A file is *foreign* if its batches are valid, but are not the batches that this log wrote: it is
  another log's file, or an older copy. Such a file is *set aside*: it is renamed, and all its
  offsets become damaged.

The checksums of consecutive pieces are accumulated. At the end of the segment, they are compared
with the recorded content. A segment that lacks block checksums receives them at that point.

The sparse indexes need no checksum, because each entry can be compared with its batch.

`segment.changes` is a counter. It is read before work in a thread, and `is_unchanged` then shows
whether the result still applies to the segment.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader
from storage import names
from storage.damage import replaying
from storage.damage.block_check import (
    find_bit_flipped_base_offset,
    find_differing_range,
    first_differing_block,
    indexes_match_blocks,
    read_matching_blocks,
)
from storage.damage.log_damage import DamagedLog, DamageJobs, close_surplus_files
from storage.lookups import run_lookup
from storage.process.threads import ThreadRunner
from storage.producers.markers import is_abort
from storage.producers.replayer import marker_at
from storage.segments.blocks import BlockBoundary, BlockChecksums
from storage.segments.checked_batches import CHUNK_BYTES, BatchWalker, Damage, MissingFile
from storage.segments.checksums import RunningChecksums, has_lost_block_boundaries
from storage.segments.entries import SegmentFingerprint
from storage.segments.indexes import OffsetIndex, TimeIndex
from storage.segments.indexing import check_index_files, copy_with_rebuilt_indexes, install_indexes
from storage.segments.locating import find_walk_start
from storage.segments.saved_offsets import OffsetsFileReader
from storage.segments.segment import ScrubProgress, Segment
from storage.vfs import VfsFile

logger = logging.getLogger(__name__)

FileReopener: TypeAlias = Callable[[VfsFile], VfsFile]

_BYTES_PER_CHECK_STEP: Final = 8 << 20


@dataclass(slots=True)
class _RangeCheckResult:
    """The result of checking one piece of a segment."""

    next_offset: int
    size: int = 0
    damage: list[Damage] = field(default_factory=list)
    end_position: int = 0
    """The position in the file at which a walk has ended."""
    is_foreign: bool = False
    """Whether the file's batches differ from the batches that were written."""
    has_wrong_index: bool = False
    aborted: set[int] = field(default_factory=set)
    """The offsets of the abort markers whose records are in the piece too."""
    moved: dict[int, int] = field(default_factory=dict)
    """The correct base offsets, by file position, of batches whose stored base offset is corrupt.

    Such a batch looks valid if the wrong offset lies within a gap that compaction left.
    """
    confirmed_offset_fix_positions: set[int] = field(default_factory=set)
    """The positions in `moved` whose offsets the checksum of their block confirms."""


class _ExpectedContent(NamedTuple):
    """The checksums and offsets that were recorded when a segment was written, if known."""

    content: SegmentFingerprint | None
    blocks: BlockChecksums | None
    saved_offsets: Callable[[], OffsetsFileReader]
    """Creates a reader of the base offsets that compaction saved.

    Each walk needs its own reader.
    """
    may_change_file: bool
    """Whether a block mismatch may lead to rewriting base offsets or to setting the file aside.

    If False, a mismatch only becomes a damaged range.
    """

    @classmethod
    def of(
        cls, log: DamagedLog, segment: Segment, batches: BatchWalker, blocks: BlockChecksums | None
    ) -> _ExpectedContent:
        """Describe the segment. This ends its last block, so that all batches have a checksum."""
        segment.checksums.end_block()
        content = None if segment.damage else segment.content
        saved = partial(
            OffsetsFileReader, log.vfs, segment.file_path(names.OFFSETS_SUFFIX), batches
        )
        return cls(content, blocks, saved, not (segment.damage or log.damage.is_opening))


async def examine(log: DamagedLog, offset: int, end_offset: int) -> None:
    """Mark the damage in [`offset`, `end_offset`)."""
    while (offset := max(offset, log.segment_at(offset).base_offset)) < min(
        end_offset, log.log_end_offset
    ):
        segment = log.segment_at(offset)
        blocks = await _load_blocks(log, segment)
        if segment is not log.segment_at(offset):
            continue
        changes, batches = segment.changes, segment.batches()
        written = _ExpectedContent.of(log, segment, batches, blocks)
        read = partial(_read_and_compare, segment, batches, written, offset, end_offset)
        piece = await log.damage.in_thread(read)
        if not _record_damage(log, segment, changes, piece):
            continue
        if piece.moved and not segment.damage:
            await _repair_base_offsets(log, segment, piece)
        offset = piece.next_offset


async def _load_blocks(log: DamagedLog, segment: Segment) -> BlockChecksums | None:
    """Load the segment's block checksums.

    While the log is opening, this returns None if they are lost, because checking them would then
    read the whole segment.
    """
    if log.damage.is_busy:  # otherwise the work runs without an event loop
        return await run_lookup(lambda: segment.checksums.blocks)
    blocks = segment.checksums.blocks
    return (
        None if blocks and log.damage.is_opening and has_lost_block_boundaries(blocks) else blocks
    )


def _read_and_compare(
    segment: Segment, batches: BatchWalker, written: _ExpectedContent, offset: int, end_offset: int
) -> _RangeCheckResult:
    """Walk one piece, and compare its batches with those that were written. Blocks."""
    piece = _check_batches_in_range(segment, batches, offset, end_offset, _BYTES_PER_CHECK_STEP)
    _compare_with_written_batches(segment, batches, written, offset, piece)
    return piece


def _compare_with_written_batches(
    segment: Segment,
    batches: BatchWalker,
    written: _ExpectedContent,
    offset: int,
    piece: _RangeCheckResult,
) -> None:
    """Check that the intact batches of a walk from `offset` on are the batches that were written.

    Another log's segment has valid CRCs, and looks like a wrong index or a missing end. Repairing
    the index or the end would then accept the foreign batches. This check therefore runs after
    every walk, before any damage is marked.
    """
    content, blocks = written.content, written.blocks
    if content is not None and content.size:
        is_at_end = piece.next_offset == batches.end_offset
        piece.is_foreign = is_at_end and 0 < piece.end_position < content.size and not piece.damage
        if not piece.is_foreign and _first_batch_differs(batches, content):
            first_end = blocks.ceiling(1) if blocks is not None else None
            piece.is_foreign = not (
                blocks
                and first_end
                and _mark_blocks_damaged(batches, blocks, blocks.floor(0), first_end, piece)
            )
    if piece.is_foreign or blocks is None:
        return
    if piece.damage:  # an older copy may differ only near its end
        offset = min(offset, blocks.floor_by_offset(piece.damage[0].base_offset).offset - 1)
    while not piece.is_foreign and (
        difference := first_differing_block(
            batches, blocks, offset, piece.next_offset, [*batches.known, *piece.damage]
        )
    ):
        start, end = difference
        if not _find_faulty_batches(segment, batches, written, start, end, piece):
            is_marked = _mark_blocks_damaged(batches, blocks, start, end, piece)
            if not (is_marked or written.may_change_file):
                return
            piece.is_foreign = not is_marked
        offset = end.offset


def _find_faulty_batches(
    segment: Segment,
    batches: BatchWalker,
    written: _ExpectedContent,
    start: BlockBoundary,
    end: BlockBoundary,
    piece: _RangeCheckResult,
) -> bool:
    """Find the batches of a mismatching block that are damaged or have a corrupt base offset.

    Adds them to `piece`. Returns False if the block has no such batch.
    """
    entries = _IndexEntryCollector(segment, batches, written.saved_offsets(), None)
    headers: list[tuple[int, BatchHeader]] = []

    def visit(position: int, item: BatchHeader | Damage) -> None:
        entries.visit(position, item)
        if isinstance(item, BatchHeader) and start.position <= position < end.position:
            headers.append((position, item))

    block = _check_batches_in_range(segment, batches, start.offset, end.offset, batches.size, visit)
    new_damage = [
        damage for damage in block.damage if damage not in (*batches.known, *piece.damage)
    ]
    piece.damage += new_damage
    # Only a log that was compacted on this broker has a file with saved base offsets. A replica
    # that copied a compacted log must search for the flipped bit by the block checksums.
    proven_offsets = (
        {} if new_damage else find_bit_flipped_base_offset(batches, start, end, headers)
    )
    if written.may_change_file:
        piece.moved |= entries.moved | proven_offsets
        piece.confirmed_offset_fix_positions.update(proven_offsets)
    return bool(new_damage or entries.moved or proven_offsets)


def _mark_blocks_damaged(
    batches: BatchWalker,
    blocks: BlockChecksums,
    start: BlockBoundary,
    end: BlockBoundary,
    piece: _RangeCheckResult,
) -> bool:
    """Mark a block that differs as damaged. Returns False if the whole file may be foreign."""
    if (differing := find_differing_range(batches, blocks, start, end)) is None:
        return False
    start, end = differing
    size, path = end.position - start.position, names.path_without_cleaned_suffix(batches.file.path)
    reason = f"the {size} bytes at byte {start.position} of {path} differ from their checksum"
    piece.damage.append(Damage(start.offset, end.offset, start.position, size, reason))
    return True


def _first_batch_differs(batches: BatchWalker, content: SegmentFingerprint) -> bool:
    """Whether the file's first batch is intact, but differs from the batch that was written."""
    fields = batches.unchecked_header_at(0)
    if fields is None or fields.crc == content.first_crc:
        return False
    return any(isinstance(item, BatchHeader) for _, item in islice(batches.walk(resolves=True), 1))


async def examine_after_failed_lookup(
    log: DamagedLog, segment: Segment, changes: int, offset: int
) -> None:
    """Examine the batches near `offset` after a failed look-up.

    If they are intact, the indexes have misled the look-up, and are rebuilt.
    """
    if segment.is_unchanged(changes):
        await examine(log, offset, offset + 1)
    if segment.is_unchanged(changes):
        log.damage.note_damaged_index(f"an index of {segment.path}.log")
        await rebuild_indexes(log, segment)


async def rebuild_indexes(log: DamagedLog, segment: Segment) -> None:
    """Seal the segment, and rebuild its offset index and time index."""
    while not segment.removed:
        log.seal(segment)
        changes, interval = segment.changes, log.config.index_interval_bytes
        build = partial(copy_with_rebuilt_indexes, segment, segment.batches(CHUNK_BYTES), interval)
        built = await log.damage.in_thread(build)
        if segment.is_unchanged(changes):
            install_indexes(segment, built)
            if (scrubbed := segment.scrubbed) is not None and scrubbed.changes == changes:
                scrubbed.changes = segment.changes  # its batches are still to be compared
            log.on_change(log)
            log.damage.refresh()
            return


async def check_segment_range(
    log: DamagedLog,
    offset: int,
    bytes_max: int,
    reopen: FileReopener | None = None,
    in_thread: ThreadRunner = asyncio.to_thread,
) -> tuple[int, int]:
    """Check about `bytes_max` of one segment from `offset` on, and their index entries.

    Returns the offset at which to continue, and the number of bytes read. `reopen` returns the file
    to read instead of a given file. Raises KAFKA_STORAGE_ERROR if the log is offline.
    """
    log.health.check_readable()
    segment = log.segment_at(offset)
    offset, changes = max(offset, segment.base_offset), segment.changes
    if offset >= segment.next_offset:
        return offset, 0
    reopen = reopen or (lambda file: file)
    try:
        blocks = await run_lookup(lambda: segment.checksums.blocks)
        batches, recorded = segment.batches(min(bytes_max // 4, CHUNK_BYTES)), segment.content
        written = _ExpectedContent.of(log, segment, batches, blocks)
        # If the transaction index has no checksum, only a walk can check it against the abort
        # markers.
        must_walk = bool(segment.damage) or not _has_aborted_index_checksum(segment)
        if segment.next_offset > log.written_end_offset or log.writes.has_slow_steps:
            await log.damage.in_thread(log.write_queued)
        scrubbed = _resume_scrub_sums(segment, offset)
        check = partial(
            _check_blocks_or_walk, segment, batches, written, scrubbed, offset, bytes_max, reopen
        )
        piece = await in_thread(partial(check, must_walk=must_walk))
        if not _record_damage(log, segment, changes, piece):
            return offset, piece.size
        if piece.damage and segment.sealed:
            segment.has_unchecked_entries = True
        if piece.moved and not segment.damage:  # a damaged range may end at the wrong offset
            await _repair_base_offsets(log, segment, piece)
        elif piece.has_wrong_index:
            log.damage.note_damaged_index(f"an index of {segment.path}.log")
            log.damage.rebuild_indexes(segment)
        # `scrubbed` holds the running checksums of the pieces that were read so far.
        is_whole = scrubbed is not None and scrubbed.blocks.size == batches.size
        segment.scrubbed = None if is_whole else scrubbed
        if scrubbed and is_whole and not segment.damage and segment.is_unchanged(changes):
            _compare_segment_checksums(log, segment, recorded, blocks, scrubbed)
        if blocks is not None and offset == segment.base_offset:
            await _resave_checksums_if_different(log, segment, blocks, reopen)
        if not segment.removed and (piece.aborted or offset == segment.base_offset):
            await _check_transaction_index(log, segment, piece, reopen)
    except OSError as error:
        if not segment.removed:
            log.reader.fail_reading(error)
        return offset, 0
    await log.damage.settled()
    return piece.next_offset, piece.size


def _resume_scrub_sums(segment: Segment, offset: int) -> ScrubProgress | None:
    """Return the running checksums to which the piece at `offset` is added.

    Returns None if the earlier pieces of the segment were not read.
    """
    if offset == segment.base_offset:
        headers, blocks = (
            RunningChecksums.empty(offset, has_blocks=has_blocks) for has_blocks in (False, True)
        )
        return ScrubProgress(headers, blocks, segment.changes)
    progress = segment.scrubbed
    if progress is None or progress.changes != segment.changes:
        return None
    # Return a copy, since the check before a replica move and a scrub may read one segment at the
    # same time.
    return replace(progress, headers=progress.headers.copy(), blocks=progress.blocks.copy())


def _has_aborted_index_checksum(segment: Segment) -> bool:
    """Whether a checksum covers the segment's index of aborted transactions."""
    index = segment.transactions
    return index.is_checked and index.checksum is not None


def _compare_segment_checksums(
    log: DamagedLog,
    segment: Segment,
    recorded: SegmentFingerprint | None,
    blocks: BlockChecksums | None,
    scrubbed: ScrubProgress,
) -> None:
    """Compare the checksums of a completely scrubbed segment with its recorded content.

    `recorded` and `blocks` describe the segment at one moment. Call this after all batches that
    existed at that moment are checked.
    """
    if recorded not in (None, scrubbed.headers.content, scrubbed.blocks.content):
        _quarantine_segment(log, segment)
        return
    if not segment.expected.has_blocks:
        _note_content(log, segment, scrubbed.headers)
    elif (blocks is None or has_lost_block_boundaries(blocks)) and segment.content == recorded:
        _adopt_checksums(log, segment, scrubbed.blocks)
    if segment.transactions.is_unknown and scrubbed.has_abort_marker:
        log.damage.rebuild_transactions(segment)
    elif segment.transactions.is_unknown and segment.size == scrubbed.blocks.size:
        segment.replace_aborted_transactions(segment.base_offset, segment.next_offset, [])
        log.on_change(log)


def _note_content(log: DamagedLog, segment: Segment, sums: RunningChecksums) -> None:
    """Use `sums` as the segment's checksums if none are recorded yet."""
    if segment.content is None:
        _adopt_checksums(log, segment, sums)


def _adopt_checksums(log: DamagedLog, segment: Segment, sums: RunningChecksums) -> None:
    """Use `sums` as the segment's checksums, unless the segment has grown meanwhile."""
    if segment.size == sums.size:
        sums.end_block()
        segment.checksums.replace(sums)
        segment.mark_dirty()
        log.on_change(log)


async def compute_missing_checksums(log: DamagedLog) -> None:
    """Compute the missing checksums of the segments of a small log.

    A scrub does this for large logs.
    """
    if log.size_bytes > replaying.SMALL_LOG_BYTES:
        return
    for segment in log.segments:
        if segment.content is None and not segment.damage:
            changes, interval = segment.changes, log.config.index_interval_bytes
            built = await log.damage.in_thread(
                partial(copy_with_rebuilt_indexes, segment, segment.batches(), interval)
            )
            if (sums := built.checksums.sums) is not None and segment.is_unchanged(changes):
                _note_content(log, segment, sums)


async def _repair_base_offsets(log: DamagedLog, segment: Segment, piece: _RangeCheckResult) -> None:
    """Overwrite the corrupt base offsets in the file with the correct values in `piece.moved`."""
    file, path = segment.file, segment.file_path(names.LOG_SUFFIX)

    def write() -> None:
        try:
            for position, offset in piece.moved.items():
                file.pwrite(offset.to_bytes(8), position)
                logger.warning("restored offset %d at byte %d of %s", offset, position, path)
        except OSError as error:  # the next scrub tries again
            logger.error("cannot restore an offset in %s: %s", path, error)

    log.directory.damage_count += 1
    if piece.moved.keys() != piece.confirmed_offset_fix_positions:
        # The checksums may have been computed from the wrong offsets.
        log.facts.forget_checksums(segment)
    segment.mark_dirty()
    log.queue_file_change(write)  # queued, so that a later truncation cannot run before this write
    try:
        await log.flush_in_thread(in_thread=log.damage.in_thread)
    finally:
        segment.changes += 1
        log.rewrites.note_repaired(())
        log.damage.rebuild_indexes(segment)  # an earlier rebuild may have used the wrong offsets


async def _resave_checksums_if_different(
    log: DamagedLog, segment: Segment, blocks: BlockChecksums, reopen: FileReopener
) -> None:
    """Save the segment's checksum file again if it differs from `blocks`.

    A crash or a full disk may explain a difference, so it does not count as damage.
    """
    if not await log.damage.in_thread(partial(segment.checksums.is_file_intact, blocks, reopen)):
        segment.checksums.mark_for_rewrite()
        if segment.sealed:  # the active segment's file is saved with its indexes
            segment.mark_dirty()
            log.on_change(log)


async def _check_transaction_index(
    log: DamagedLog, segment: Segment, piece: _RangeCheckResult, reopen: FileReopener
) -> None:
    """Check the segment's index of aborted transactions, and save or rebuild it if it is wrong."""
    index, changes = segment.transactions, segment.changes
    is_intact = await log.damage.in_thread(partial(index.is_file_intact, reopen))
    if not segment.is_unchanged(changes):
        return
    if not is_intact and index.mark_for_rewrite():
        log.damage.note_damaged_index(segment.file_path(names.TRANSACTION_INDEX_SUFFIX))
        segment.mark_dirty()
        await log.flush_in_thread(in_thread=log.damage.in_thread)
        return
    indexed = index.marker_offsets(min(piece.aborted, default=piece.next_offset), piece.next_offset)
    is_lacking = indexed is not None and not piece.aborted <= indexed
    if is_lacking and log.damage.replay_offset is None:
        index.note_damaged()
    # `_compare_segment_checksums` handles an index that `is_unknown`.
    if not (index.is_checked or index.is_unknown):
        log.damage.rebuild_transactions(segment)


def _record_damage(
    log: DamagedLog, segment: Segment, changes: int, piece: _RangeCheckResult
) -> bool:
    """Mark the damage in a piece.

    Returns False if the segment has changed and must be read again.
    """
    log.health.check_readable()
    close_surplus_files(log)
    if not segment.is_unchanged(changes):
        return False
    if piece.is_foreign:
        _quarantine_segment(log, segment)
        return False
    if segment.add_damage(piece.damage):
        log.damage.refresh()
    return True


def _quarantine_segment(log: DamagedLog, segment: Segment) -> None:
    log.rewrites.set_aside(segment, f"{segment.path}.log has other batches than were written")


def _check_batches_in_range(
    segment: Segment,
    batches: BatchWalker,
    offset: int,
    end_offset: int,
    bytes_max: int,
    visit: Callable[[int, BatchHeader | Damage], None] | None = None,
) -> _RangeCheckResult:
    """Walk the batches from `offset` up to `end_offset` or `bytes_max`, and collect the damage.

    `visit` receives each batch header or damaged range, with its position in the file.
    """
    piece = _RangeCheckResult(end_offset)
    for position, item in batches.walk(*find_walk_start(segment, batches, offset), resolves=True):
        if isinstance(item, Damage):
            piece.damage.append(item)
        if visit is not None:
            visit(position, item)
        if (next_offset := item.next_offset) > offset:
            piece.next_offset, piece.end_position = next_offset, position + item.size
            piece.size += item.size
            if next_offset >= end_offset or piece.size >= bytes_max:
                break
    return piece


def _check_blocks_or_walk(
    segment: Segment,
    batches: BatchWalker,
    written: _ExpectedContent,
    scrubbed: ScrubProgress | None,
    offset: int,
    size: int,
    reopen: FileReopener,
    *,
    must_walk: bool,
) -> _RangeCheckResult:
    """Check a piece by its blocks, or else by a walk. This adds to `scrubbed`."""
    if not isinstance(batches.file, MissingFile):
        batches.file = reopen(batches.file)
    blocks, sums = written.blocks, None if scrubbed is None else scrubbed.blocks
    if (
        blocks
        and not must_walk
        and (matching := read_matching_blocks(batches, blocks, offset, size, sums))
    ):
        piece = _RangeCheckResult(matching.end.offset, len(matching.data))
        agree = partial(indexes_match_blocks, segment, matching)
    else:
        entries = _IndexEntryCollector(segment, batches, written.saved_offsets(), scrubbed)
        piece = _check_batches_in_range(
            segment, batches, offset, batches.end_offset or 0, size, entries.visit
        )
        piece.aborted, piece.moved = entries.aborted, entries.moved
        # Without block checksums, `_compare_segment_checksums` checks the whole segment once at its
        # end.
        if blocks is not None and has_lost_block_boundaries(blocks):
            written = written._replace(blocks=None)
        _compare_with_written_batches(segment, batches, written, offset, piece)
        agree = partial(entries.match_segment_indexes, piece.damage, offset, piece.next_offset)
    try:
        if offset == segment.base_offset:
            check_index_files(segment, reopen)
        piece.has_wrong_index = not agree()
    except DecodeError:
        piece.has_wrong_index = True
    return piece


class _IndexEntryCollector:
    """Collects every index entry that would be valid for the batches of a piece."""

    def __init__(
        self,
        segment: Segment,
        batches: BatchWalker,
        saved: OffsetsFileReader,
        scrubbed: ScrubProgress | None,
    ) -> None:
        self.aborted: set[int] = set()
        self.moved: dict[int, int] = {}
        self._scrubbed = scrubbed
        self._saved = saved
        self._segment = segment
        self._batches = batches
        self._offsets = OffsetIndex(segment.base_offset)
        self._times = TimeIndex(segment.base_offset)
        self._open_producer_ids: set[int] = set()

    def visit(self, position: int, item: BatchHeader | Damage) -> None:
        if isinstance(item, Damage):
            self._open_producer_ids.clear()
            return
        scrubbed = self._scrubbed
        is_next = scrubbed is not None and position == scrubbed.blocks.size
        batch = self._batches.bytes_of(position, item) if is_next else None
        if (offset := self._saved.offset_of(position, item)) != item.base_offset:
            self.moved[position] = offset
        aborts = item.is_control and is_abort(marker_at(self._batches, position, item))
        if scrubbed is not None and batch is not None:
            scrubbed.headers.add(item, batch)
            scrubbed.blocks.add(item, batch)
            scrubbed.has_abort_marker |= aborts
        last_offset = item.base_offset + item.last_offset_delta
        self._offsets.append(last_offset, position)
        self._times.maybe_append(item.max_timestamp, last_offset)
        if item.is_transactional:
            if not item.is_control:
                if item.record_count:
                    self._open_producer_ids.add(item.producer_id)
            elif item.producer_id in self._open_producer_ids:
                self._open_producer_ids.remove(item.producer_id)
                if aborts:
                    self.aborted.add(last_offset)

    def match_segment_indexes(self, damage: list[Damage], offset: int, end_offset: int) -> bool:
        """Whether the segment's index entries in [`offset`, `end_offset`) are among the collected
        entries.
        """
        segment = self._segment
        wrong_offsets = [
            at
            for at, position in segment.indexes.offsets.between(offset, end_offset)
            if self._offsets.floor(at) != (at, position)
        ]
        wrong_offsets += [
            at
            for timestamp, at in segment.indexes.times.between(offset, end_offset)
            if self._times.floor_by_offset(at) != (timestamp, at)
        ]
        last_entry = self._times.last()
        last_timestamp = last_entry[0] if last_entry else -1
        if last_timestamp > segment.max_timestamp:
            return False

        def is_damaged(at: int) -> bool:
            return any(damaged.base_offset <= at < damaged.end_offset for damaged in damage)

        return all(map(is_damaged, wrong_offsets))


DAMAGE_JOBS: Final = DamageJobs(
    examine=examine,
    examine_after_failed_lookup=examine_after_failed_lookup,
    rebuild_indexes=rebuild_indexes,
    rebuild_transactions=replaying.rebuild_transactions,
    rebuild_at_start=replaying.rebuild_at_start,
    compute_missing_checksums=compute_missing_checksums,
    replay=replaying.replay,
)
