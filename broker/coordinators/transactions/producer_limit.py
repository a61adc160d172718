"""Bounds the producer state of a broker, which short-lived producers would grow without end.

Each replica remembers each idempotent producer that wrote to it, in about 600 bytes. Such a pair is
an *entry*. At `ottla.producer.state.max.entries` the broker does two things:

1. It forgets the entries that were idle longest, until a tenth of the limit is free. That is an
   early expiry: the producer's next batch is accepted, but a retry of an older one is not
   recognized. An entry with an open transaction stays, and so does one that was used within
   `ottla.producer.state.min.idle.ms`.
2. If that frees too little, it refuses batches that would add an entry, with an error after which
   clients retry. Producers that a partition knows continue. KIP-936 also delays only new producers.

Near the limit, the entries are counted once a second, so the limit can be exceeded by the entries
added within one second. Only leaders refuse batches. Reaching the limit is reported as a *problem*,
which `ottla doctor` shows with a *remedy*, the steps to fix it.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Final

from ottla.core.clock import Clock
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.record.batch import read_header
from storage.process.slicing import for_each_in_slices
from storage.producers.state import Producer
lazy from broker.coordinators.transactions.settings import TransactionSettings
lazy from broker.replication.partition import Partition
lazy from storage.log.log import Log
lazy from storage.manager.ageing import ExpiryScheduler

logger = logging.getLogger(__name__)

COUNT_INTERVAL_MS: Final = 1_000
_COUNT_INTERVAL_MS_MAX: Final = 10_000
_NEW_ENTRIES_PER_INTERVAL_MAX: Final = 50_000
"""The most entries that are assumed to be added within `COUNT_INTERVAL_MS`.

