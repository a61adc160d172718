"""Rebuilds the producer state and the aborted transactions of an open log, in a thread.

To *replay* batches is to read them again, in order to rebuild the producer state and the aborted
transactions. A replay has to skip damaged ranges, whose bytes are corrupt or missing. It is
therefore repeated after such a range is repaired.

This module also rebuilds a segment's transaction index if the index is *damaged* (it contradicts
its checksum) or *unchecked* (no checksum covers all of it).
"""

from __future__ import annotations

from functools import partial
from typing import Final

from storage import names
from storage.damage.log_damage import DamagedLog, close_surplus_files
from storage.directories.directory import StopState
from storage.errors import DISK_FULL_ERRNOS
from storage.producers.markers import is_abort
from storage.producers.replayer import ProducerStateReplayer, marker_at
from storage.producers.state import ProducerState
from storage.segments.checked_batches import Damage
from storage.segments.segment import Segment

SMALL_LOG_BYTES: Final = 1 << 20
"""In a log above this size, an unchecked transaction index is rebuilt at its first use, and not
when the log opens.
"""
REPLAY_LOOK_BACK_BYTES: Final = 64 << 20
"""The replay for an unchecked transaction index begins this many bytes before the first record to
which the index refers.
"""
_FINAL_READ_BYTES_MAX: Final = 128 << 10
"""If at most this many bytes were appended during a round of `_catch_up`, the rest is read on the
event loop.
"""
_CATCH_UP_ROUNDS_MAX: Final = 32
"""The most rounds in which a thread replays the batches that were appended meanwhile."""


async def replay_up_to(replayer: ProducerStateReplayer, log: DamagedLog, end_offset: int) -> bool:
    """Apply the batches below `end_offset` in a thread. Returns False if they changed meanwhile."""
    rewrite_count = log.rewrites.count
    while replayer.offset < end_offset:
        segment = log.segment_at(replayer.offset)
        changes, stop_offset = segment.changes, min(end_offset, segment.next_offset)
        read = partial(replayer.read, segment, segment.batches(), stop_offset)
        new_damage = await log.damage.in_thread(read)
        log.health.check_readable()
        close_surplus_files(log)
        if log.rewrites.count != rewrite_count or not segment.is_unchanged(changes):
            return False
        if segment.add_damage(new_damage):
            log.damage.refresh()
    return True


async def replay(log: DamagedLog) -> None:
    """Rebuild the producer state and the aborted transactions after a skipped range has changed."""
    damage = log.damage
    while (offset := damage.replay_offset) is not None:
        replayer = log.snapshots.replayer_at(offset)
        if not await _catch_up(log, replayer) or offset != damage.replay_offset:
            continue
        for segment, aborted in replayer.aborted.items():
            if segment.next_offset > offset and not segment.removed:
                first = max(offset, segment.base_offset)
                segment.replace_aborted_transactions(first, segment.next_offset, aborted)
        oldest = log.segments[0]
        lacks_start = offset == oldest.base_offset and bool(oldest.damage) and not oldest.size
        # Keep the present producer state if it came from a snapshot with producers that the replay
        # could not find.
        if not (damage.has_producers_from_snapshot or lacks_start):
            log.producers = replayer.producers
        log.on_rewritten()  # the last stable offset may have changed
        log.on_change(log)
        damage.unreplayed = []
        damage.note_unreplayed_ranges(replayer.unreplayed)
        if not damage.unreplayed:
            # The result must be durable before the next start relies on it.
            if damage.is_opening:
                await damage.in_thread(partial(_save_transaction_indexes, log))
            else:
                await log.flush_in_thread(in_thread=damage.in_thread)
            if not damage.unreplayed:
                damage.replay_offset, damage.has_producers_from_snapshot = None, False
                damage.refresh()
                log.snapshots.request_snapshot()
        return


def _save_transaction_indexes(log: DamagedLog) -> None:
    for segment in log.segments:
        segment.transactions.save()
    log.vfs.fsync_dir(log.folder)


async def _catch_up(log: DamagedLog, replayer: ProducerStateReplayer) -> bool:
    """Replay up to the end of a growing log. Returns False if replayed batches changed meanwhile.

    The last batches are read on the event loop, so that no append can follow them before the caller
    uses the result.
    """
    for _ in range(_CATCH_UP_ROUNDS_MAX):
        appended_bytes = log.writes.appended_bytes
        if not await replay_up_to(replayer, log, log.log_end_offset):
            return False
        if log.writes.appended_bytes - appended_bytes <= _FINAL_READ_BYTES_MAX:
            break
    for segment in log.segments:
        replayer.replay_segment(segment)
    return True


