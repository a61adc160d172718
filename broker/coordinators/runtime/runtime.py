"""Runs a pure coordinator over the partitions of an internal topic that this broker leads.

The coordinator's logic does no I/O; this runtime does it instead. A *machine* is the coordinator's
state for one partition, and a *shard* connects a machine to its partition's log. A *decision* is a
function that handles one request or deadline. It receives a *ticket*, which identifies the request,
and a *turn*, which collects records and responses. A *step* runs one decision and writes its
records.

When this broker becomes leader of a partition, the runtime opens a shard, which loads the state.
When the broker loses the leadership, or a new leader epoch begins, the runtime closes the shard.
Requests are routed by partition.

`next_deadline()` returns when `on_deadline()` must be called, and only `run()` waits for that time.
It visits only the shards that are due.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from broker.coordinators.runtime.deadlines import DeadlineQueue
from broker.coordinators.runtime.loading import LoadResult, replay_log, wait_replayed_committed
from broker.coordinators.runtime.machine import (
    CoordinatorStateMachine,
    DecisionEffects,
    RequestTicket,
)
from broker.coordinators.runtime.replicated_partition import ReplicatedPartition
from broker.coordinators.runtime.shard import CoordinatorShard, ShardLimits
from broker.replication.interfaces import TransactionMarker
from ottla.core import checked
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from storage.process.measures import DurationHistogram

logger = logging.getLogger(__name__)

CONCURRENT_LOADS_MAX: Final = 4
"""The most shards that load at once. More would not be faster on one core, but need more memory."""
_INITIAL_WARNINGS_MAX: Final = 10
_LOAD_FAILURES_PER_WARNING: Final = 120
"""After the first `_INITIAL_WARNINGS_MAX` failed loads, only one in this many is logged.