While the broker is several times this far from the limit, it counts less often.
"""
_ENTRIES_PER_BACKOFF_MS: Final = 50
"""After a search for idle entries has freed too little, the next one waits 1 ms per this many
entries. That is 10 s for 500,000 entries.
"""
PROBLEM_REPORT_DURATION_MS: Final = 15 * 60_000
"""How long the problem is reported after the limit was last reached."""
_ENTRIES_PER_LOOP_ITERATION: Final = 2_000
_SHORT_EXPIRATION_MS: Final = 3_600_000
_LIMIT_SETTING: Final = "ottla.producer.state.max.entries"


class ProducerStateLimit:
    """The producer state of all replicas of a broker. `partitions` returns the replicas.

    `ageing` runs the regular expiry of producers, and counts them.
    """

    def __init__(
        self,
        partitions: Callable[[], Sequence[Partition]],
        ageing: ExpiryScheduler,
        settings: TransactionSettings,
        clock: Clock,
    ) -> None:
        self._partitions = partitions
        self._ageing = ageing
        self._idle_ms_min = settings.producer_idle_ms_min
        self._clock = clock
        # The earliest time of the next search for idle entries, in monotonic ms.
        self._search_due_ms = 0
        self._limit_reached_ms: int | None = None
        self._reached_expiration_ms = 0
        """The value of `producer.id.expiration.ms` when the limit was last reached."""
        self._largest_partition = ("", 0)
        """Topic and index of the partition with the most entries when the limit was reached."""
        self.entries_max = settings.producer_entries_max
        self.entries = 0
        self.is_full = False
        """Whether the limit is reached. While it is not, `check` need not be called."""
        # The totals of forgotten entries and of refused batches.
        self.forgotten = 0
        self.refused = 0

    async def run(self) -> None:
        """Enforce the limit until cancelled."""
        while True:
            intervals_to_limit = (self.entries_max - self.entries) // _NEW_ENTRIES_PER_INTERVAL_MAX
            await asyncio.sleep(
                min(max(intervals_to_limit, 1) * COUNT_INTERVAL_MS, _COUNT_INTERVAL_MS_MAX) / 1000
            )
            await self.enforce()

    def check(self, partition: Partition, batch: memoryview) -> None:
        """Refuse a batch that would add an entry while the state is full.

        The code is NOT_ENOUGH_REPLICAS: all clients retry after it, and know that nothing was
        appended. Kafka uses it in the same way for transactions that it cannot verify yet.
        """
        try:
            producer_id = read_header(batch).producer_id
        except DecodeError:
            return  # the log reports what is wrong with the batch
        if producer_id < 0 or not partition.is_leader:
            return
        if partition.usable_log.producers.get(producer_id) is None:
            self.refused += 1
            raise ProtocolError(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                f"the broker has too many active producers ({_LIMIT_SETTING} is "
                f"{self.entries_max}), so new ones must wait; reuse producers instead of creating "
                "one for each record",
            )

    def problems(self) -> Iterator[Problem]:
        """Yield a problem if the limit was reached within `PROBLEM_REPORT_DURATION_MS`."""
        if (
            self._limit_reached_ms is None
            or self._clock.now_ms() - self._limit_reached_ms >= PROBLEM_REPORT_DURATION_MS
        ):
            return
        if self._ageing.producer_expiration_ms < self._reached_expiration_ms:
            # The operator has lowered producer.id.expiration.ms, so the limit might not be reached
            # again.
            return
        topic, index = self._largest_partition
        effect = "refuses new producers" if self.is_full else "forgets idle producers early"
        yield Problem.with_steps(
            ProblemKind.TOO_MANY_PRODUCERS,
            f"the producer state has reached {self.entries_max} entries, so the broker {effect}; "
            f"partition {index} of topic '{topic}' has the most",
            *self._remedy_steps(),
        )

    def _remedy_steps(self) -> Iterator[Step]:
        text = "make the applications that write to this topic reuse their producers"
        yield manual_step(Action.CHANGE_CLIENTS, text)
        # If the state is full, no producer is idle, and an earlier expiry frees nothing.
        if not self.is_full and self._ageing.producer_expiration_ms > _SHORT_EXPIRATION_MS:
            setting = f"producer.id.expiration.ms={_SHORT_EXPIRATION_MS}"
            text = "let idle ones expire sooner with {}"
            step = command_step(text, "config", "set", setting, "--all-brokers")
            yield step.only_if("if that is impossible")
        step = manual_step(Action.CHANGE_SETTINGS, f"raise {_LIMIT_SETTING} in the settings file")
        yield step.only_if("if the broker has the memory")

    async def enforce(self) -> None:
        """Count the entries, and forget idle ones if the limit is reached."""
        self.entries = await self._ageing.count_producers()
        if self.entries >= self.entries_max:
            await self._recount_and_evict()
        self.is_full = self.entries >= self.entries_max

    async def _recount_and_evict(self) -> None:
        """Count again by partition, and forget idle entries if the limit is still reached.

        The first count may be too high, since it includes open logs that belong to none of this
        broker's replicas.
        """
        sizes: dict[Partition, int] = {}

        def count(partition: Partition) -> None:
            if partition.log is not None and (size := len(partition.log.producers)):
                sizes[partition] = size

        # `for_each_in_slices` lets other tasks run in between.
        await for_each_in_slices(self._partitions(), count)
        self.entries = sum(sizes.values())
        if self.entries >= self.entries_max:
            largest = max(sizes, key=sizes.__getitem__)
            self._largest_partition = largest.topic, largest.index
            self._limit_reached_ms = self._clock.now_ms()
            self._reached_expiration_ms = self._ageing.producer_expiration_ms
            if self._limit_reached_ms >= self._search_due_ms:
                await self._evict_idle_producers([*sizes])

    async def _evict_idle_producers(self, partitions: Sequence[Partition]) -> None:
        """Forget the longest-idle entries, until a tenth of the limit is free or no idle entry is
        left.
        """
        excess_count = self.entries - self.entries_max * 9 // 10
        timestamp_ms = self._clock.timestamp_ms()
        counts_by_idle_s: Counter[int] = Counter()
        async for _, _, idle_ms in self._idle_entries(partitions, timestamp_ms):
            counts_by_idle_s[idle_ms // 1000] += 1
        idle_count = idle_s_min = 0
        for idle_s_min in sorted(counts_by_idle_s, reverse=True):
            idle_count += counts_by_idle_s[idle_s_min]
            if idle_count >= excess_count:
                break
        if idle_count < excess_count:
            self._search_due_ms = self._clock.now_ms() + self.entries // _ENTRIES_PER_BACKOFF_MS
        if not idle_count:
            return
        count = 0
        async for log, producer_id, idle_ms in self._idle_entries(partitions, timestamp_ms):
            if idle_ms // 1000 >= idle_s_min:
                log.producers.forget(producer_id)
                self._ageing.note_forgotten_producers(log)
                count += 1
        self.entries -= count
        self.forgotten += count
        logger.warning(
            "forgot %d entries of producers that were idle for at least %d s, because of %s",
            count,
            idle_s_min,
            _LIMIT_SETTING,
        )

    async def _idle_entries(
        self, partitions: Sequence[Partition], timestamp_ms: int
    ) -> AsyncIterator[tuple[Log, int, int]]:
        """Yield (log, producer id, idle time) of each entry that may be forgotten right now."""
        checked = 0
        for partition in partitions:
            if (log := partition.log) is None:
                continue
            for producer_id in log.producers.producer_ids():
                checked += 1
                if checked % _ENTRIES_PER_LOOP_ITERATION == 0:
                    await asyncio.sleep(0)
                producer = log.producers.get(producer_id)
                if producer is not None and producer.transaction_first_offset is None:
                    idle_ms = timestamp_ms - _last_write_ms(partition, producer)
                    if idle_ms >= self._idle_ms_min:
                        yield log, producer_id, idle_ms


def _last_write_ms(partition: Partition, producer: Producer) -> int:
    """Return when the producer last wrote to the partition.

    Normally this is the time at which the replica saw the producer's last batch. But a replica that
    catches up on an old log has just seen every producer, so none would look idle, and new
    producers would be refused. A replica outside the ISR therefore uses the batch's timestamp if it
    is earlier.
    """
    if partition.machine.node_id in partition.isr or not producer.batches:
        return producer.seen_ms
    written_ms = producer.batches[-1].timestamp
    return producer.seen_ms if written_ms < 0 else min(producer.seen_ms, written_ms)