async def rebuild_at_start(log: DamagedLog) -> None:
    """Rebuild the damaged transaction indexes.

    In a small log, also rebuild the unchecked indexes.
    """
    is_small = log.size_bytes <= SMALL_LOG_BYTES
    is_active_damaged = log.segments[-1].transactions.is_damaged
    for segment in log.segments:
        if segment.transactions.is_damaged or (is_small and not segment.transactions.is_checked):
            await rebuild_transactions(log, segment)
    if is_active_damaged:  # otherwise its file would stay wrong until the segment rolls
        try:
            log.segments[-1].transactions.save()
        except OSError as error:
            if error.errno not in DISK_FULL_ERRNOS:
                raise


async def rebuild_transactions(log: DamagedLog, segment: Segment) -> None:
    """Rebuild a segment's index of aborted transactions.

    If retention has deleted the first records of a transaction, its entry begins with the first
    record that is left.
    """
    index = segment.transactions
    may_be_torn = (
        log.damage.is_opening
        and log.directory.stop_state is not StopState.CLEAN
        and segment.next_offset >= log.recovery_point
    )
    if index.is_damaged and not may_be_torn:  # a crash during a save is no fault of the disk
        log.damage.note_damaged_index(segment.file_path(names.TRANSACTION_INDEX_SUFFIX))
    # An empty index is correct for a segment without abort markers, which saves the replay.
    if index.is_unknown and await _has_no_abort_marker(log, segment):
        return
    while not segment.removed and not index.is_checked:
        replayer, end_offset = replayer_before_segment(log, segment), segment.next_offset
        if await replay_up_to(replayer, log, end_offset):
            aborted, unreplayed = replayer.aborted.get(segment, []), replayer.unreplayed
            # The replay skipped damage, so keep the old entries, which may cover it.
            if unreplayed and index.unchecked_entries():
                aborted, unreplayed = index.unchecked_entries(), []
            log.damage.note_unreplayed_ranges(unreplayed)
            segment.replace_aborted_transactions(segment.base_offset, end_offset, aborted)
            log.on_change(log)


async def _has_no_abort_marker(log: DamagedLog, segment: Segment) -> bool:
    """Whether the segment has no abort marker. If so, record that its transaction index is empty.

    This needs no earlier segment.
    """
    changes, end_offset, batches = segment.changes, segment.next_offset, segment.batches()

    def may_have_one() -> bool:
        return any(
            isinstance(item, Damage)
            or (item.is_control and is_abort(marker_at(batches, position, item)))
            for position, item in batches.walk(resolves=True, is_quick=True)
        )

    if await log.damage.in_thread(may_have_one) or not segment.is_unchanged(changes):
        return False
    segment.replace_aborted_transactions(segment.base_offset, end_offset, [])
    close_surplus_files(log)
    log.on_change(log)
    return True


def replayer_before_segment(log: DamagedLog, segment: Segment) -> ProducerStateReplayer:
    """Return a replayer that begins before every transaction that reaches into `segment`."""
    index, offset = segment.transactions, segment.base_offset
    entries = [] if index.is_checked or index.is_damaged else index.unchecked_entries()
    lowest_offset = min(
        (min(transaction.first_offset, transaction.last_stable_offset) for transaction in entries),
        default=-1,
    )
    replay_offset, margin_bytes = log.damage.replay_offset, 0
    # Go back to a checked index entry. Its last stable offset lies before every transaction that
    # was still open there.
    for previous in reversed([earlier for earlier in log.segments if earlier.base_offset < offset]):
        last_entry = previous.transactions.last_entry_if_checked()
        if last_entry is not None and (
            replay_offset is None or last_entry.last_offset < replay_offset
        ):
            offset = last_entry.last_stable_offset
            break
        offset = previous.base_offset
        margin_bytes += previous.size if previous.next_offset <= lowest_offset else 0
        if margin_bytes >= REPLAY_LOOK_BACK_BYTES:
            break
    return ProducerStateReplayer(offset, ProducerState(), 0)
