"""Replaces a damaged range of a log, or a part of it, with intact batches from another copy.

A *damaged range* is a span of offsets whose bytes are corrupt or missing. There are two ways to
write the batches:

- In place, if they have the size of the damaged bytes, or continue a file that was cut short. A
  crash during the write affects only bytes that were already damaged.
- Otherwise the segment is copied to `N.log.cleaned` and synced, its sparse indexes are removed, and
  one rename replaces it. A crash leaves the old file or the new one.

In the copy, offsets that stay damaged become a *placeholder*: a deliberately invalid batch that
wraps the old bytes. If no intact copy exists, an operator can *give up* the range, which fills its
offsets with empty batches. A *marker* is the batch that commits or aborts a transaction.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import Literal

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import (
    HEADER_SIZE,
    BatchHeader,
    iter_headers,
    patch_offset_and_epoch,
    read_header,
)
from ottla.record.build import empty_batch
from ottla.record.control import end_transaction_batch
from storage import names
from storage.damage.block_check import would_match_after_write
from storage.damage.replaying import replay_up_to, replayer_before_segment
from storage.log.log import Log
from storage.log.validation import check_replicated
from storage.lookups import run_lookup
from storage.producers.markers import is_abort
from storage.producers.replayer import UnreplayedRange
from storage.segments import swap
from storage.segments.checked_batches import (
    CHUNK_BYTES,
    Damage,
    EpochStartOffsets,
    MissingFile,
    epoch_span,
    matches_leader_epochs,
)
from storage.segments.cut_files import RemovedBytesSaver, copy_bytes
from storage.segments.epochs import LeaderEpochCache
from storage.segments.indexes import RELATIVE_OFFSET_MAX
from storage.segments.indexing import copy_with_rebuilt_indexes, install_indexes
from storage.segments.locating import load_first_timestamp
from storage.segments.placeholders import build_damage_placeholder, given_up, is_given_up
from storage.segments.scan import read_filling_bad_pages
from storage.segments.segment import Segment
from storage.vfs import Buffer, OpenMode, VfsFile, write_all


class SegmentTooLarge(ProtocolError):
    """The batches of several missing segments do not fit into one segment."""


def may_be_compacted(log: Log, offset: int) -> bool:
    """Whether compaction can explain a gap at `offset`, by the log's policy or an earlier
    compaction.

    A gap is possible even if this returns False. A replica that copied a compacted log has the
    gaps, but no record of that compaction.
    """
    return log.config.compacts or offset < log.rewrites.clean_offset


async def read_damaged_bytes(log: Log, damage: Damage, bytes_max: int) -> bytes:
    """Return the first bytes of a damaged range, or no bytes if the range has changed."""
    segment = log.segment_at(damage.base_offset)
    if segment.removed or damage not in segment.damage:
        return b""
    try:
        file, size = segment.batches().file, min(damage.size, bytes_max)
        return await asyncio.to_thread(read_filling_bad_pages, file, size, damage.position)
    except OSError as error:
        log.reader.fail_reading(error)


async def repair(
    log: Log, base_offset: int, end_offset: int, batches: Buffer, *, keeps_bytes: bool = False
) -> bool:
    """Replace [`base_offset`, `end_offset`) of one damaged range with an intact copy's `batches`.

    Set `keeps_bytes` if the range is given up: its old bytes are then kept in a file. Returns False
    if the range has changed, or if a compaction is under way. Raises CORRUPT_MESSAGE if the batches
    do not fit, and KAFKA_STORAGE_ERROR.
    """
    segment, damage = _find_damage(log, base_offset, end_offset)
    if damage is None or log.rewrites.is_running or damage.end_offset > log.written_end_offset:
        return False
    # The other replica may have deleted the records below the log start.
    if base_offset <= log.log_start_offset:
        base_offset = damage.base_offset
    log.rewrites.is_running = True
    try:
        if keeps_bytes:
            if not damage.size:
                await asyncio.to_thread(_check_file_not_restored, log, segment)
            await asyncio.to_thread(_save_damaged_bytes, log, segment.batches().file, damage)
        if base_offset < log.log_start_offset:
            if (whole := await _with_filler_below_log_start(log, segment, damage, batches)) is None:
                return False
            batches = whole
        return await _RepairAttempt(log, segment, damage, base_offset, end_offset).run(batches)
    except OSError as error:
        if segment.removed:
            return False
        log.reader.fail_reading(error)
    finally:
        log.rewrites.is_running = False


def _find_damage(log: Log, base_offset: int, end_offset: int) -> tuple[Segment, Damage | None]:
    """Return the segment at `base_offset`, and its damaged range that contains these offsets, if
    any.
    """
    log.health.check_readable()
    segment = log.segment_at(base_offset)
    for damage in segment.damage:
        if damage.base_offset <= base_offset < end_offset <= damage.end_offset:
            return segment, damage
    return segment, None


def _epoch_at(epochs: EpochStartOffsets, offset: int) -> int:
    """Return the leader epoch at `offset`, the first epoch if `offset` is below it, or -1."""
    if not epochs:
        return -1
    _, first_offset = epochs[0]
    leader_epoch = epoch_span(epochs, max(offset, first_offset))[0]
    return -1 if leader_epoch is None else leader_epoch


def _is_unreplayed(log: Log, damage: Damage) -> bool:
    """Whether the producer state was rebuilt without some batches of this range."""
    return any(
        skipped.base_offset < damage.end_offset and damage.base_offset < skipped.end_offset
        for skipped in log.damage.unreplayed
    )


class _RepairAttempt:
    """One attempt to replace the offsets [`base_offset`, `end_offset`) of a damaged range."""

    def __init__(
        self, log: Log, segment: Segment, damage: Damage, base_offset: int, end_offset: int
    ) -> None:
        self._log = log
        self._segment = segment
        self._damage = damage
        self._base_offset = base_offset
        self._end_offset = end_offset
        self._truncations = log.truncations
        self._epochs = log.epochs.entries
        self._may_be_compacted = may_be_compacted(log, base_offset)
        self._epoch_corrections: list[BatchHeader] = []
        self._max_timestamp = -1
        self._abort_offsets: set[int] = set()

    @property
    def _is_current(self) -> bool:
        """Whether the segment and its damaged range are unchanged since this repair began."""
        segment = self._segment
        is_truncated = self._log.truncations != self._truncations
        return not (segment.removed or is_truncated) and self._damage in segment.damage

    async def run(self, batches: Buffer) -> bool:
        """Write the batches, in place if possible.

        Returns False if the log has changed meanwhile.
        """
        log, segment, damage = self._log, self._segment, self._damage
        file = segment.batches().file
        data = await asyncio.to_thread(self._fit_batches_to_range, memoryview(batches))
        if segment.size - damage.size + len(data) > RELATIVE_OFFSET_MAX:
            raise SegmentTooLarge(ErrorCode.KAFKA_STORAGE_ERROR, f"{file.path} would exceed 2 GiB")
        has_same_extent = self._end_offset == damage.end_offset and len(data) == damage.size
        if not has_same_extent and self._is_current:
            log.seal(segment)
        extends_file = damage.end_offset == segment.next_offset and len(data) >= damage.size
        is_written = (
            self._base_offset == damage.base_offset
            and (has_same_extent or extends_file)
            and not isinstance(file, MissingFile)
            and await self._overwrite(file, data)
        )
        return is_written or await self._rewrite(file, data)

    def _fit_batches_to_range(self, batches: memoryview) -> bytes:
        """Check the batches, and return those to write. The last one ends at the end offset."""
        parts: list[Buffer] = []
        offset, end_offset = self._base_offset, self._end_offset
        try:
            checked = check_replicated(batches, 0, -1, "the copy")
        except ProtocolError as error:
            raise ProtocolError(ErrorCode.CORRUPT_MESSAGE, str(error)) from error
        for position, header, marker in checked:
            first, end = max(header.base_offset, offset), min(header.next_offset, end_offset)
            if first >= end:
                continue
            if is_abort(marker):
                self._abort_offsets.add(header.last_offset)
            if (first, end) == (header.base_offset, header.next_offset):
                self._check_epoch(header)
                parts.append(batches[position : position + header.size])
            elif is_given_up(header):
                parts.append(given_up(first, end, _epoch_at(self._epochs, first)))
            elif header.record_count:
                raise _mismatch_error(header, "reaches beyond the damaged range")
            else:
                continue
            self._max_timestamp, offset = max(self._max_timestamp, header.max_timestamp), end
        # If the copy ends below `end_offset`, an empty batch can fill the rest. Within a segment a
        # gap is allowed, so leave that batch out where possible. The repair may then keep its size
        # and be written in place. In a compacted log, the empty batch could also begin inside a
        # batch that other replicas still have.
        is_inner = end_offset == self._damage.end_offset < self._segment.next_offset
        may_have_gap = is_inner and (bool(parts) or self._may_be_compacted)
        if offset < end_offset and (self._is_followed_by_damage or not may_have_gap):
            last = end_offset - 1
            parts.append(empty_batch(last, last, _epoch_at(self._epochs, last)))
        return b"".join(parts)

    @property
    def _is_followed_by_damage(self) -> bool:
        """Whether a damaged range begins where the repaired offsets end."""
        return any(damage.base_offset == self._end_offset for damage in self._segment.damage)

    def _check_epoch(self, header: BatchHeader) -> None:
        """Raise CORRUPT_MESSAGE unless the batch's leader epoch is possible at its offset."""
        first_epoch, first_offset = self._epochs[0] if self._epochs else (-1, 0)
        is_unknown = (
            self._log.log_start_offset < header.next_offset <= first_offset
            and 0 <= header.leader_epoch <= first_epoch
        )
        if not is_unknown and matches_leader_epochs(
            self._epochs, header.leader_epoch, header.base_offset
        ):
            return
        # The log's epochs may have been derived while these batches were unreadable. Accept any
        # epoch between the epochs of the intact neighbours, and correct the log's epochs.
        epochs = LeaderEpochCache(self._epochs)
        lowest = epochs.epoch_at(header.base_offset - 1) or 0
        if not lowest <= header.leader_epoch <= _epoch_at(self._epochs, self._damage.end_offset):
            raise _mismatch_error(
                header, f"has leader epoch {header.leader_epoch}, unlike this log"
            )
        epochs.correct(header.leader_epoch, header.base_offset, header.next_offset)
        self._epochs = epochs.entries
        self._epoch_corrections.append(header)

    def _finish(self) -> None:
        """Report the repair to the log, and request a rebuild of the producer state if the aborts
        differ.
        """
        log, first, end = self._log, self._base_offset, self._end_offset
        log.rewrites.note_repaired(self._epoch_corrections)
        # A copy that is compacted further, or was given up, may have other markers.
        indexed_aborts = self._segment.transactions.marker_offsets(first, end)
        aborts_differ = indexed_aborts is not None and indexed_aborts != self._abort_offsets
        log.damage.note_unreplayed_ranges(
            [UnreplayedRange(first, end, None)] if aborts_differ else []
        )

    async def _is_original_content(self, data: bytes) -> bool:
        """Whether `data` is what the range held. Only then does the segment keep its checksums.

        The checksums decide, if they can. Otherwise the size is the only evidence. Compaction may
        change a batch without changing its size, and a marker may be a new one.
        """
        segment, damage = self._segment, self._damage
        if (blocks := await run_lookup(lambda: segment.checksums.blocks)) is not None:
            segment.checksums.end_block()
            compare = partial(
                would_match_after_write, segment.batches(), blocks, damage.position, data
            )
            if (matches := await asyncio.to_thread(compare)) is not None:
                return matches
        if len(data) != damage.size or self._may_be_compacted or self._epoch_corrections:
            return False
        headers = [header for _, header in iter_headers(data)]
        is_gapless = sum(h.record_count for h in headers) == damage.end_offset - damage.base_offset
        return is_gapless and not any(header.is_control for header in headers)

    async def _overwrite(self, file: VfsFile, data: bytes) -> bool:
        """Write `data` over the damaged bytes.

        Returns False if the log changed or the sector is bad.
        """
        log, segment, damage = self._log, self._segment, self._damage
        outcomes: list[OSError | None] = []

        def write() -> None:
            written_bytes = 0
            try:
                while written_bytes < len(data):
                    written_bytes += file.pwrite(
                        memoryview(data)[written_bytes:], damage.position + written_bytes
                    )
                file.pread(len(data), damage.position)  # a bad sector may stay unreadable
                outcomes.append(None)
            except OSError as error:
                outcomes.append(error)

        is_original = await self._is_original_content(data)
        if not self._is_current:
            return False
        if not is_original:
            log.facts.forget_checksums(segment)
        segment.mark_dirty()
        # The write is queued, so that a later truncation cannot run before it.
        log.queue_file_change(write)
        await log.flush_in_thread()
        if outcomes and (error := outcomes[0]) is not None and error.errno != errno.EIO:
            raise error
        if outcomes != [None] or not self._is_current:
            return False
        end = damage.position + len(data)
        rest = replace(damage, base_offset=self._end_offset, position=end, size=0)
        segment.note_damage_overwritten(
            damage, end, rest if rest.base_offset < rest.end_offset else None
        )
        self._finish()
        if (
            segment.has_unindexed_damage
            or segment.has_unchecked_entries
            or len(data) != damage.size
            or self._max_timestamp > segment.max_timestamp
        ):
            segment.raise_max_timestamp(self._max_timestamp)
            log.damage.rebuild_indexes(segment)
        return True

    async def _rewrite(self, file: VfsFile, data: bytes) -> bool:
        write = partial(self._write_copy, file, data)
        return await rewrite(
            self._log, self._segment, write, lambda: self._is_current, self._finish
        )

    def _write_copy(self, source: VfsFile, data: bytes, target: VfsFile) -> Segment:
        """Copy the segment from `source` to `target`, with `data` in place of the
        repaired offsets.
        """
        log, segment, damage = self._log, self._segment, self._damage
        all_ranges, end = segment.damage, damage.position + damage.size
        copy_bytes(source, 0, damage.position, target)
        copy_ranges = [other for other in all_ranges if other.base_offset < damage.base_offset]

        def keep_damaged(first: int, end_offset: int) -> None:
            if first < end_offset:
                size = 0 if isinstance(source, MissingFile) else damage.size
                copy_ranges.append(
                    Damage(first, end_offset, target.size(), HEADER_SIZE + size, damage.reason)
                )
                leader_epoch = _epoch_at(self._epochs, first)
                write_all(target, build_damage_placeholder(first, end_offset, leader_epoch, size))
                copy_bytes(source, damage.position, damage.position + size, target)

        keep_damaged(damage.base_offset, self._base_offset)
        write_all(target, data)
        keep_damaged(self._end_offset, damage.end_offset)
        shift = target.size() - end
        later = (other for other in all_ranges if other.base_offset > damage.base_offset)
        copy_ranges += (replace(other, position=other.position + shift) for other in later)
        copy_bytes(source, end, segment.size, target)
        target.fsync()
        copy = segment.copy_with_file(target, copy_ranges)
        batches = copy.batches(CHUNK_BYTES, self._epochs)
        install_indexes(
            copy, copy_with_rebuilt_indexes(copy, batches, log.config.index_interval_bytes)
        )
        return copy


