"""What a log remembers about its *deletions*: its tombstones and transaction markers.

A tombstone or marker changes the meaning of earlier records, and compaction eventually removes it.
Suppose that a replica has the earlier records, but the leader removes the deletion before that
replica copies it. The replica would then disagree with the others for ever. So before a log removes
a deletion, it durably records the offset below which deletions may be missing. Followers compare
their logs with that offset (broker/replication/compaction.py).

This state cannot be rebuilt from the batches, so it is stored in the log's manifest file.

A *pass* is one run of compaction over the log. A deletion's *horizon* is the time from which
compaction may remove it; after that time the deletion is *expired*.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from typing import Final, NamedTuple

from ottla.core.clock import Clock
from storage.config import NEVER


class RemovedTombstones(NamedTuple):
    """The offset below which a log may have removed tombstones and transaction markers.

    The log also lacks the records that those tombstones deleted or those markers aborted. `version`
    changes with every removal. A copy of the log inherits both fields.
    """

    end_offset: int = 0
    version: int = 0


class PendingTombstones(NamedTuple):
    """The deletions that the last pass kept, and that only wait for a time or for other replicas.

    All lie below `end_offset`. The deletions whose horizon had passed lie below `expired_offset`.
    """

    end_offset: int = 0
    expired_offset: int = 0
    first_horizon_ms: int = NEVER
    last_horizon_ms: int = 0

    def due_offset(self, timestamp_ms: int) -> int:
        """Return the offset below which expired deletions justify an extra compaction pass, or 0.

        `end_offset` is returned only after the latest horizon has passed. In a busy log, new
        deletions keep raising that horizon, so the regular passes remove the deletions instead.
        """
        return self.end_offset if timestamp_ms >= self.last_horizon_ms else self.expired_offset


class TombstoneState(NamedTuple):
    """What the manifest stores about a log's tombstones and transaction markers."""

    removed: RemovedTombstones = RemovedTombstones()
    pending: PendingTombstones = PendingTombstones()


class TombstoneRemovalLimits(NamedTuple):
    """Which tombstones and markers the other replicas allow compaction to remove.

    The defaults suit a log without other replicas.
    """

    removable_below_offset: int = NEVER
    """Expired deletions below this offset may be removed."""
    removable_if_overdue_offset: int = 0
    """Deletions below this offset may also be removed, if they expired at least `wait_ms_max` ago.
    """
    wanted_offset: int = 0
    """A replica waits until all replicas have compacted everything below this offset."""
    wait_ms_max: int = NEVER


NO_REPLICA_LIMITS: Final = TombstoneRemovalLimits()
KEEP_ALL_TOMBSTONES: Final = TombstoneRemovalLimits(removable_below_offset=0)


class CompactionProgress(NamedTuple):
    """How far a replica is compacted.

    Compaction has processed everything below `clean_offset`, and may have removed deletions below
    `removed_offset`.
    """

    clean_offset: int
    removed_offset: int

    def accepts(self, source: CompactionProgress, base_offset: int, end_offset: int) -> bool:
        """Whether the batches of `source` may replace this copy's [base_offset, end_offset).

        `source` is the progress of the replica that supplies batches for a repair. Its batches must
        not bring back records that this replica's compaction has removed. They also must not lack a
        deletion that this replica's compaction has yet to apply.
        """
        compacted_offset = max(self)
        if compacted_offset > max(base_offset, source.clean_offset):
            return False
        return min(source.removed_offset, end_offset) <= max(base_offset, compacted_offset)


class TombstoneTracker:
    """Tracks the removed and pending deletions of one log. Runs on the event loop.

    `record` queues a commit of the manifest. A change is therefore durable before any later change
    of the log's files. `identity` differs between the replicas.
    """

    __slots__ = ("_clock", "_identity", "pending", "record", "removed")

    def __init__(
        self,
        state: TombstoneState,
        identity: bytes,
        clock: Clock,
        record: Callable[[TombstoneState], object],
    ) -> None:
        self.removed, self.pending = state
        self.record = record
        self._identity = identity
        self._clock = clock

    def assume_tombstones_removed(self, log_end_offset: int) -> TombstoneState:
        """Assume that any deletion may be removed or due, because the state is lost.

        The caller records the result.
        """
        self.removed = self._new_removal(log_end_offset)
        self.pending = PendingTombstones(log_end_offset, log_end_offset, 0, 0)
        return TombstoneState(self.removed, self.pending)

    def note_removal(self, end_offset: int) -> None:
        """Note that deletions below `end_offset` are about to be removed."""
        self.inherit(self._new_removal(max(end_offset, self.removed.end_offset)))

    def note_repair(self, source: CompactionProgress, base_offset: int, end_offset: int) -> None:
        """Note that batches of `source` are about to replace [base_offset, end_offset)."""
        if source.removed_offset > base_offset:
            self.note_removal(min(source.removed_offset, end_offset))

    def note_no_deletions_missing_from(self, log_end_offset: int) -> None:
        """Note that the batches which are appended from now on lack no deletion."""
        if log_end_offset < self.removed.end_offset:
            self.inherit(self._new_removal(log_end_offset))

    def inherit(self, removed: RemovedTombstones) -> None:
        """Adopt and save `removed`. An empty log does this before it copies another log."""
        if removed != self.removed:
            self.removed = removed
            self.save()

    def note_pending(self, pending: PendingTombstones) -> None:
        if pending != self.pending:
            self.pending = pending
            self.save()

    def save(self) -> None:
        self.record(TombstoneState(self.removed, self.pending))

    def _new_removal(self, end_offset: int) -> RemovedTombstones:
        """Return a `RemovedTombstones` up to `end_offset` with a new version, which is a hash."""
        seed = b"%b %d %d" % (self._identity, self.removed.version, self._clock.timestamp_ms())
        return RemovedTombstones(
            end_offset, int.from_bytes(blake2b(seed, digest_size=7).digest(), "big")
        )
