"""Appends batches whose offsets and leader epochs another log has assigned.

The other log is usually the leader's. It can also be the source of a replica move, of a mirror, or
of a restore from a backup.

A *run* is a sequence of batches of one leader epoch, which a checksum has already verified and
which are appended together. A *gap* is a span of offsets that compaction has removed. The log's
manifest file records where the last gap ends, so that recovery can distinguish a gap from a corrupt
base offset. A *placeholder* is a deliberately invalid batch that reserves offsets which are damaged
on the leader, until a repair supplies their records.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Protocol

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import CONTROL_BIT, TRANSACTIONAL_BIT, BatchHeader, read_header
from storage.log.snapshots import LogSnapshots
from storage.log.state import SharedLogState
from storage.log.validation import CheckedBatch, check_batch_run, check_replicated, first_header
from storage.manifest.manifest import Manifest
from storage.producers.markers import Marker
from storage.producers.replayer import UnreplayedRange
from storage.segments import checksums
from storage.segments.checked_batches import Damage
from storage.segments.indexes import RELATIVE_OFFSET_MAX
from storage.segments.placeholders import build_damage_placeholder
from storage.segments.rolling import must_roll
from storage.segments.runs import BatchRun
from storage.segments.segment import Segment
from storage.segments.write_queue import QueuedFile, WriteQueue
from storage.vfs import Buffer


class FollowerLog(SharedLogState, Protocol):
    """The members of `Log` that this module uses to append another log's batches."""

    name: str
    writes: WriteQueue
    snapshots: LogSnapshots

    def reserve_space(self, size: int) -> None: ...
    def roll_if_needed(self, header: BatchHeader, timestamp_ms: int) -> Segment: ...
    def append_validated_batches(
        self, data: Buffer, batches: Sequence[CheckedBatch], timestamp_ms: int
    ) -> None: ...
    def queue_validated_batches(
        self,
        file: QueuedFile,
        data: Buffer,
        batches: Sequence[CheckedBatch],
        end_offset: int,
        timestamp_ms: int,
    ) -> None: ...
    def note_transactional(
        self, header: BatchHeader, marker: Marker | None, timestamp_ms: int
    ) -> None: ...
    def note_appended(
        self, file: QueuedFile, size: int, count: int, end_offset: int, timestamp_ms: int
    ) -> None: ...
    def submit_append(self, size: int) -> None: ...
    def advance_start_offsets(self, offset: int, *, deleted_below: int) -> None: ...
    def roll_and_create_file(self, timestamp_ms: int) -> None: ...
    def reset_to(self, offset: int, *, start_stays: bool = False) -> None: ...


def append_batches(log: FollowerLog, data: memoryview, timestamp_ms: int | None) -> None:
    """Check each batch, and then append all of them."""
    batches = check_replicated(data, log.log_end_offset, log.epochs.newest_epoch, log.name)
    log.reserve_space(len(data))
    _append_replicated_batches(log, data, batches, timestamp_ms)


def append_to_empty_log(log: FollowerLog, data: memoryview, timestamp_ms: int | None) -> None:
    """Check each batch, and then append all of them to a log without records."""
    if not (batches := check_replicated(data, 0, -1, log.name)):
        return
    start_offset, deleted_below = log.log_start_offset, log.deleted_below
    log.reserve_space(len(data))
    _, first, _ = batches[0]
    _prepare_empty_log(log, first)
    try:
        _append_replicated_batches(log, data, batches, timestamp_ms)
    finally:  # `_prepare_empty_log` may have reset the log
        start_offset = min(start_offset, log.log_end_offset)
        log.advance_start_offsets(start_offset, deleted_below=min(deleted_below, start_offset))


def _append_replicated_batches(
    log: FollowerLog, data: memoryview, batches: Sequence[CheckedBatch], timestamp_ms: int | None
) -> None:
    if log.config.compacts and (
        gap_end_offset := _last_offset_gap_end(log.log_end_offset, batches)
    ):
        _record_offset_gap(log, gap_end_offset)
    retained = _copy_if_slice_of_large_buffer(data)
    log.append_validated_batches(retained, batches, timestamp_ms or log.clock.timestamp_ms())


def _record_offset_gap(log: FollowerLog, gap_offset: int) -> None:
    """Queue a change of the manifest which records that a gap ends at `gap_offset`."""
    edit = partial(Manifest.with_gap_offset, gap_offset=gap_offset)
    log.writes.add(partial(log.recorder.try_change, edit, is_durable=False), keeps_segments=True)


def append_verified_batch_runs(log: FollowerLog, data: memoryview, timestamp_ms: int) -> None:
    """Append batches that a checksum has verified, many at a time (segments/runs.py)."""
    config = log.config
    # This is a spacing in bytes for the run's index entries and checksums, and not a gap in the
    # offsets.
    spacing_bytes = min(config.index_interval_bytes, checksums.BLOCK_BYTES)
    while data:
        first = first_header(data, log.name)
        if log.log_start_offset == log.log_end_offset:
            append_to_empty_log(log, data[: first.size], timestamp_ms)
            data = data[first.size :]
            continue
        active = log.segment_list.active
        rolls = must_roll(active, first, config, log.key, timestamp_ms)
        size, base_offset = (0, active.next_offset) if rolls else (active.size, active.base_offset)
        expected = log.log_end_offset, log.epochs.newest_epoch
        run, producer_batches = check_batch_run(
            data, *expected, log.name, size_max=config.segment_bytes - size, gap=spacing_bytes
        )
        # After very large gaps, the offsets do not fit into one segment's index.
        if run.last.last_offset - base_offset > RELATIVE_OFFSET_MAX:
            append_batches(log, run.batches, timestamp_ms)
        else:
            _write_run(log, run, first, producer_batches, timestamp_ms)
        data = data[len(run.batches) :]


