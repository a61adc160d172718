"""Schedules the attempts to repair the damaged offset ranges in this broker's logs.

An *attempt* (attempt.py) fetches the records from another replica or from the archive, and writes
them into the log. A failed attempt is repeated with a growing pause.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final

from broker.repair.attempt import RangeChanged, RepairAttempt, RepairFailure, describe_offsets
from broker.repair.sources import RepairSources, is_broker
from broker.repair.status import RangeState, RangeStatus, RepairCounts
from broker.replication.state.partition_machine import Role
from ottla.core.backoff import Backoff
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import read_header
from storage.process.tasks import start_in_group
lazy from broker.control.metadata_cache import MetadataCache, MetadataDelta
lazy from broker.replication.manager import ReplicaManager
lazy from broker.replication.partition import Partition
lazy from ottla.core.clock import Clock
lazy from storage.damage.log_damage import Damage
lazy from storage.log.log import Log

logger = logging.getLogger(__name__)

PAUSE_MS_MIN: Final = 100
PAUSE_MS_MAX: Final = 10_000
COMPACTION_WAIT_MS_MAX: Final = 10_000
"""How long `repair_now` waits for a log that compaction rewrites."""


@dataclass(slots=True)
class _RangeRetryState:
    found_ms: int
    due_ms: int = 0
    backoff: Backoff = field(default_factory=lambda: Backoff(PAUSE_MS_MIN, PAUSE_MS_MAX))
    failure: RepairFailure | None = None


@dataclass(slots=True)
class _ReplicaRepairState:
    """The repair state of one damaged replica."""

    ranges: dict[tuple[int, int], _RangeRetryState] = field(default_factory=dict)
    """The damaged ranges, by base offset and end offset."""
    changed: asyncio.Event = field(default_factory=asyncio.Event)


class Repairer:
    """Runs a task for each replica that has damage.

    At most three attempts run at a time: a first one, a repeated one, and one for an internal
    topic. Each kind has its own lock, so the repair of new damage does not wait for the retries of
    ranges that cannot be repaired.
    """

    def __init__(
        self,
        replicas: ReplicaManager,
        metadata: MetadataCache,
        sources: RepairSources,
        clock: Clock,
    ) -> None:
        self.counts: defaultdict[str, RepairCounts] = defaultdict(RepairCounts)
        """The counts of repairs, by the path of the log directory."""
        self._replicas = replicas
        self._metadata = metadata
        self._sources = sources
        self._clock = clock
        self._repairs: dict[Partition, _ReplicaRepairState] = {}
        self._first_attempt_lock, self._retry_lock, self._internal_topic_lock = (
            asyncio.Lock() for _ in range(3)
        )
        self._group: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Start a repair task for each replica that gets damaged, until cancelled."""
        unsubscribe = self._metadata.subscribe(self._on_delta)
        try:
            async with asyncio.TaskGroup() as self._group:
                self._replicas.on_damage = self._on_damage
                for replica in self._replicas.partitions:
                    self._on_damage(replica)
                await asyncio.Event().wait()
        finally:
            unsubscribe()

    def ranges(self) -> list[RangeStatus]:
        now_ms = self._clock.now_ms()
        return [
            RangeStatus(
                replica.topic,
                replica.index,
                damage.base_offset,
                damage.end_offset,
                replica.usable_log.directory.path,
                now_ms - retry.found_ms,
                retry.failure.state if retry.failure else RangeState.REPAIRING,
                str(retry.failure or "the repair is under way"),
                tuple(s for s in retry.failure.absent if is_broker(s)) if retry.failure else (),
            )
            for replica, replica_repair in self._repairs.items()
            for damage, retry in self._refresh_ranges(replica, replica_repair)
        ]

    def retry_now(self) -> None:
        for replica_repair in self._repairs.values():
            _retry_at_once(replica_repair)

    async def repair_now(
        self, replica: Partition, offsets: range, *, is_given_up: bool = False
    ) -> list[RepairFailure]:
        """Repair the ranges that overlap `offsets`, and return why parts of them remain.

        `is_given_up` means that an operator has accepted the loss of `offsets`. Raises
        ProtocolError.
        """
        failures: list[RepairFailure] = []
        offset, busy_ms = offsets.start, 0
        given_up = offsets if is_given_up else range(0)
        while True:
            log = replica.usable_log
            # Wait until the log has finished examining the damage that reads have found.
            await log.damage.settled()
            damage = next(
                (damaged for damaged in log.damage.ranges if damaged.end_offset > offset), None
            )
            if damage is None or damage.base_offset >= offsets.stop:
                return failures
            try:
                failure = await self._attempt(replica, log, damage, None, given_up)
            except RangeChanged:
                if (busy_ms := busy_ms + PAUSE_MS_MIN) > COMPACTION_WAIT_MS_MAX:
                    message = f"the log of {log.topic}-{log.partition} is busy: try again"
                    raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, message) from None
                await asyncio.sleep(PAUSE_MS_MIN / 1000)
                continue
            if failure is not None:
                failures.append(failure)
                offset = damage.end_offset

    def _on_delta(self, delta: MetadataDelta) -> None:
        if delta.brokers or delta.snapshot:
            self.retry_now()

    def _on_damage(self, replica: Partition) -> None:
        if (replica_repair := self._repairs.get(replica)) is not None:
            # A producer has sent a damaged batch again, and its copy can repair the log.
            if replica.resent_batch is not None:
                _retry_at_once(replica_repair)
            replica_repair.changed.set()
        elif replica.log is not None and replica.log.damage.ranges:
            replica_repair = self._repairs[replica] = _ReplicaRepairState()
            start_in_group(self._group, self._repair_all(replica, replica_repair))

    def _refresh_ranges(
        self, replica: Partition, replica_repair: _ReplicaRepairState
    ) -> list[tuple[Damage, _RangeRetryState]]:
        """Return the log's damaged ranges with their retry states, and forget former ranges."""
        log = replica.log
        if log is None or not log.health.usable or replica.machine.role is Role.OFFLINE:
            return []
        previous, now_ms = replica_repair.ranges, self._clock.now_ms()
        damaged = {(damage.base_offset, damage.end_offset): damage for damage in log.damage.ranges}
        replica_repair.ranges = {
            key: previous.get(key) or _RangeRetryState(now_ms) for key in damaged
        }
        return [*zip(damaged.values(), replica_repair.ranges.values(), strict=True)]

    async def _repair_all(self, replica: Partition, replica_repair: _ReplicaRepairState) -> None:
        try:
            while current := self._refresh_ranges(replica, replica_repair):
                replica_repair.changed.clear()
                damage, retry = min(current, key=lambda pair: pair[1].due_ms)
                if (wait_ms := retry.due_ms - self._clock.now_ms()) > 0:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(wait_ms / 1000):
                            await replica_repair.changed.wait()
                else:
                    await self._attempt_and_reschedule(replica, damage, retry)
        finally:
            del self._repairs[replica]
            replica.resent_batch = None

    async def _attempt_and_reschedule(
        self, replica: Partition, damage: Damage, retry: _RangeRetryState
    ) -> None:
        log, previous_failure = replica.usable_log, retry.failure
        name = describe_offsets(log, damage.base_offset, damage.end_offset)
        failure = None
        try:
            failure = await self._attempt(replica, log, damage, previous_failure, range(0))
        except RangeChanged:
            retry.backoff.delay_ms = min(retry.backoff.delay_ms, 4 * PAUSE_MS_MIN)
        except Exception as error:  # the broker still serves all other records
            logger.exception("%s: the repair has failed", name)
            failure = RepairFailure(error=f"the repair has failed: {error!r}")
        retry.due_ms = self._clock.now_ms() + retry.backoff.next_delay_ms()
        if failure is None:
            return
        retry.failure = failure
        if previous_failure is None or previous_failure.state is not failure.state:
            logger.error("%s cannot be repaired now: %s", name, failure)
        # The log is not replaced at once: other replicas may first need it for their own repairs.
        # `maybe_recopy_damaged_log` renames its folder, and copies the whole log from another
        # replica.
        needs_new_log = retry.backoff.is_at_max and (
            failure.is_too_large
            or any(part.are_copies_never_usable(log) for part in failure.lacking)
        )
        if needs_new_log:
            self._replicas.maybe_recopy_damaged_log(replica)

    async def _attempt(
        self,
        replica: Partition,
        log: Log,
        damage: Damage,
        previous_failure: RepairFailure | None,
        given_up: range,
    ) -> RepairFailure | None:
        async with (
            self._retry_lock
            if previous_failure
            else self._internal_topic_lock
            if replica.internal
            else self._first_attempt_lock
        ):
            brokers = self._sources.other_replicas(log)
            counts = self.counts[log.directory.path]
            resent = replica.resent_batch
            if resent is not None and read_header(resent).base_offset < damage.end_offset:
                replica.resent_batch = None
            attempt = RepairAttempt(self._sources, log, damage, counts, given_up=given_up)
            previous_failure = previous_failure or RepairFailure()
            return await attempt.run(
                brokers, previous_failure.distrusted, resent, previous_failure.responsive
            )


def _retry_at_once(replica_repair: _ReplicaRepairState) -> None:
    for retry in replica_repair.ranges.values():
        retry.due_ms = min(retry.due_ms, 1)  # new ranges are due at 0, and run first
        retry.backoff.reset()
    replica_repair.changed.set()
