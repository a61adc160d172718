"""Passes entries on to the file or topic of the audit log, without blocking the event loop.

An `AuditQueue` is the in-memory queue of lines for one of these destinations, with the task that
writes them. To limit the size of the log, repeated events share one line with a count. A *series*
is a set of equal successful events, such as the offset commits of one consumer (series.py).
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Final

from broker.api.audit.entry import AuditEntry, change_may_have_applied
from broker.api.audit.series import EventSeries
from broker.api.audit.unwritten import UnwrittenCountFile
from ottla.core.clock import Clock
from ottla.core.errors import ProtocolError
from ottla.core.health.problems import AUDIT_LOG_SUBJECT, Problem, ProblemKind
from ottla.core.health.remedies import restart_step
from ottla.core.health.steps import Action, manual_step
from ottla.core.rate_limited_log import RateLimitedLogger

logger = logging.getLogger(__name__)

DISTINCT_ENTRIES_MAX: Final = 1_000
"""The most distinct entries that a `RepeatCounter` tracks at the same time."""
ENTRIES_PER_CLIENT_MAX: Final = 100
"""How many of the counted entries may belong to one principal at one address. A client that invents
names therefore cannot displace the entries of others.
"""


class RepeatCounter:
    """Counts equal entries, and keeps the distinct entries in the order of their first events."""

    __slots__ = ("_counts", "_entries_by_client")

    def __init__(self) -> None:
        self._counts: dict[AuditEntry, tuple[int, int]] = {}
        """The time of the first event, and the number of events."""
        self._entries_by_client: Counter[tuple[str, str]] = Counter()

    def __len__(self) -> int:
        return len(self._counts)

    def note(self, entry: AuditEntry, timestamp_ms: int) -> bool:
        """Count an event. Returns False if the event is lost, because there are too many different
        entries.
        """
        time_and_count = self._counts.get(entry)
        if time_and_count is None:
            client = entry.principal, entry.host
            if (
                len(self._counts) >= DISTINCT_ENTRIES_MAX
                or self._entries_by_client[client] >= ENTRIES_PER_CLIENT_MAX
            ):
                return False
            self._entries_by_client[client] += 1
            time_and_count = timestamp_ms, 0
        first_timestamp_ms, count = time_and_count
        self._counts[entry] = first_timestamp_ms, count + 1
        return True

    def take(self, node_id: int) -> list[bytes]:
        """Return the lines of all entries, and forget the entries."""
        lines = [entry.line(first, node_id, n) for entry, (first, n) in self._counts.items()]
        self._counts.clear()
        self._entries_by_client.clear()
        return lines


UNWRITTEN_BYTES_MAX: Final = 8 * 1024 * 1024
"""The most bytes of lines that may wait to be written."""
REPEAT_WINDOW_SECONDS: Final = 1.0
"""How long equal entries are counted before their line is written."""
SERIES_SECONDS: Final = 60.0
"""How long the events of a series are joined before their line is written."""
RETRY_SECONDS: Final = 1.0
LINES_PER_WRITE_MAX: Final = 1_000
"""How many lines are written at once."""
CLOSE_TIMEOUT_SECONDS: Final = 2.0
"""How long a node that stops waits for the last lines."""
FAILURE_REPORTED_AFTER_MS: Final = 2_000
"""If writes fail for this long, the node reports a problem. `ottla doctor` and the readers of the
audit log print it.
"""
HANG_REPORTED_AFTER_MS: Final = 10_000
"""The node also reports a problem if one write takes this long."""
COUNT_STORED_EVERY_SECONDS: Final = 1.0
"""How often the number of unwritten entries is stored. Entries that are written sooner cause no
further write to the disk.
"""
LOSS_REPORT_DURATION_MS: Final = 3_600_000
"""How long the node reports a problem after entries were lost."""
LOSS_API_NAME: Final = "AUDIT_LOG"
"""The `api` of the entry that reports lost entries."""

LineWriter = Callable[[Sequence[bytes]], Awaitable[int]]
"""A function that writes the first lines and returns how many it wrote. It raises OSError or
ProtocolError if it wrote none.
"""


class AuditQueue:
    """The queue of lines for one destination.

    The line of a change is written at once, unless it continues a series (`EventSeries`). Refusals
    and failures are counted for a second (`RepeatCounter`). Lines that cannot be written wait, up
    to `UNWRITTEN_BYTES_MAX`. Further entries are lost: a metric counts them, and a log line says
    how many there were. With a `count_file`, so does an entry, once lines can be written again.
    That entry also counts the lines that waited when the previous process ended.
    """

    def __init__(
        self,
        name: str,
        write: LineWriter,
        clock: Clock,
        node_id: int,
        *,
        count_file: UnwrittenCountFile | None = None,
    ) -> None:
        self._count_file = count_file
        # How much of `lost` the written entries about lost entries cover.
        self._recorded_lost = 0
        self._loss_line: tuple[bytes, int] | None = None
        """The queued line about lost entries, and its number."""
        # Set to wake `_store_counts` when a line is queued or the queue has closed.
        self._has_new_count = asyncio.Event()
        self._is_closed = asyncio.Event()
        self._write_began_ms: int | None = None
        self._name = name
        self._write = write
        self._clock = clock
        self._node_id = node_id
        self._repeat_counter = RepeatCounter()
        self._series = EventSeries()
        self._period_timer: asyncio.TimerHandle | None = None
        self._lines: deque[bytes] = deque()
        self._waiting_bytes = 0
        # Set to wake `_write_lines` when a line is queued or the queue closes.
        self._wake = asyncio.Event()
        self._is_written = asyncio.Event()
        self._is_written.set()
        self._is_closing = False
        self._is_failing = False
        self._failure: tuple[int, str] | None = None
        """When the writes began to fail, and the first error."""
        self._seen_loss = 0, 0
        """The value of `lost` at the last call of `problems`, and the time until which that loss is
        reported.
        """
        # The value of `lost` at the last log line about lost entries.
        self._reported_lost = 0
        self._loss_log = RateLimitedLogger(logger, clock.now_ms)
        self.written = 0
        self.lost = 0
        """The number of lost events: lines that were dropped, and refusals that exceeded a limit.
        """

    def problems(self) -> Iterator[Problem]:
        """Warn while writes keep failing or hang, and for an hour after entries were lost."""
        now_ms = self._clock.now_ms()
        if self.lost > self._seen_loss[0]:
            self._seen_loss = self.lost, now_ms + LOSS_REPORT_DURATION_MS
        if (obstacle := self._obstacle(now_ms)) is not None:
            cause = f"{AUDIT_LOG_SUBJECT} cannot be written to {self._name}: {obstacle}"
            steps = [manual_step(Action.INVESTIGATE, "mend that before further entries are lost")]
        elif now_ms < self._seen_loss[1]:
            cause = f"{AUDIT_LOG_SUBJECT} in {self._name} has lost entries within the last hour"
            steps = [
                manual_step(Action.INVESTIGATE, "look for the number in the broker's log"),
                restart_step(self._node_id).only_if("if this warning must end sooner"),
            ]
        else:
            return
        yield Problem.with_steps(ProblemKind.BACKGROUND_WORK_FAILS, cause, *steps)

    def _obstacle(self, now_ms: int) -> str | None:
        """Return why entries wait, or None unless they have waited long enough to report it."""
        if self._failure is not None and now_ms - self._failure[0] >= FAILURE_REPORTED_AFTER_MS:
            return self._failure[1]
        began_ms = self._write_began_ms
        if began_ms is not None and now_ms - began_ms >= HANG_REPORTED_AFTER_MS:
            return "a write does not finish"
        return None

    def note(self, entry: AuditEntry) -> None:
        """Add an entry. This never blocks, even if the destination is slow or cannot be written."""
        timestamp_ms = self._clock.timestamp_ms()
        if change_may_have_applied(entry.error):
            if entry.series is None or not self._series.join(entry, timestamp_ms):
                self._append(entry.line(timestamp_ms, self._node_id))
            self._begin_series_period()
            return
        if not self._repeat_counter:
            asyncio.get_running_loop().call_later(REPEAT_WINDOW_SECONDS, self._flush_repeats)
        if not self._repeat_counter.note(entry, timestamp_ms):
            self.lost += 1

    async def run(self) -> None:
        """Write lines until cancelled, and then write the lines that still wait."""
        writer = asyncio.create_task(self._write_lines())
        counter = asyncio.create_task(self._store_counts())
        try:
            await asyncio.wait([writer])
            writer.result()  # the writer ends only with an error
        finally:
            self._flush_repeats()
            self._end_series_period()
            self._is_closing = True
            self._wake.set()
            await asyncio.wait([writer], timeout=CLOSE_TIMEOUT_SECONDS)
            writer.cancel()
            self.lost += self._waiting_entries()
            self._lines.clear()
            self._loss_line = None
            self._report_loss()
            self._is_closed.set()
            self._has_new_count.set()
            await asyncio.wait([counter], timeout=CLOSE_TIMEOUT_SECONDS)
            counter.cancel()

    async def flush(self) -> None:
        """Wait until all entries are written, for at most CLOSE_TIMEOUT_SECONDS."""
        self._flush_repeats()
        self._end_series_period()
        with suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_TIMEOUT_SECONDS):
                await self._is_written.wait()

    def _flush_repeats(self) -> None:
        """Queue the lines of the refusals and failures that were counted so far."""
        for line in self._repeat_counter.take(self._node_id):
            self._append(line)

    def _begin_series_period(self) -> None:
        """Start the timer after which the counted events of all series are written."""
        if self._series and self._period_timer is None:
            self._period_timer = asyncio.get_running_loop().call_later(
                SERIES_SECONDS, self._end_series_period
            )

    def _end_series_period(self) -> None:
        """Queue a line for each series with counted events, and begin the next period."""
        if self._period_timer is not None:
            self._period_timer.cancel()
            self._period_timer = None
        for line in self._series.end_period(self._node_id):
            self._append(line)
        self._begin_series_period()

    def _append(self, line: bytes) -> None:
        if self._waiting_bytes + len(line) > UNWRITTEN_BYTES_MAX:
            self.lost += 1
        else:
            self._enqueue(line)

    def _enqueue(self, line: bytes) -> None:
        self._lines.append(line)
        self._waiting_bytes += len(line)
        self._is_written.clear()
        self._wake.set()
        self._has_new_count.set()

    def _waiting_entries(self) -> int:
        """Return the number of queued lines, without the line about lost entries."""
        return len(self._lines) - (self._loss_line is not None)

    async def _store_counts(self) -> None:
        """Report what the previous process could not write. Then keep the stored number of
        unwritten entries up to date, until the queue has closed.
        """
        if self._count_file is None:
            return
        stored = await asyncio.to_thread(self._count_file.load)
        self.lost += stored
        self._record_loss()
        is_last_round = False
        while not is_last_round:
            await self._has_new_count.wait()
            with suppress(TimeoutError):
                async with asyncio.timeout(COUNT_STORED_EVERY_SECONDS):
                    await self._is_closed.wait()
            is_last_round = self._is_closed.is_set()
            count = self._waiting_entries() + self.lost - self._recorded_lost
            if count == stored == 0:
                self._has_new_count.clear()
            elif count != stored and await asyncio.to_thread(self._count_file.store, count):
                stored = count

    async def _write_lines(self) -> None:
        while self._lines or not self._is_closing:
            if not self._lines:
                self._is_written.set()
                self._wake.clear()
                await self._wake.wait()
                continue
            self._write_began_ms = self._clock.now_ms()
            try:
                count = await self._write(list(islice(self._lines, LINES_PER_WRITE_MAX)))
            except (OSError, ProtocolError) as error:
                if self._is_closing:
                    return
                if not self._is_failing:
                    self._failure = self._clock.now_ms(), str(error)
                    logger.warning(
                        "the audit log cannot be written to %s (%s); its entries wait, up to %d "
                        "MiB, and further ones are lost",
                        self._name,
                        getattr(error, "strerror", None) or error,
                        UNWRITTEN_BYTES_MAX >> 20,
                    )
                self._is_failing = True
                await asyncio.sleep(RETRY_SECONDS)
            else:
                self._is_failing, self._failure, self._write_began_ms = False, None, None
                self.written += count
                for _ in range(count):
                    self._remove_written_line()
                self._record_loss()
            self._report_loss()

    def _remove_written_line(self) -> None:
        line = self._lines.popleft()
        self._waiting_bytes -= len(line)
        if self._loss_line is not None and line is self._loss_line[0]:
            self._recorded_lost += self._loss_line[1]
            self._loss_line = None

    def _record_loss(self) -> None:
        """Queue an entry with the number of lost entries. It may exceed the queue's limit, since
        it must not be lost itself.
        """
        count = self.lost - self._recorded_lost
        if self._count_file is None or self._loss_line is not None or not count:
            return
        entry = AuditEntry(
            principal=f"Broker:{self._node_id}",
            client_id=None,
            host="",
            listener="",
            api=LOSS_API_NAME,
            operation=None,
            resource_type=None,
            resource_name=None,
            change={"lost_entries": count},
        )
        line = entry.line(self._clock.timestamp_ms(), self._node_id)
        self._loss_line = line, count
        self._enqueue(line)

    def _report_loss(self) -> None:
        """Log how many entries were lost, once they can be written again."""
        lost = self.lost - self._reported_lost
        if lost and (self._is_closing or (not self._is_failing and self._loss_log.allows())):
            logger.warning("the audit log has lost entries: %d", lost)
            self._reported_lost = self.lost


async def run_queues(queues: Sequence[AuditQueue]) -> None:
    """Write the lines of all queues until cancelled.

    A node that stops cancels its tasks twice. The task group passes on only the first
    cancellation, so that each queue can still write its last lines.
    """
    async with asyncio.TaskGroup() as group:
        for queue in queues:
            group.create_task(queue.run())
