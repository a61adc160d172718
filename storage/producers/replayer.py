"""Rebuilds a log's producer state and aborted transactions by replaying its verified batches.

A damaged range of batches is skipped, and recorded as an `UnreplayedRange`. Such a range may have
contained a *marker*, the record that commits or aborts a transaction.
"""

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
    oldest_open_transaction_offset: int | None
    """The first offset of the oldest transaction whose marker may be in the unreadable range.

    None if no transaction was open, or if the range cannot contain a marker.
    """


def marker_at(batches: BatchWalker, position: int, header: BatchHeader) -> Marker | None:
    """Return the marker in the control batch at `position`, or None if it has no valid one."""
    try:
        return read_marker(batches.read(position, header.size), 0, header)
    except DecodeError as error:  # the batch was written like this, so it is no disk damage
        logger.warning("%s, offset %d: %s", batches.file.path, header.base_offset, error)
        return None


class ProducerStateReplayer:
    """Applies batches to `producers`, the state that results from all batches below `offset`."""

    def __init__(self, offset: int, producers: ProducerState, timestamp_ms: int) -> None:
        self.offset = offset
        self.producers = producers
        self.unreplayed: list[UnreplayedRange] = []
        self.aborted: dict[Segment, list[AbortedTransaction]] = {}
        self._timestamp_ms = timestamp_ms

    def note(
        self, segment: Segment, batches: BatchWalker, position: int, header: BatchHeader
    ) -> AbortedTransaction | None:
        """Apply one batch, and return the transaction that it aborts, if any.

        The segment's modification time is used as the time at which the producer was last seen,
        unless it lies in the future.
        """
        seen_ms = self._timestamp_ms
        if segment.modified_ms is not None and segment.modified_ms < seen_ms:
            seen_ms = segment.modified_ms
        marker = marker_at(batches, position, header) if header.is_control else None
        return note_batch(self.producers, header, marker, seen_ms)

    def note_damage(self, damage: Damage) -> None:
        """Record a skipped range, with the oldest open transaction whose marker may be in it."""
        open_offset = self.producers.first_open_txn_offset() if damage.may_hold_marker else None
        self.unreplayed.append(UnreplayedRange(damage.base_offset, damage.end_offset, open_offset))

    def replay_segment(self, segment: Segment) -> None:
        """Apply a segment's batches from `offset` on, and record any damage in the segment.

        Blocks.
        """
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
