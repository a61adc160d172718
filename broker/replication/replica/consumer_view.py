"""What consumers see of a replica: its offsets, its newest batches, and the fetches that wait.

For a tiered topic, consumers also see the older records in the *archive* (object storage).
"""

from __future__ import annotations

from typing import Protocol

from broker.replication.replica.serving import ServingState, offline_error
from broker.replication.state.partition_machine import PartitionMachine, Role
from ottla.core import checked
from storage.lookups import DataNotAvailableYet
lazy from broker.replication.feed import ConsumerBatchCache
lazy from broker.replication.interfaces import (
    ConsumerVisibleOffsets,
    FetchWaiter,
    ReadableLog,
    ReadOptions,
    ReadPosition,
    RemoteTier,
    TieredLog,
)
lazy from ottla.core.clock import Clock
lazy from ottla.core.health.gaps import Gaps
lazy from storage.log.log import Log
lazy from storage.segments.transaction_index import AbortedTransaction

APPENDS_WITHOUT_FETCH_MAX = 100
"""A follower assumes that its consumers have left after this many appends with no waiting fetch."""


class ViewHost(Protocol):
    """The part of ReplicaManager that a ConsumerView uses."""

    @property
    def clock(self) -> Clock: ...
    @property
    def remote_tier(self) -> RemoteTier: ...


