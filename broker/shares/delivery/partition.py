"""Runs one share partition on its leader: connects its state machine to the log, timers and
fetches.

A *share partition* is one partition as one share group (KIP-932) consumes it. The *machine*
(machine.py) tracks the state of each record, and the share coordinator stores that state. A *round*
is one read or write at the share coordinator. A successful round *confirms* that nobody has reset
the state. A *waiter* is a fetch that waits for records. A *subscriber* is a share session that
skips this partition until it has something to deliver.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Hashable, Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Any, Final, NamedTuple, Protocol

from broker.shares.delivery.acknowledgements import Acknowledgement, AcknowledgeType
from broker.shares.delivery.machine import (
    AcquiredRange,
    DeadLetterRange,
    DeliveryPlan,
    RecordCounts,
    ShareDeliveryMachine,
    not_locked_error,
)
from broker.shares.delivery.reading import (
    ResponseBudget,
    auto_offset_reset_offset,
    read_batches,
    readable_bytes,
    readable_end_offset,
)
from broker.shares.delivery.rules import ShareGroupRules
from broker.shares.delivery.stored_state import OnStoredCallback, ShareStatePersister
from broker.shares.state.interfaces import DeadLetters, SharePartitionKey, ShareState, ShareStates
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
from storage.lookups import DataNotAvailableYet, run_lookup
from storage.process import memory
from storage.segments.slices import MemorySlice
from storage.vfs import NotCached, run_from_page_cache
lazy from broker.replication.partition import Partition
lazy from storage.segments.slices import LogSlice

logger = logging.getLogger(__name__)


UNLOAD_AFTER_IDLE_MS: Final = 60_000
"""A share partition without work is unloaded after one to two such periods."""
RESPONSES_PER_LOOP_ITERATION: Final = 4
DEAD_LETTER_WRITES_MAX: Final = 128
"""The most concurrent calls of `DeadLetters.write` for one share partition."""


class AcquiredBatches(NamedTuple):
    """Whole batches, and those of their offsets that the member has locked."""

    records: LogSlice
    acquired: list[AcquiredRange]


class Subscriber(Protocol):
    """A session's entry for an idle partition."""

    @property
    def is_fetching(self) -> bool: ...

    def wake(self, partition: SharePartition) -> None: ...


class Waiter(Protocol):
    rank: int
    """The place in the queue. A fetch that began to wait earlier has a lower rank."""

    def on_change(self, partition: SharePartition) -> None:
        """Handle that the share partition has records to deliver, or is closed."""
        ...

    def on_confirmed(self, partition: SharePartition) -> None:
        """Handle that the share coordinator has confirmed the state, with or without records."""
        ...


class PartitionHost(Protocol):
    """The services of the broker that a share partition uses."""

    states: ShareStates
    dead_letters: DeadLetters
    clock: Clock

    def rules(self, group_id: str) -> ShareGroupRules: ...
    def record_counters_of(self, partition: SharePartition) -> RecordCounts: ...
    def forget(self, partition: SharePartition) -> None: ...