def _write_run(
    log: FollowerLog,
    run: BatchRun,
    first: BatchHeader,
    producer_batches: Sequence[CheckedBatch],
    timestamp_ms: int,
) -> None:
    """Queue a run that fits into one segment and note it in memory, like
    `Log.queue_validated_batches`.
    """
    log.reserve_space(len(run.batches))
    last = run.last
    if log.config.compacts and last.base_offset > log.log_end_offset:
        _record_offset_gap(log, last.base_offset)  # the run may have gaps up to there
    active = log.roll_if_needed(first, timestamp_ms)
    file = active.queued(log.writes)
    log.writes.append(
        file, active.size, _copy_if_slice_of_large_buffer(run.batches), last.next_offset
    )
    active.note_batch_run(run, log.config.index_interval_bytes)
    if first.leader_epoch != log.epochs.newest_epoch and first.leader_epoch >= 0:
        log.epochs.assign(first.leader_epoch, first.base_offset)
    for _, header, marker in producer_batches:
        if header.attributes & (TRANSACTIONAL_BIT | CONTROL_BIT):
            log.note_transactional(header, marker, timestamp_ms)
        else:
            log.producers.update(header, timestamp_ms)
    log.note_appended(file, len(run.batches), run.count, last.next_offset, timestamp_ms)
    log.note_changed()
    log.submit_append(len(run.batches))


def append_placeholder(log: FollowerLog, end_offset: int, leader_epoch: int) -> None:
    """Append the offsets up to `end_offset` as a damaged range, for `Log.append_placeholder`."""
    log.health.check_usable()
    offset, timestamp_ms = log.log_end_offset, log.clock.timestamp_ms()
    log.epochs.truncate_to(offset)
    newest_epoch = log.epochs.latest()
    if not 0 < end_offset - offset <= RELATIVE_OFFSET_MAX or (
        newest_epoch is not None and leader_epoch < newest_epoch
    ):
        what = f"offsets {offset} to {end_offset - 1} of leader epoch {leader_epoch}"
        raise ProtocolError(ErrorCode.CORRUPT_MESSAGE, f"{log.name}: {what} do not follow")
    data = build_damage_placeholder(offset, end_offset, leader_epoch)
    header = read_header(data)
    log.reserve_space(len(data))
    log.snapshots.take()  # for the replay after the repair
    segment = log.roll_if_needed(header, timestamp_ms)
    damage = Damage(offset, end_offset, segment.size, len(data), "the leader's copy is damaged")
    log.queue_validated_batches(
        segment.queued(log.writes), data, ((0, header, None),), end_offset, timestamp_ms
    )
    segment.note_damage(damage)
    # The producer state lacks the batches of this range until it is repaired and read again.
    unreplayed = UnreplayedRange(offset, end_offset, log.producers.first_open_txn_offset())
    log.damage.has_producers_from_snapshot = False
    log.damage.note_unreplayed_ranges([unreplayed], is_local=False)
    log.roll_and_create_file(timestamp_ms)  # the repair then only has to continue the file


def _prepare_empty_log(log: FollowerLog, header: BatchHeader) -> None:
    """Prepare a log without records for its first batch from the leader.

    If DeleteRecords has moved the log start offset into the middle of that batch, the batch and its
    segment begin below the log start offset, which does not change. After an unclean election, the
    batch can also have an older leader epoch than the deleted records. Leader epochs must not
    decrease within the files, so the log is reset in both cases.

    Raises OFFSET_OUT_OF_RANGE if the batch ends at or below the log end offset.
    """
    end_offset = log.log_end_offset
    if header.next_offset <= end_offset:
        raise ProtocolError(
            ErrorCode.OFFSET_OUT_OF_RANGE,
            f"{log.name}: got offsets {header.base_offset} to {header.last_offset}, "
            f"expected {end_offset}",
        )
    newest_epoch = log.epochs.latest()
    is_older = newest_epoch is not None and header.leader_epoch < newest_epoch
    if is_older or header.base_offset < end_offset:
        log.reset_to(min(header.base_offset, end_offset), start_stays=True)


def _copy_if_slice_of_large_buffer(data: memoryview) -> Buffer:
    """Return `data`, or a copy if it is a small part of a large buffer.

    Otherwise the write queue would keep the whole buffer in memory.
    """
    return data.tobytes() if 2 * len(data) < memoryview(data.obj).nbytes else data


def _last_offset_gap_end(offset: int, batches: Iterable[CheckedBatch]) -> int:
    """Return the exclusive end of the last gap if these batches follow `offset`, or 0 if there is
    no gap.
    """
    end_offset = 0
    for _, header, _ in batches:
        if header.base_offset > offset:
            end_offset = header.base_offset
        offset = header.next_offset
    return end_offset