async def rewrite(
    log: Log,
    segment: Segment,
    write: Callable[[VfsFile], Segment],
    is_current: Callable[[], bool],
    on_replaced: Callable[[], None] = lambda: None,
) -> bool:
    """Replace a segment's file with a new one, which `write` fills and syncs in a thread."""
    if not is_current():
        return False
    log.seal(segment)
    await log.flush_in_thread(sealed_only=True)
    path = segment.file_path(names.LOG_SUFFIX) + names.CLEANED_SUFFIX

    def create() -> Segment:
        swap.discard(log.vfs, segment.path)
        return write(log.vfs.open(path, OpenMode.CREATE_NEW))

    is_replaced = False
    try:
        copy = await asyncio.to_thread(create)
        if is_replaced := is_current():
            log.rewrites.replace_file(segment, copy)
            on_replaced()
    finally:
        if not is_replaced:
            with contextlib.suppress(OSError):
                await asyncio.to_thread(log.vfs.unlink, path)
    await log.flush_in_thread(sealed_only=True)
    return is_replaced


def _mismatch_error(header: BatchHeader, what: str) -> ProtocolError:
    offsets = f"{header.base_offset} to {header.last_offset}"
    return ProtocolError(ErrorCode.CORRUPT_MESSAGE, f"the copy of offsets {offsets} {what}")


