"""Derives producers and aborted transactions from checked batches, and passes over damage."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader
from storage import names
from storage.checked_batches import Batches, Damage
from storage.directory import StopState
from storage.markers import Marker, note_batch, read_marker
from storage.producers import ProducerState
from storage.segment import Segment
from storage.transaction_index import AbortedTransaction

if TYPE_CHECKING:
    from storage.local_log import LocalLog

logger = logging.getLogger(__name__)

SMALL_LOG_BYTES: Final = 1 << 20
"""In a larger log, an index without a checksum is checked at its first use, not at the start."""
MARGIN_BYTES: Final = 64 << 20
"""That check begins so far before the first record that the index names."""
_BRIEF_BYTES: Final = 128 << 10
_CATCH_UPS_MAX: Final = 32


@dataclass(frozen=True, slots=True)
class Unreplayed:
    """Offsets that a replay could not read. The end is exclusive."""

    base_offset: int
    end_offset: int
    open_offset: int | None
    """The first offset of the oldest transaction that may have ended there."""


def marker_at(batches: Batches, position: int, header: BatchHeader) -> Marker | None:
    try:
        return read_marker(batches.read(position, header.size), 0, header)
    except DecodeError as error:  # the batch is stored as it was sent, so do not stop
        logger.warning("%s, offset %d: %s", batches.file.path, header.base_offset, error)
        return None


class Replayer:
    """Applies batches to `producers`, which covers everything below `offset`."""

    def __init__(self, offset: int, producers: ProducerState, timestamp_ms: int) -> None:
        self.offset = offset
        self.producers = producers
        self.unreplayed: list[Unreplayed] = []
        self.aborted: dict[Segment, list[AbortedTransaction]] = {}
        self._timestamp_ms = timestamp_ms

    def note(
        self, segment: Segment, batches: Batches, position: int, header: BatchHeader
    ) -> AbortedTransaction | None:
        """Apply one batch. Its producer counts as seen when the segment was last written."""
        seen_ms = self._timestamp_ms
        if segment.modified_ms is not None and segment.modified_ms < seen_ms:
            seen_ms = segment.modified_ms
        marker = marker_at(batches, position, header) if header.is_control else None
        return note_batch(self.producers, header, marker, seen_ms)

    def note_damage(self, damage: Damage) -> None:
        open_offset = self.producers.first_open_offset() if damage.may_hold_marker else None
        self.unreplayed.append(Unreplayed(damage.base_offset, damage.end_offset, open_offset))

    def replay_segment(self, segment: Segment) -> None:
        """Apply the rest of a segment, and add new damage to it. Blocks."""
        if self.offset < segment.next_offset:
            segment.add_damage(self._read(segment, segment.batches(), segment.next_offset))

    async def advance(self, log: LocalLog, end_offset: int) -> bool:
        """Apply the batches below `end_offset` in a thread. False if they changed meanwhile."""
        rewrites = log.rewrites
        while self.offset < end_offset:
            segment = log.segment_at(self.offset)
            changes, stop = segment.changes, min(end_offset, segment.next_offset)
            read = partial(self._read, segment, segment.batches(), stop)
            found = await log.damage.in_thread(read)
            log.check_readable()
            log.close_surplus_files()
            if log.rewrites != rewrites or not segment.is_unchanged(changes):
                return False
            if segment.add_damage(found):
                log.damage.refresh()
        return True

    def _read(self, segment: Segment, batches: Batches, end_offset: int) -> list[Damage]:
        found, offset = [], self.offset
        aborted = self.aborted.setdefault(segment, [])
        for position, item in batches.walk(*segment.start_for(batches, offset), resolves=True):
            if item.base_offset >= end_offset or segment.removed:
                break
            if isinstance(item, Damage):
                found.append(item)
                if item.end_offset > offset:
                    self.note_damage(item)
            elif (
                item.producer_id >= 0
                and item.next_offset > offset
                and (entry := self.note(segment, batches, position, item))
            ):
                aborted.append(entry)
        self.offset = end_offset
        return found


async def replay(log: LocalLog) -> None:
    """Derive again what is provisional, after an unreplayed range has changed."""
    damage = log.damage
    while (offset := damage.replay_offset) is not None:
        replayer = log.replayer_at(offset)
        if not await _catch_up(log, replayer) or offset != damage.replay_offset:
            continue
        for segment, aborted in replayer.aborted.items():
            if segment.next_offset > offset and not segment.removed:
                first = max(offset, segment.base_offset)
                segment.replace_aborted(first, segment.next_offset, aborted)
        oldest = log.segments[0]
        lacks_start = offset == oldest.base_offset and bool(oldest.damage) and not oldest.size
        if not (damage.knows_producers or lacks_start):  # or else the snapshot knew more
            log.producers = replayer.producers
        log.on_rewritten()  # the last stable offset
        damage.unreplayed = []
        damage.note_unreplayed(replayer.unreplayed)
        if not damage.unreplayed:
            # The result must be durable before the next start relies on it.
            await damage.in_thread(partial(_save, log) if damage.is_opening else log.flush)
            if not damage.unreplayed:
                damage.replay_offset, damage.knows_producers = None, False
                damage.refresh()
                log.ask_for_snapshot()
        return


def _save(log: LocalLog) -> None:
    for segment in log.segments:
        segment.transactions.save()
    log.vfs.fsync_dir(log.folder)


async def _catch_up(log: LocalLog, replayer: Replayer) -> bool:
    """Reach the end of a log that grows. The last batches are read without a pause."""
    for _ in range(_CATCH_UPS_MAX):
        appended_bytes = log.writes.appended_bytes
        if not await replayer.advance(log, log.log_end_offset):
            return False
        if log.writes.appended_bytes - appended_bytes <= _BRIEF_BYTES:
            break
    for segment in log.segments:
        replayer.replay_segment(segment)
    return True


def to_rebuild_at_start(log: LocalLog) -> list[Segment]:
    is_small = log.size_bytes <= SMALL_LOG_BYTES
    return [
        segment
        for segment in log.segments
        if segment.transactions.is_damaged or (is_small and not segment.transactions.is_checked)
    ]


async def rebuild_transactions(log: LocalLog, segment: Segment) -> None:
    """Make a segment's index of aborted transactions again.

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
    while not segment.removed and not index.is_checked:
        replayer, end_offset = transactions_before(log, segment), segment.next_offset
        if await replayer.advance(log, end_offset):
            aborted, unreplayed = replayer.aborted.get(segment, []), replayer.unreplayed
            if unreplayed and not index.is_damaged:  # it knows more than the batches do
                aborted, unreplayed = index.unchecked_entries(), []
            log.damage.note_unreplayed(unreplayed)
            segment.replace_aborted(segment.base_offset, end_offset, aborted)
            log.on_change(log)


def transactions_before(log: LocalLog, segment: Segment) -> Replayer:
    """Return a replayer that begins before every transaction that reaches into `segment`."""
    index, offset = segment.transactions, segment.base_offset
    named = [] if index.is_checked or index.is_damaged else index.unchecked_entries()
    lowest = min((min(one.first_offset, one.last_stable_offset) for one in named), default=-1)
    provisional, margin_bytes = log.damage.replay_offset, 0
    for before in reversed([one for one in log.segments if one.base_offset < offset]):
        last = before.transactions.last_checked()
        if last is not None and (provisional is None or last.last_offset < provisional):
            offset = last.last_stable_offset
            break
        offset = before.base_offset
        margin_bytes += before.size if before.next_offset <= lowest else 0
        if margin_bytes >= MARGIN_BYTES:
            break
    return Replayer(offset, ProducerState(), 0)
