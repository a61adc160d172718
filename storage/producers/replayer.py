"""Derives producers and aborted transactions from checked batches, and passes over damage."""

from __future__ import annotations

import logging
from dataclasses import dataclass

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader
from storage.producers.markers import Marker, note_batch, read_marker
from storage.producers.state import ProducerState
from storage.segments.checked_batches import BatchWalker, Damage
from storage.segments.locating import find_walk_start
from storage.segments.segment import Segment
from storage.segments.transaction_index import AbortedTransaction

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class UnreplayedRange:
    """Offsets that a replay could not read. The end is exclusive."""

    base_offset: int
    end_offset: int
    open_offset: int | None
    """The first offset of the oldest transaction that may have ended there."""


def marker_at(batches: BatchWalker, position: int, header: BatchHeader) -> Marker | None:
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
        self.unreplayed: list[UnreplayedRange] = []
        self.aborted: dict[Segment, list[AbortedTransaction]] = {}
        self._timestamp_ms = timestamp_ms

    def note(
        self, segment: Segment, batches: BatchWalker, position: int, header: BatchHeader
    ) -> AbortedTransaction | None:
        """Apply one batch. Its producer counts as seen when the segment was last written."""
        seen_ms = self._timestamp_ms
        if segment.modified_ms is not None and segment.modified_ms < seen_ms:
            seen_ms = segment.modified_ms
        marker = marker_at(batches, position, header) if header.is_control else None
        return note_batch(self.producers, header, marker, seen_ms)

    def note_damage(self, damage: Damage) -> None:
        open_offset = self.producers.first_open_offset() if damage.may_hold_marker else None
        self.unreplayed.append(UnreplayedRange(damage.base_offset, damage.end_offset, open_offset))

    def replay_segment(self, segment: Segment) -> None:
        """Apply the rest of a segment, and add new damage to it. Blocks."""
        if self.offset < segment.next_offset:
            segment.add_damage(self.read(segment, segment.batches(), segment.next_offset))

    def read(self, segment: Segment, batches: BatchWalker, end_offset: int) -> list[Damage]:
        """Apply the batches of `segment` below `end_offset`, and return the damage. Blocks."""
        damage, offset = [], self.offset
        aborted = self.aborted.setdefault(segment, [])
        for position, item in batches.walk(
            *find_walk_start(segment, batches, offset), resolves=True
        ):
            if item.base_offset >= end_offset or segment.removed:
                break
            if isinstance(item, Damage):
                damage.append(item)
                if item.end_offset > offset:
                    self.note_damage(item)
            elif (
                item.producer_id >= 0
                and item.next_offset > offset
                and (entry := self.note(segment, batches, position, item))
            ):
                aborted.append(entry)
        self.offset = end_offset
        return damage