async def give_up(
    log: Log, base_offset: int, end_offset: int, marker: Literal["commit", "abort"] | None = None
) -> bool:
    """Accept the loss of a damaged range, and fill its offsets with batches without records.

    The old bytes are kept in a file. Transactions that ended in the range get their markers again.
    If the producer state was rebuilt without the range, their outcome is unknown, and `marker`
    decides it (by default an abort). The result and the errors are those of `repair`.
    """
    segment, damage = _find_damage(log, base_offset, end_offset)
    if damage is None or log.rewrites.is_running:
        return False
    try:
        markers = await _rebuild_lost_markers(log, segment, damage, is_commit=marker == "commit")
    except OSError as error:
        log.reader.fail_reading(error)
    if markers is None:
        return False
    parts = _build_empty_batches(base_offset, end_offset, markers, log.epochs.entries)
    return await repair(log, base_offset, end_offset, parts, keeps_bytes=True)


def _build_empty_batches(
    base_offset: int, end_offset: int, markers: dict[int, bytearray], epochs: EpochStartOffsets
) -> bytearray:
    """Return batches that fill the offsets: the `markers`, and empty batches between them."""
    parts = bytearray()
    edges = {*markers, *(at + 1 for at in markers), *(start for _, start in epochs)}
    inner = sorted(at for at in edges if base_offset < at < end_offset)
    for first, end in pairwise([base_offset, *inner, end_offset]):
        leader_epoch = _epoch_at(epochs, first)
        if (batch := markers.get(first)) is not None:
            patch_offset_and_epoch(batch, 0, base_offset=first, leader_epoch=leader_epoch)
        parts += batch or given_up(first, end, leader_epoch)
    return parts


