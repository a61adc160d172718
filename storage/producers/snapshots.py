"""Snapshots of a log's producer state: when they are taken, kept and used.

A snapshot is taken when the log rolls, when it is closed, after a number of appended bytes, and
when replay_limit.py asks for one. After a truncation, the producer state is rebuilt from the latest
snapshot, so no whole segment has to be read. These snapshots are kept:

- the newest two at or below the recovery point, the only ones that a start after a crash trusts
  (SAFETY.md, rule 17);
- those at the start of a segment above the recovery point, which the recovery point will reach;
- the one below which a follower has dropped its pages (manager/follower_pages.py);
- the newest few of the others.
"""

from __future__ import annotations

import logging
from collections.abc import Collection

from ottla.core.errors import DecodeError
from storage.checkpoints.cache import Checkpoints, LogKey
from storage.producers.state import ProducerState

_log = logging.getLogger(__name__)

SNAPSHOT_INTERVAL_BYTES = 16 << 20
INTERVAL_BYTES_PER_PRODUCER = 4096  # keeps snapshots far cheaper than appends
_KEPT_BELOW_RECOVERY_POINT = 2
_KEPT_ABOVE_RECOVERY_POINT = 4


class ProducerSnapshots:
    """The snapshots of one log.

    They are stored in the checkpoints, the broker's database of facts about its logs.
    """

    __slots__ = ("_checkpoints", "_kept_offset", "_key", "bytes_since_snapshot")

    def __init__(self, checkpoints: Checkpoints, key: LogKey) -> None:
        self._checkpoints = checkpoints
        self._key = key
        self._kept_offset: int | None = None
        self.bytes_since_snapshot = 0  # bytes appended since the last snapshot

    def take(self, producers: ProducerState, offset: int, data: bytes | None = None) -> None:
        """Store a snapshot of `producers`, the state after all records below `offset`.

        `data` is that snapshot, if the caller has encoded it.
        """
        self.bytes_since_snapshot = 0
        self._checkpoints.note_snapshot(self._key, offset, data or producers.encode())

    def maybe_take(self, producers: ProducerState, offset: int) -> bool:
        """Take a snapshot if enough was appended since the last one.

        Returns whether it was taken.
        """
        count = len(producers)
        if not count or self.bytes_since_snapshot <= max(
            SNAPSHOT_INTERVAL_BYTES, count * INTERVAL_BYTES_PER_PRODUCER
        ):
            return False
        self.take(producers, offset)
        return True

    def drop_old(self, recovery_point: int, segment_starts: Collection[int]) -> None:
        """Drop old snapshots.

        The newest few on each side of the recovery point stay, and so do those at segment starts
        above it.
        """
        offsets = self._checkpoints.snapshot_offsets(self._key)
        below = [offset for offset in offsets if offset <= recovery_point]
        above = [offset for offset in offsets if offset > recovery_point]
        kept = {*below[-_KEPT_BELOW_RECOVERY_POINT:], *above[-_KEPT_ABOVE_RECOVERY_POINT:]}
        kept.update(offset for offset in offsets if offset == self._kept_offset)
        kept.update(offset for offset in above if offset in segment_starts)
        self._checkpoints.drop_snapshots(self._key, [o for o in offsets if o not in kept])

    def keep_newest_below(self, offset: int) -> int:
        """Keep the newest snapshot at or below `offset` until the next call, and return its offset.

        Returns 0 if there is no such snapshot.
        """
        offsets = self._checkpoints.snapshot_offsets(self._key)
        self._kept_offset = max((stored for stored in offsets if stored <= offset), default=0)
        return self._kept_offset

    def drop_above(self, log_end_offset: int) -> None:
        """Drop the snapshots above the log end after a truncation."""
        offsets = self._checkpoints.snapshot_offsets(self._key)
        self._checkpoints.drop_snapshots(self._key, [o for o in offsets if o > log_end_offset])

    def latest(self, first: int, last: int) -> tuple[int, ProducerState]:
        """Return (offset, state) of the newest usable snapshot at an offset in [first, last].

        Without one, this returns `first` and an empty state.
        """
        for offset in reversed(self._checkpoints.snapshot_offsets(self._key)):
            if not first <= offset <= last:
                continue
            data = self._checkpoints.snapshot(self._key, offset)
            if data is None:
                continue
            try:
                return offset, ProducerState.decode(data)
            except DecodeError as error:
                _log.warning("ignoring the producer snapshot at offset %d: %s", offset, error)
        return first, ProducerState()
