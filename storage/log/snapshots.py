"""Takes the producer snapshots of an open log, and rebuilds its producer state from them.

producers/snapshots.py stores the snapshots, and says when one is taken and how long it is kept.

A *producer snapshot* is the state of all idempotent and transactional producers at one offset.
While `damage.replay_offset` is set, the state may lack the batches of a damaged range. No snapshot
is taken then, because the older snapshots are needed to rebuild the state after the repair.
"""

from __future__ import annotations

import weakref

from ottla.core.errors import DecodeError
from storage.log.replay_limit import ReplayWork
from storage.log.state import SharedLogState
from storage.producers.replayer import ProducerStateReplayer
from storage.producers.snapshots import ProducerSnapshots


class LogSnapshots:
    """The producer snapshots of one open log."""

    def __init__(self, log: SharedLogState, stored: ProducerSnapshots) -> None:
        self._log: SharedLogState = weakref.proxy(log)
        self.stored = stored

    def take(self, encoded: bytes | None = None) -> None:
        """Take a snapshot at the log end. `encoded` is that snapshot, if the caller has it."""
        log = self._log
        if log.damage.replay_offset is None:  # otherwise the older snapshots have to stay
            self.stored.take(log.producers, log.log_end_offset, encoded)

    def take_snapshot_if_due(self) -> None:
        """Take a snapshot if enough was appended since the last one, and drop the old snapshots."""
        log = self._log
        is_certain = log.damage.replay_offset is None
        if is_certain and self.stored.maybe_take(log.producers, log.log_end_offset):
            self.stored.drop_old(log.recovery_point, log.segment_list.base_offsets)

    def request_snapshot(self) -> None:
        """Make a recovery snapshot due at once (replay_limit.py)."""
        log = self._log
        log.replay = ReplayWork(log.replay.work + 1)
        log.note_changed()

    def expire_producers(self, timestamp_ms: int, expiration_ms: int) -> None:
        """Forget producers that were not seen for `expiration_ms`, unless in a transaction."""
        if self._log.producers.expire(timestamp_ms, expiration_ms):
            self.request_snapshot()

    def rebuild_producers(self) -> None:
        """Rebuild the producer state after a truncation, from a snapshot and the batches
        after it."""
        log = self._log
        if not len(log.producers):
            return
        replayer = self.replayer_at(log.log_end_offset)
        start, log.producers = replayer.offset, replayer.producers
        try:
            for segment in log.segments:
                replayer.replay_segment(segment)
                if segment.next_offset <= log.recovery_point and start < segment.next_offset:
                    segment.close_files_until_needed()
        except (DecodeError, OSError) as error:
            log.health.stop(f"its producers could not be read after a truncation: {error}")
            log.health.raise_read_error(error)
        log.damage.has_producers_from_snapshot &= not replayer.unreplayed
        log.damage.note_unreplayed_ranges(replayer.unreplayed)

    def replayer_at(self, offset: int) -> ProducerStateReplayer:
        """Return a replayer with the newest producer snapshot at or below `offset`.

        A replayer applies the log's later batches to that producer state.
        """
        log = self._log
        first, last = log.segment_list.base_offsets[0], min(offset, log.log_end_offset)
        return ProducerStateReplayer(*self.stored.latest(first, last), log.clock.timestamp_ms())