async def _with_filler_below_log_start(
    log: Log, segment: Segment, damage: Damage, batches: Buffer
) -> Buffer | None:
    """Return `batches`, preceded by empty batches for the damaged offsets below the log start.

    A rebuild of the producer state still reads these offsets, so the transactions that ended there
    need their markers. Returns None if the log has changed.
    """
    first, end = damage.base_offset, min(damage.end_offset, log.log_start_offset)
    if batches:
        end = min(end, int.from_bytes(batches[:8]))
    if end <= first:
        return batches
    # Save the log start first, or a crash would expose the empty batches to readers.
    log.checkpointer.note()
    await asyncio.to_thread(log.checkpointer.commit)
    markers = await _rebuild_lost_markers(
        log, segment, replace(damage, end_offset=end), is_commit=False
    )
    if markers is None:
        return None
    # The log has forgotten the leader epochs below its start, but epochs must not decrease within
    # the file.
    leader_epoch = _epoch_at(log.epochs.entries, first)
    after = await asyncio.to_thread(
        segment.batches().unchecked_header_at, damage.position + damage.size
    )
    if after is not None and after.base_offset == end:
        leader_epoch = after.leader_epoch
    if len(batches) >= HEADER_SIZE:  # without its checkpoint, the log knows only later epochs
        leader_epoch = min(leader_epoch, read_header(batches).leader_epoch)
    return _build_empty_batches(first, end, markers, [(leader_epoch, first)]) + batches