class SharePartition:
    """One partition as one share group consumes it.

    The object is closed when the leader epoch ends, at the latest. Fetches wait in one queue. When
    records become available, the fetch that has waited longest receives them, and the others are
    not woken.

    The constructor starts loading the state from the share coordinator.
    """

    def __init__(self, key: SharePartitionKey, replica: Partition, host: PartitionHost) -> None:
        self.key = key
        self.replica = replica
        self.leader_epoch = replica.leader_epoch
        self.stored = ShareStatePersister(key, self.leader_epoch, host.states, host.clock)
        self.waiters: dict[Waiter, None] = {}
        self.subscribers: dict[Subscriber, None] = {}
        """The sessions in which this partition is idle. Each is woken once."""
        self.error: ProtocolError | None = None
        """Why the share partition is closed."""
        self.is_reading = False
        """Whether the share partition waits for the disk, or skips offsets that are not for
        consumers.
        """
        self._host = host
        self._loop = asyncio.get_running_loop()
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._archiving: asyncio.Task[None] | None = None
        self._lock_timer: asyncio.TimerHandle | None = None
        self._lock_timer_ms = 0
        self._idle_timer = self._loop.call_later(UNLOAD_AFTER_IDLE_MS / 1000, self._unload_if_idle)
        self._was_used = False
        self._is_scheduled = False
        self._is_cache_loaded = False
        replica.consumer_view.add_waiter(self)
        self._start_task(self._run_state_sync())

    @property
    def machine(self) -> ShareDeliveryMachine | None:
        """The delivery state, or None while it is loading."""
        return self.stored.machine

    @property
    def rules(self) -> ShareGroupRules:
        return self._host.rules(self.key.group_id)

    @property
    def is_writing_dead_letters(self) -> bool:
        """Whether dead letters are being written."""
        return self._archiving is not None

    # ---- delivering

    def acquire(self, owner: Hashable, budget: ResponseBudget) -> AcquiredBatches | None:
        """Lock records for `owner`, and deduct them from `budget`. Raises the errors of the log."""
        machine, rules = self.machine, self.rules
        offer = self._plan_delivery(budget.records, rules)
        # Suspects are records that have failed repeatedly. They get a response of their own.
        if machine is None or offer is None or (offer.is_suspect and not budget.is_response_empty):
            return None
        batches = self._read(read_batches, offer, budget, rules)
        if batches is None:
            return None
        now_ms = self._host.clock.now_ms()
        acquired = machine.acquire(
            owner, offer, batches.spans, rules, now_ms, is_strict=budget.is_strict
        )
        self._request_store_if_changed(machine)
        if not acquired:
            self.is_reading = True
            self._loop.call_soon(self._end_reading)
            return None
        self._schedule_lock_expiry(now_ms + rules.lock_duration_ms)
        records = batches.slice_containing(acquired[0].first_offset, acquired[-1].last_offset)
        count = sum(last - first + 1 for first, last, _ in acquired)
        budget.records = 0 if offer.is_suspect else budget.records - count
        budget.batches -= len(batches.spans)
        budget.checked_bytes -= batches.check.checked_bytes if batches.check else 0
        if isinstance(records, MemorySlice):
            budget.size = min(budget.size, memory.budget.response_bytes_max)
        budget.size -= records.size
        budget.is_response_empty = False
        self.replica.traffic.bytes_out += records.size
        self.replica.traffic.records_out += count
        return AcquiredBatches(records, [*batches.split(acquired, budget.range_records)])

    def available_bytes(self, bytes_max: int) -> int:
        """Return the size of the log from the next delivery on, but at most `bytes_max`."""
        rules = self.rules
        offer = self._plan_delivery(1, rules)
        if offer is None:
            return 0
        return self._read(readable_bytes, offer, ResponseBudget(1, bytes_max), rules) or 0

    def is_drained(self) -> bool:
        """Return whether there is nothing to deliver or report, so that sessions can skip this
        partition until they are woken.
        """
        try:
            return not self.is_reading and self._plan_delivery(1, self.rules) is None
        except ProtocolError:
            return False

    def _plan_delivery(self, records_max: int, rules: ShareGroupRules) -> DeliveryPlan | None:
        """Return what the next delivery would read, or None if nothing can be delivered
        at present.
        """
        self._was_used = True
        machine = self.machine
        if machine is None or self.is_reading or not self.stored.confirmed_round:
            return None
        machine.on_log_start(self.replica.consumer_view.start_offset)
        self._request_store_if_changed(machine)
        offer = machine.offer(records_max, rules)
        return offer if offer and offer.offset < readable_end_offset(self.replica, rules) else None

    def _read[T](
        self,
        read: Callable[[Partition, DeliveryPlan, ResponseBudget, ShareGroupRules], T],
        offer: DeliveryPlan,
        budget: ResponseBudget,
        rules: ShareGroupRules,
    ) -> T | None:
        """Call `read` without waiting for the disk.

        Return None if its data must be loaded first.
        """
        look_up = partial(read, self.replica, offer, budget, rules)
        # Normally a read fails with NotCached instead of blocking. Directly after
        # `_load_into_cache` it may block. Otherwise it would never succeed if the page cache has
        # already dropped the data.
        is_warm, self._is_cache_loaded = self._is_cache_loaded, False
        try:
            return look_up() if is_warm else run_from_page_cache(look_up)
        except NotCached:
            self.is_reading = True
            self._start_task(
                self._load_into_cache(partial(read, self.replica, offer, replace(budget), rules))
            )
            return None
        except DataNotAvailableYet:
            # The records are being downloaded from tiered storage, and the replica wakes this share
            # partition afterwards. An error would only make the client retry at once.
            return None
        except ProtocolError as error:
            self.replica.note_failure(error)
            raise

    async def _load_into_cache(self, look_up: Callable[[], object]) -> None:
        try:
            await run_lookup(look_up)
        except ProtocolError as error:
            self.replica.note_failure(error)  # the next read reports an error that lasts
        self._is_cache_loaded = True
        self._end_reading()
        self._is_cache_loaded = False

    def _end_reading(self) -> None:
        self.is_reading = False
        self._serve_waiters()

    def wake(self) -> None:
        """Wake sessions and waiting fetches after a change of high watermark or leadership."""
        self._wake_subscribers()
        if not self._is_scheduled and (self.waiters or not self._is_leader):
            self._is_scheduled = True
            self._loop.call_soon(self._serve_waiters)

    def _wake_subscribers(self) -> None:
        while self.subscribers:
            self.subscribers.popitem()[0].wake(self)

    def _serve_waiters(self) -> None:
        """Offer records to the waiting fetches, oldest first, until nothing is left to deliver."""
        self._is_scheduled = False
        if self.subscribers and not self.is_drained():
            self._wake_subscribers()
        waiting = sorted(self.waiters, key=attrgetter("rank"))
        for waiter in waiting if self.check_still_open() else ():
            if not self.check_still_open() or self._plan_delivery(1, self.rules) is None:
                return
            if len(waiting) - len(self.waiters) >= RESPONSES_PER_LOOP_ITERATION:
                self.wake()
                return
            waiter.on_change(self)

    # ---- ending locks

    def acknowledge(
        self, owner: Hashable, ranges: Sequence[Acknowledgement], on_stored: OnStoredCallback
    ) -> None:
        """Apply acknowledgements, and call `on_stored` once they are stored.

        If there are only renewals, it is called at once. Raises INVALID_RECORD_STATE instead if the
        acknowledgements are refused.
        """
        machine, rules, now_ms = self.machine, self.rules, self._host.clock.now_ms()
        if machine is None:
            raise not_locked_error(ranges[0].first_offset)
        machine.acknowledge(owner, ranges, rules, now_ms)
        renewals = sum(acknowledgement.type is AcknowledgeType.RENEW for acknowledgement in ranges)
        if renewals:
            self._schedule_lock_expiry(now_ms + rules.lock_duration_ms)
        if renewals == len(ranges):
            on_stored(None)
        else:
            self.stored.request_round(on_stored)

    def release_all(self, owner: Hashable) -> None:
        if self.machine is not None:
            self.machine.release_all(owner, self.rules)
            self._request_store_if_changed(self.machine)

    def _schedule_lock_expiry(self, expires_ms: int) -> None:
        if self._lock_timer is not None:
            if self._lock_timer_ms <= expires_ms:
                return
            self._lock_timer.cancel()
        delay_ms = max(1, expires_ms - self._host.clock.now_ms())
        self._lock_timer = self._loop.call_later(delay_ms / 1000, self.expire_locks)
        self._lock_timer_ms = expires_ms

    def expire_locks(self) -> None:
        """End the locks that are due, and set the timer for the next one."""
        if self._lock_timer is not None:
            self._lock_timer.cancel()
        self._lock_timer = None
        if self.machine is not None:
            self.machine.expire_locks(self.rules, self._host.clock.now_ms())
            self._request_store_if_changed(self.machine)
            if (expires_ms := self.machine.next_lock_expiry_ms()) is not None:
                self._schedule_lock_expiry(expires_ms)

    # ---- the stored state, and dead letters

    def _request_store_if_changed(self, machine: ShareDeliveryMachine) -> None:
        if machine.has_changes:
            self.stored.request_round()

    async def _run_state_sync(self) -> None:
        """Run the rounds with the share coordinator, and close the share partition if they fail for
        good.
        """
        self.close(await self.stored.run(self))

    async def create_machine(self, state: ShareState) -> ShareDeliveryMachine:
        """Build the machine from the stored state.

        Without a start offset, share.auto.offset.reset applies.
        """
        start_offset = state.start_offset
        if start_offset is None:
            start_offset = await run_lookup(
                partial(
                    auto_offset_reset_offset,
                    self.replica,
                    self.rules,
                    self._host.clock.timestamp_ms(),
                )
            )
        return ShareDeliveryMachine(
            start_offset, state.batches, self.rules, self._host.record_counters_of(self)
        )

    def on_confirmed(self) -> None:
        """Start the pending dead letters and serve the waiters, because a round has succeeded."""
        machine = self.machine
        if self._archiving is None and machine and (letters := machine.dead_letters()):
            self._archiving = self._start_task(
                self._archive(machine, letters[:DEAD_LETTER_WRITES_MAX])
            )
        self._serve_waiters()
        for waiter in [*self.waiters]:
            waiter.on_confirmed(self)

    def on_discarded(self) -> None:
        """Cancel the dead letters, because the stored state was reset or deleted."""
        if self._archiving is not None:
            self._archiving.cancel()
            self._archiving = None

    async def _archive(self, machine: ShareDeliveryMachine, letters: list[DeadLetterRange]) -> None:
        """Write the dead letters, and then store their records as archived."""
        async with asyncio.TaskGroup() as group:
            for letter in letters:
                group.create_task(self._host.dead_letters.write(self.key, *letter))
        for letter in letters:
            machine.on_dead_letter_written(letter)
        self._archiving = None
        self.stored.request_round()  # The end of that round starts the next dead letters.

    # ---- closing

    @property
    def _is_leader(self) -> bool:
        return self.replica.is_leader and self.replica.leader_epoch == self.leader_epoch

    def check_still_open(self) -> bool:
        """Close the share partition if its leader epoch has ended. Return whether it is open."""
        if not self._is_leader:
            self.close(ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER))
        return self.error is None

    def _unload_if_idle(self) -> None:
        has_work = self.waiters or self._lock_timer or self._archiving or not self.stored.is_settled
        if (
            has_work
            or self._was_used
            or any(subscriber.is_fetching for subscriber in self.subscribers)
        ):
            self._was_used = False
            self._idle_timer = self._loop.call_later(
                UNLOAD_AFTER_IDLE_MS / 1000, self._unload_if_idle
            )
        else:
            self.close(ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER))

    def close(self, error: ProtocolError) -> None:
        """End all locks. Requests that wait receive `error`."""
        if self.error is not None:
            return
        self.error = error
        self._host.forget(self)
        self.replica.consumer_view.remove_waiter(self)
        for pending in (*self._tasks, self._idle_timer, self._lock_timer):
            if pending is not None:
                pending.cancel()
        self._wake_subscribers()
        self.stored.fail_waiting(error)
        for waiter in [*self.waiters]:
            waiter.on_change(self)

    def _start_task(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self._loop.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._on_task_done)
        return task

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        del self._tasks[task]
        if not task.cancelled() and (error := task.exception()) is not None:
            logger.error(
                "share group %r failed on %r; the next fetch loads its state again",
                self.key.group_id,
                self.replica,
                exc_info=error,
            )
            self.close(ProtocolError(ErrorCode.UNKNOWN_SERVER_ERROR))