A damaged batch can prevent the load for days, and then causes a warning every ten minutes.
"""
_NEVER_MS: Final = 2**62


class CoordinatorRuntime[MachineT: CoordinatorStateMachine[Any]]:
    """The shards of one internal topic."""

    def __init__(
        self,
        topic: str,
        make_machine: Callable[[int], MachineT],
        partition_at: Callable[[int], ReplicatedPartition],
        clock: Clock,
        limits: ShardLimits | None = None,
        *,
        is_compacted: bool = False,
        with_history: tuple[bytes, ...] = (),
        after_step: Callable[[int, MachineT], None] | None = None,
    ) -> None:
        """Create a runtime without shards.

        `make_machine(index)` returns an empty state. `partition_at` may raise ProtocolError.
        `is_compacted` means that a record replaces all earlier records of its key, so a load skips
        those. `LatestRecordsByKey` explains `with_history`. `after_step(index, machine)` is called
        after each decision, and must not submit another.
        """
        self._replay_log = partial(replay_log, is_compacted=is_compacted, with_history=with_history)
        self.topic = topic
        self._make_machine = make_machine
        self._partition_at = partition_at
        self._clock = clock
        self._limits = limits or ShardLimits()
        self._shards: dict[int, CoordinatorShard[MachineT]] = {}
        self.counts: Counter[tuple[str, str]] = Counter()
        """The metrics of the machines: (what, label) → how many."""
        # How long each successful load of a shard took.
        self.loads = DurationHistogram()
        self.load_failures = 0
        self.loaded_records = 0
        self._last_ticket: RequestTicket = 0
        self._after_step = after_step
        self._deadlines: DeadlineQueue[int] = DeadlineQueue()
        self._wake = asyncio.Event()
        self._asleep_until_ms = _NEVER_MS

    # ---- leadership

    def on_leadership(self, index: int, leader_epoch: int, is_leader: bool) -> None:
        """Open or close the shard of partition `index`, as this broker begins or ceases to lead it.

        Called on the event loop, in the order of the changes.
        """
        shard = self._shards.get(index)
        if shard is not None:
            if is_leader and shard.leader_epoch == leader_epoch:
                return
            del self._shards[index]
            shard.close()
        if not is_leader:
            return
        try:
            partition = self._partition_at(index)
        except ProtocolError as error:
            logger.warning(
                "this broker leads %s-%d but cannot use it: %s", self.topic, index, error
            )
            return
        self._shards[index] = CoordinatorShard(
            index,
            leader_epoch,
            partition,
            self._clock,
            self._limits,
            self.counts,
            self._after_shard_step,
        )
        self._schedule(self._shards[index])

    @property
    def indexes(self) -> tuple[int, ...]:
        """The partitions that this broker coordinates, including those that are loading."""
        return tuple(self._shards)

    def leader_epoch(self, index: int) -> int | None:
        """Return the leader epoch of a partition's shard; None if this broker has no shard."""
        shard = self._shards.get(index)
        return None if shard is None else shard.leader_epoch

    def is_active(self, index: int) -> bool:
        """Whether this broker serves requests for the partition."""
        shard = self._shards.get(index)
        return shard is not None and shard.machine is not None

    def is_busy(self, index: int) -> bool:
        """Whether the partition's shard is in the middle of a step, so that new requests queue."""
        shard = self._shards.get(index)
        return shard is not None and shard.is_busy

    def has_pending_marker(self, index: int, producer_id: int) -> bool:
        """Whether a marker of the producer waits for the busy shard, and is not in the log yet."""
        shard = self._shards.get(index)
        return shard is not None and producer_id in shard.pending_marker_producers

    def active_state_machine(self, index: int) -> MachineT | None:
        """Return the state of a partition, for reading only; None if it is not active."""
        shard = self._shards.get(index)
        return None if shard is None else shard.machine

    def machines(self) -> tuple[MachineT, ...]:
        """Return the states of all active partitions, for reading only."""
        return tuple(s.machine for s in self._shards.values() if s.machine is not None)

    # ---- requests

    def submit(
        self, index: int, decide: Callable[[MachineT, RequestTicket, DecisionEffects[Any]], None]
    ) -> asyncio.Future[Any]:
        """Run `decide` on the machine of partition `index`, and return a future of the response.

        The decision runs before this returns, unless the shard is busy.

        The future is done once everything that the decision saw is committed. Its ProtocolErrors
        can be sent to clients: NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS,
        COORDINATOR_NOT_AVAILABLE, UNKNOWN_SERVER_ERROR and those of `decide`. Cancelling the future
        abandons the request.
        """
        return self._call_shard(
            index, lambda shard, ticket, future: shard.submit(ticket, future, decide)
        )

    def end_transaction(self, index: int, marker: TransactionMarker) -> asyncio.Future[None]:
        """End a producer's transaction in partition `index`; see
        `CoordinatorShard.end_transaction`.
        """
        return self._call_shard(
            index, lambda shard, ticket, future: shard.end_transaction(ticket, future, marker)
        )

    def _call_shard(
        self,
        index: int,
        call: Callable[[CoordinatorShard[MachineT], RequestTicket, asyncio.Future[Any]], None],
    ) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        shard = self._shards.get(index)
        if shard is None:
            future.set_exception(
                ProtocolError(
                    ErrorCode.NOT_COORDINATOR, f"this broker does not lead {self.topic}-{index}"
                )
            )
            return future
        self._last_ticket += 1
        call(shard, self._last_ticket, future)
        return future

    def tell(self, index: int, decide: Callable[[MachineT, DecisionEffects[Any]], None]) -> bool:
        """Run a decision that no request waits for. Return False if the partition is not active
        here.
        """
        shard = self._shards.get(index)
        return shard is not None and shard.tell(decide)

    # ---- time

    def next_deadline(self) -> int | None:
        """Return when `on_deadline` must be called, in monotonic ms."""
        deadlines = [shard.next_deadline() for shard in self._shards.values()]
        return min((deadline for deadline in deadlines if deadline is not None), default=None)

    def on_deadline(self, now_ms: int) -> list[CoordinatorShard[MachineT]]:
        """Do a bounded part of the due work. Returns the shards that it has visited."""
        # Pop due partitions until `pop_due` returns None.
        indexes = iter(partial(self._deadlines.pop_due, now_ms), None)
        due = [self._shards[index] for index in indexes if index in self._shards]
        # This self-check runs only with CHECK_OTTLA_STATE=1. It raises if a due shard was missed.
        if checked.is_on:
            checked.compare(self.topic, [], self._overdue_shard_indexes(due, now_ms))
        for shard in due:
            shard.on_deadline(now_ms)
            self._schedule(shard)
        return due

    def _overdue_shard_indexes(
        self, due: list[CoordinatorShard[MachineT]], now_ms: int
    ) -> list[int]:
        """Return the shards that are due but are not in `due`.

        Any such shard is a bug in the scheduling.
        """
        others = (
            shard for shard in self._shards.values() if shard not in due and not shard.is_busy
        )
        return [shard.index for shard in others if (shard.next_deadline() or _NEVER_MS) <= now_ms]

    def _after_shard_step(self, shard: CoordinatorShard[MachineT]) -> None:
        self._schedule(shard)
        if self._after_step is not None and shard.machine is not None:
            self._after_step(shard.index, shard.machine)

    def _schedule(self, shard: CoordinatorShard[MachineT]) -> None:
        """Schedule a shard's deadline. Call this whenever it may have become earlier."""
        if (deadline := shard.next_deadline()) is not None:
            self._deadlines.schedule_no_later_than(shard.index, deadline)
            if deadline < self._asleep_until_ms:
                self._wake.set()

    async def run(self) -> None:
        """Load shards and call `on_deadline` until cancelled. Then fail all waiting requests."""
        slots = asyncio.Semaphore(CONCURRENT_LOADS_MAX)
        try:
            async with asyncio.TaskGroup() as tasks:
                while True:
                    now_ms = self._clock.now_ms()
                    for shard in self.on_deadline(now_ms):
                        if shard.is_load_due(now_ms):
                            shard.is_loading = True
                            tasks.create_task(self._load(shard, slots))
                    await self._sleep(now_ms)
        finally:
            self.close()

    async def _sleep(self, now_ms: int) -> None:
        self._wake.clear()
        deadline = self._deadlines.next_deadline()
        if deadline is not None and deadline <= now_ms:
            await asyncio.sleep(0)  # let other tasks run, then do the rest of the due work
            return
        self._asleep_until_ms = _NEVER_MS if deadline is None else deadline
        wait_s = None if deadline is None else (deadline - now_ms) / 1000
        try:
            async with asyncio.timeout(wait_s):
                await self._wake.wait()
        except TimeoutError:
            pass
        finally:
            self._asleep_until_ms = _NEVER_MS

    async def _load(self, shard: CoordinatorShard[MachineT], slots: asyncio.Semaphore) -> None:
        """Load one shard, or plan the next attempt if that fails. Raises only if cancelled."""
        started_ms = self._clock.now_ms()
        machine = self._make_machine(shard.index)
        try:
            async with slots:
                result = await self._replay_log(machine, shard.partition, shard.leader_epoch)
            # Wait outside the semaphore. The wait may depend on a replica that is down, and must
            # not keep other shards from loading.
            await wait_replayed_committed(shard.partition, shard.leader_epoch, result)
        except (OttlaError, OSError) as error:
            self._on_load_failed(shard, error)
        except Exception as error:
            logger.exception("%s-%d: loading failed", self.topic, shard.index)
            self._on_load_failed(shard, error)
        else:
            self._on_load_succeeded(shard, machine, result, self._clock.now_ms() - started_ms)

    def _on_load_succeeded(
        self, shard: CoordinatorShard[MachineT], machine: MachineT, result: LoadResult, took_ms: int
    ) -> None:
        shard.is_loading = False
        self.loads.note(took_ms * 1_000_000)
        self.loaded_records += result.record_count
        if shard.is_closed:
            return
        shard.activate(machine, result.end_offset)
        self._schedule(shard)
        logger.log(
            logging.INFO if result.record_count else logging.DEBUG,
            "%s-%d, epoch %d: loaded %d records in %d ms (%d of unknown kinds)",
            self.topic,
            shard.index,
            shard.leader_epoch,
            result.record_count,
            took_ms,
            result.skipped_count,
        )

    def _on_load_failed(self, shard: CoordinatorShard[MachineT], error: Exception) -> None:
        shard.is_loading = False
        if shard.is_closed:
            return
        self.load_failures += 1
        wait_ms = shard.note_failure()
        self._schedule(shard)
        if (
            shard.failure_count > _INITIAL_WARNINGS_MAX
            and shard.failure_count % _LOAD_FAILURES_PER_WARNING
        ):
            return
        logger.warning(
            "%s-%d, epoch %d: not loaded, next try in %d ms: %s",
            self.topic,
            shard.index,
            shard.leader_epoch,
            wait_ms,
            error,
        )

    def close(self) -> None:
        """Fail all waiting requests with NOT_COORDINATOR, because the broker stops."""
        shards, self._shards = self._shards, {}
        for shard in shards.values():
            shard.close()