async def add_missing_txn_markers(
    log: Log, base_offset: int, end_offset: int, batches: bytes
) -> bytes | None:
    """Add markers to a copy whose source has removed some. Returns None if the log has changed.

    Compaction on the source replica removes a marker once that replica has no batch of the
    transaction. This log may still have such a batch, and without the marker its transaction would
    stay open for ever. Nothing is added if the outcomes are unknown.
    """
    segment, damage = _find_damage(log, base_offset, end_offset)
    if damage is None:
        return None
    if base_offset > damage.base_offset or log.damage.replay_offset is not None:
        return batches
    part = replace(damage, end_offset=end_offset)
    try:
        markers = await _rebuild_lost_markers(log, segment, part, is_commit=False)
    except OSError as error:
        log.reader.fail_reading(error)
    if markers is None:
        return None
    return await asyncio.to_thread(
        _insert_markers_into_gaps, batches, part, markers, log.epochs.entries
    )


def _insert_markers_into_gaps(
    batches: bytes, part: Damage, markers: dict[int, bytearray], epochs: EpochStartOffsets
) -> bytes:
    """Put the markers of producers that have no batch in the copy into its gaps."""
    parts: dict[int, Buffer] = {}
    producer_ids, gaps, offset = set(), [], part.base_offset
    for position, header in iter_headers(batches):
        parts[header.base_offset] = batches[position : position + header.size]
        producer_ids.add(header.producer_id)
        gaps.append(range(offset, header.base_offset))
        offset = header.next_offset
    gaps.append(range(offset, part.end_offset))
    free_offsets = (offset for gap in gaps for offset in gap if offset not in parts)
    for wanted_offset, batch in markers.items():  # aborts come first, and have their exact offsets
        if read_header(batch).producer_id in producer_ids:
            continue
        is_free = wanted_offset not in parts and any(wanted_offset in gap for gap in gaps)
        at = wanted_offset if is_free else next(free_offsets, None)
        if at is not None:
            patch_offset_and_epoch(batch, 0, base_offset=at, leader_epoch=_epoch_at(epochs, at))
            parts[at] = batch
    return b"".join(parts[offset] for offset in sorted(parts))