class ConsumerView:
    """The offsets and batches that consumers see, and the fetches that wait for them to change.

    It owns those fetches and caches the offsets. Any code that can change the result of a fetch
    must call `wake_fetchers`. Reading the log is left to `Partition.read`, because a read can take
    the replica offline.
    """

    __slots__ = (
        "_cached_offsets",
        "_fetch_waiters",
        "_follower_inherited_end",
        "_host",
        "_machine",
        "_recent",
        "_serving",
        "_unread_appends",
        "has_readers",
        "log",
    )

    def __init__(
        self,
        machine: PartitionMachine,
        log: Log | None,
        serving: ServingState,
        recent: ConsumerBatchCache,
        host: ViewHost,
    ) -> None:
        self._machine = machine
        self.log = log
        """The replica's log. Only `Partition.use_log` replaces it."""
        self._serving = serving
        self._recent = recent
        self._host = host
        self.has_readers = False
        """Whether consumers wait for new records here. Only then are batches cached for them."""
        self._unread_appends = 0
        self._cached_offsets: ConsumerVisibleOffsets | None = None
        """The offsets that `read_from_batch_cache` has cached. `wake_fetchers` discards them."""
        self._fetch_waiters: dict[FetchWaiter, None] = {}
        self._follower_inherited_end = 0

    @property
    def _usable_log(self) -> Log:
        if self.log is None or self._machine.role is Role.OFFLINE:
            raise offline_error()
        return self.log

    # ---- offsets and look-ups

    @property
    def last_stable_offset(self) -> int:
        """All transactions below this offset are committed or aborted (SAFETY rule 7)."""
        log, high_watermark = self._usable_log, self._machine.high_watermark
        first_unstable = log.producers.first_undecided_offset(high_watermark)
        if first_unstable is None:
            return high_watermark
        # The first records of an open transaction can be deleted already.
        return min(max(first_unstable, log.log_start_offset), high_watermark)

    @property
    def reported_ends(self) -> tuple[int, int]:
        """The high watermark and the last stable offset that Fetch reports (SAFETY rule 71).

        After an election or a restart, the high watermark can lie below acknowledged records. A
        consumer that reached it would take it for the end of the partition. Until the inherited
        records are known to be committed, Fetch therefore reports the offsets that will hold then.
        It still returns only committed records.
        """
        high_watermark, inherited_end = self._machine.high_watermark, self._inherited_end
        if high_watermark >= inherited_end:
            return high_watermark, self.last_stable_offset
        stable_end = self._usable_log.producers.last_stable_offset_at(inherited_end)
        return inherited_end, max(stable_end, self.last_stable_offset)

    @property
    def _inherited_end(self) -> int:
        """The end of the records that this replica had when it took its role, exclusive."""
        if self._machine.role is Role.LEADER:
            return self._machine.epoch_start_offset
        return self._follower_inherited_end

    def on_became_follower(self, log_end_offset: int) -> None:
        self._follower_inherited_end = log_end_offset

    def on_truncated(self, log_end_offset: int) -> None:
        self._follower_inherited_end = min(self._follower_inherited_end, log_end_offset)

    @property
    def start_offset(self) -> int:
        """The log start offset that clients see. It may lie in the archive (tiered storage).

        Until this broker has learned the archive's first offset, the result may be too low. That is
        the safe side: a result that is too high would make consumers skip records.
        """
        log = self._usable_log
        if not log.config.is_tiered:
            return log.log_start_offset
        self._host.remote_tier.call_after_next_manifest(self.wake_fetchers)
        return self.readable_log.log_start_offset

    @property
    def proven_start_offset(self) -> int:
        """The start offset that Fetch reports. All records below it were deleted on purpose.

        A cluster that mirrors this partition deletes its own records below this offset. If this log
        has lost its first segments by accident, the result therefore stays below the log's real
        start.
        """
        log = self._usable_log
        if log.config.is_tiered and (start_offset := self.start_offset) != log.log_start_offset:
            return start_offset
        return log.deleted_below

    @property
    def skipped_offsets(self) -> int:
        """The offsets of transaction markers and aborted records, which consumer lag omits.

        The result is a bit mask of the last 1,000 offsets below the high watermark (EXACT_OFFSETS
        in ottla/core/health/lag.py). The highest bit is the newest offset.
        """
        return self._usable_log.skipped.before(self._machine.high_watermark, self.gaps)

    @property
    def gaps(self) -> Gaps:
        """The offsets that were skipped after a loss. No count of records includes them."""
        return () if self.log is None else self.log.gaps.ranges

    @property
    def readable_log(self) -> ReadableLog:
        """The log that clients read. For a tiered topic it includes the archive."""
        return self.tiered_log or self._usable_log

    @property
    def tiered_log(self) -> TieredLog | None:
        """The local and archived records as one log, or None if the topic is not tiered."""
        log = self._usable_log
        if not log.config.is_tiered:
            return None
        return self._host.remote_tier.open(log, is_leader=self._machine.is_leader)

    def aborted_transactions(self, offset: int, end_offset: int) -> list[AbortedTransaction]:
        try:
            return self.readable_log.aborted_transactions(offset, end_offset)
        except DataNotAvailableYet as missing:
            missing.waiters[self.wake_fetchers] = None
            raise

    def offset_for_leader_epoch(
        self, leader_epoch: int, *, may_follow: bool = False
    ) -> tuple[int, int] | None:
        """Return (largest epoch <= `leader_epoch`, its exclusive end offset), or None if unknown.

        If all records of that epoch are deleted, its end offset is the log start offset.
        """
        self._serving.check_role(may_follow)
        log = self.readable_log
        epoch_and_end = log.epochs.end_offset_for(leader_epoch, self._usable_log.log_end_offset)
        return (
            None
            if epoch_and_end is None
            else (epoch_and_end[0], max(epoch_and_end[1], log.log_start_offset))
        )

    def readable_replicas(self) -> list[tuple[int, int, int]]:
        """Return (broker id, log start offset, log end offset) of the leader and its in-sync
        followers. A follower is omitted while the leader does not know its log end offset, for
        example after it has disconnected.

        The leader chooses a consumer's preferred read replica from this list (KIP-392).
        """
        start, end = self.start_offset, self._usable_log.log_end_offset
        is_tiered = self._usable_log.config.is_tiered  # then every replica can read the archive
        leader_id = self._machine.leader_id
        replicas = [] if leader_id is None else [(leader_id, start, end)]
        for broker_id, follower in self._machine.followers.items():
            if broker_id in self._machine.isr and follower.log_end_offset is not None:
                follower_start = None if is_tiered else follower.log_start_offset
                replicas.append(
                    (
                        broker_id,
                        start if follower_start is None else follower_start,
                        follower.log_end_offset,
                    )
                )
        return replicas

    # ---- recent batches

    def read_from_batch_cache(
        self, position: ReadPosition, reader: ReadOptions, max_bytes: int
    ) -> tuple[ConsumerVisibleOffsets, bytes] | None:
        """Serve a fetch from the cache of recent batches, which never contains aborted records.

        Return ((high watermark, last stable offset, log start offset), batches). Return None if the
        cache cannot serve this fetch. The caller must then use `check_leader` and `Partition.read`.
        """
        log = self.log
        if log is None or not log.health.usable or log.damage.aborted_unknown_offset is not None:
            return None
        if self._cached_offsets is None:
            self._cached_offsets = self._readable_offsets()
        # An optional self-check, which recomputes the cached offsets.
        elif checked.is_on:
            checked.compare(log.folder, self._cached_offsets, self._readable_offsets())
        offsets, offset = self._cached_offsets, position.fetch_offset
        if offsets is None or position.current_leader_epoch not in (self._machine.leader_epoch, -1):
            return None
        # `offsets[2]` is the log start offset.
        if offset < offsets[2] or not (reader.may_follow or self._machine.role is Role.LEADER):
            return None
        # The flag selects index 1, the last stable offset, or index 0, the high watermark.
        if offset == (end_offset := offsets[reader.committed_only]):
            return offsets, b""
        batches = self._recent.read(offset, end_offset, max_bytes, self._host.clock.now_ms())
        return None if batches is None else (offsets, batches)

    def _readable_offsets(self) -> ConsumerVisibleOffsets | None:
        """Return the offsets that all consumers see, or None if the replica may have to refuse
        reads, or if Fetch must report other offsets than those at which it stops.
        """
        if self._machine.high_watermark < self._inherited_end:
            return None
        serving, is_leader = self._serving, self._machine.role is Role.LEADER
        may_serve = is_leader or (serving.serves_as_follower and not serving.has_left_isr)
        # A leader on probation waits for its followers to confirm its log (state/probation.py).
        if may_serve and not serving.probation:
            return self._machine.high_watermark, self.last_stable_offset, self.start_offset
        return None

    def cache_for_readers(self, batches: memoryview) -> None:
        """Cache the batches that a follower has appended, unless its consumers have left."""
        self._unread_appends = 0 if self._fetch_waiters else self._unread_appends + 1
        if self._unread_appends < APPENDS_WITHOUT_FETCH_MAX:
            self._recent.append_replicated(batches, self._host.clock.now_ms())
        else:
            self.has_readers, self._unread_appends = False, 0
            # The cache is not updated any more, so it would miss an abort marker.
            self._recent.clear()

    # ---- waiting fetches

    def add_waiter(self, waiter: FetchWaiter) -> None:
        """Register a reader that waits for new data. Until `remove_waiter` is called, the reader is
        woken whenever a fetch might return a different result."""
        self._fetch_waiters[waiter] = None
        self.has_readers = True

    def remove_waiter(self, waiter: FetchWaiter) -> None:
        self._fetch_waiters.pop(waiter, None)

    def wake_fetchers(self) -> None:
        """Wake the waiting fetches. Call this whenever a fetch might return a different result."""
        self._cached_offsets = None
        for waiter in [*self._fetch_waiters]:
            waiter.wake()

    def invalidate_cached_offsets(self) -> None:
        """Discard the cached offsets, but wake no fetch yet."""
        self._cached_offsets = None
