"""Removes the end of a log, or all of it, in an order that a crash cannot break.

A truncation first lowers the recovery point, durably if the checkpoints may hold a higher one, and
shortens the manifest. Then it removes whole segments, the last one first, and syncs the folder.
Then it cuts the segment that remains. Leader epochs and producers follow the new end.
"""

from __future__ import annotations

from functools import partial
from typing import Protocol

from ottla.core.errors import DecodeError
from ottla.core.health.lag import SkippedOffsets
from storage.log.checkpointer import Checkpointer
from storage.log.durability import Durability
from storage.log.reader import LogReader
from storage.log.rewrites import Rewrites
from storage.log.snapshots import LogSnapshots
from storage.log.state import SharedState
from storage.manifest.manifest import Manifest
from storage.manifest.recorder import Edit
from storage.segments.locating import boundary_at
from storage.segments.truncation import sums_below
from storage.segments.write_queue import WriteQueue


class Truncatable(SharedState, Protocol):
    """The members of a log that a truncation needs, which are nearly all its parts."""

    written_end_offset: int
    writes: WriteQueue
    skipped: SkippedOffsets
    reader: LogReader
    snapshots: LogSnapshots
    durability: Durability
    checkpointer: Checkpointer
    rewrites: Rewrites

    def note_written(self) -> None: ...
    def reset_to(self, offset: int) -> None: ...


def truncate_to(log: Truncatable, offset: int) -> None:
    """Drop everything from `offset` on, for `Log.truncate_to`."""
    if offset >= log.log_end_offset:
        return
    oldest = log.segment_list.at(0)
    # An empty file for removed segments begins far below the log start, so it is not kept.
    if offset <= oldest.base_offset or (offset < oldest.next_offset and not oldest.size):
        log.reset_to(offset if oldest.size else min(offset, log.log_start_offset))
        return
    _finish_writes(log)
    cut(log, offset)
    log.submit()


def reset_to(log: Truncatable, offset: int, *, start_stays: bool) -> None:
    """Drop everything and restart the empty log at `offset`, for `Log.reset_to`."""
    log.health.check_usable()
    if log.written_end_offset < log.log_end_offset:
        _finish_writes(log)
    log.snapshots.stored.drop_above(-1)
    deleted_below = log.deleted_below
    _lower_recovery_point(
        log, min(log.segment_list.base_offsets[0], offset), durably=True, start_stays=start_stays
    )
    _record_truncation(log, partial(Manifest.changed, segments=()))
    start_offset = log.log_start_offset if start_stays else offset
    begin = partial(log.recorder.begin_anew, start_offset, deleted_below)
    log.segment_list.begin_anew(offset, log.clock.timestamp_ms(), log.unlink_ms, begin)
    log.log_start_offset = offset
    log.epochs.clear()
    _truncated(log, offset)
    log.submit()


def cut(log: Truncatable, offset: int) -> None:
    """Queue the truncation. The caller submits the queue."""
    try:
        segment = log.segment_list.at(offset)
        size, boundary = boundary_at(segment, offset)
        _lower_recovery_point(log, boundary)
        sums = sums_below(segment, size, boundary)
        content = None if sums is None else sums.content
        _record_truncation(log, partial(Manifest.truncated, offset=boundary, content=content))
        log.segment_list.cut(segment, size, boundary, log.unlink_ms)
        segment.checksums.replace(sums)
    except DecodeError as error:
        log.health.read_failed(error)
    except OSError as error:
        log.health.stop(f"a truncation failed: {error}")
        log.health.disk_failed(error)
    _truncated(log, boundary)


def _record_truncation(log: Truncatable, edit: Edit) -> None:
    log.writes.add(partial(log.recorder.shorten, edit), may_repeat=True)


def _finish_writes(log: Truncatable) -> None:
    """Run the queued writes before a truncation.

    A follower truncates only if the queue is empty.
    """
    log.health.check_usable()
    if len(log.writes) or log.writes.refusal is not None:
        log.writes.run()
        log.note_written()
        log.write_queued()


def _lower_recovery_point(
    log: Truncatable, offset: int, *, durably: bool = False, start_stays: bool = False
) -> None:
    """Lower the recovery point to `offset` before the files are cut.

    Otherwise recovery would treat the replacing records as synced. With `durably`, the checkpoints
    are always committed, and not only if they may hold a higher point. `Log.reset_to` describes
    `start_stays`.
    """
    log.durability.lower(offset, is_truncating=True)
    if not start_stays:
        log.log_start_offset = min(log.log_start_offset, offset)
    log.snapshots.stored.drop_above(offset)
    if durably or log.checkpointer.may_be_noted_above(offset):
        log.checkpointer.note()
        log.writes.add(log.checkpointer.commit, may_repeat=True)


def _truncated(log: Truncatable, log_end_offset: int) -> None:
    """Update the log's state in memory, after its files were cut at `log_end_offset`."""
    log.note_names_changed()
    log.log_end_offset = log_end_offset  # before the points: a flush reads it first
    log.written_end_offset = log_end_offset
    log.durability.lower(log_end_offset)
    log.log_start_offset = min(log.log_start_offset, log_end_offset)
    log.deleted_below = min(log.deleted_below, log.log_start_offset)
    if log.rewrites.clean_offset > log_end_offset:
        log.rewrites.note_clean_offset(log_end_offset)
    log.epochs.truncate_to(log_end_offset)
    log.skipped.truncate_to(log_end_offset)
    log.reader.appends = log.reader.earlier_appends = log.clock.now_ms(), log_end_offset
    log.on_rewritten()
    log.snapshots.rebuild_producers()
    log.damage.refresh()
    log.snapshots.ask()