def _check_file_not_restored(log: Log, segment: Segment) -> None:
    """Refuse to give up missing records if somebody has put their file back meanwhile."""
    path = segment.file_path(names.LOG_SUFFIX)
    with contextlib.suppress(FileNotFoundError):
        if segment.sealed and log.vfs.open(path, OpenMode.READ).size() > segment.size:
            message = f"{path} has grown: restart its broker, which then reads the file"
            raise ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, message)


def _save_damaged_bytes(log: Log, file: VfsFile, damage: Damage) -> None:
    """Keep the bytes of a range that is given up in a separate file."""
    if damage.size and not isinstance(file, MissingFile):
        keeper = RemovedBytesSaver(log.vfs, log.folder, log.clock.timestamp_ms(), ())
        end = damage.position + damage.size
        path = keeper.copy(file, damage.position, end, damage.base_offset, names.GIVEN_UP_SUFFIX)
        log.directory.cut_paths[path] = None


async def _rebuild_lost_markers(
    log: Log, segment: Segment, damage: Damage, *, is_commit: bool
) -> dict[int, bytearray] | None:
    """Return the markers for a range by their offsets, or None if the log changed meanwhile.

    Without its marker, a transaction would share the outcome of its producer's next one.
    """
    if not damage.may_hold_marker:
        return {}
    replayer = replayer_before_segment(log, segment)
    damaged_bytes = await read_damaged_bytes(log, damage, CHUNK_BYTES)
    if not await replay_up_to(replayer, log, damage.base_offset):
        return None
    first, end = damage.base_offset, damage.end_offset
    open_producers = {
        producer_id: producer
        for producer_id, producer in replayer.producers.items()
        if producer.transaction_first_offset is not None
    }
    # Bytes 43 to 50 of a batch are its producer id. The producer of the first damaged batch sorts
    # first, so that its marker gets the first free offset.
    ended_producer_ids = sorted(
        open_producers, key=lambda producer_id: producer_id.to_bytes(8) != damaged_bytes[43:51]
    )
    outcomes: dict[int, tuple[int, bool]] = {}
    if not _is_unreplayed(log, damage):
        is_commit = True  # a transaction that is neither aborted nor open has committed
        for aborted in log.aborted_transactions(first, end):
            if aborted.first_offset < first and aborted.producer_id in ended_producer_ids:
                ended_producer_ids.remove(aborted.producer_id)
                if aborted.last_offset < end:
                    outcomes[aborted.last_offset] = aborted.producer_id, False
        for producer_id, producer in log.producers.items():
            open_offset = producer.transaction_first_offset
            if (
                producer_id in ended_producer_ids
                and open_offset is not None
                and open_offset < first
            ):
                ended_producer_ids.remove(producer_id)
    free_offsets = (offset for offset in range(first, end) if offset not in outcomes)
    for producer_id, offset in zip(ended_producer_ids, free_offsets, strict=False):
        outcomes[offset] = producer_id, is_commit
    return {
        offset: end_transaction_batch(
            producer_id,
            open_producers[producer_id].producer_epoch,
            max(0, open_producers[producer_id].coordinator_epoch),
            is_commit=commits,
            timestamp_ms=max(0, load_first_timestamp(segment) or 0),
        )
        for offset, (producer_id, commits) in outcomes.items()
    }
