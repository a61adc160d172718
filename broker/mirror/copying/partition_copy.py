"""Builds the fetch requests for one mirrored partition that this broker leads, and applies the
responses.

A copy is *verified* once it is known to match the source's log since the last election or lost
connection. An *interruption* makes it unverified, and it then compares and retries. A *stop* lasts
until an operator intervenes.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from broker.mirror.copying.batches import (
    CannotCopy,
    CopiedBatches,
    build_gap_batches,
    convert_batches,
    first_offset,
)
from broker.mirror.copying.comparison import Comparison, compare
from broker.mirror.copying.cursor import (
    RECOPY_REMEDY,
    Action,
    AppendAction,
    CompareAction,
    Cursor,
    FillGapAction,
    OffsetRange,
    WaitAction,
)
from broker.mirror.copying.lag import TimeLagTracker
from broker.replication.leader.copied_batches import append_mirrored, start_log_at
from ottla.core.errors import DecodeError, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.protocol.messages.fetch_request import FetchPartition
from storage.log.expiry import age_reference_timestamp_ms
from storage.lookups import run_lookup
lazy from broker.replication.partition import Partition

logger = logging.getLogger(__name__)

PARTITION_FETCH_BYTES_MAX: Final = 2 << 20
"""The most bytes that a response has for one partition, unless its first batch is larger."""
UNCOMMITTED_BYTES_MAX: Final = 4 << 20
"""A partition with this many uncommitted bytes is not fetched. Followers read that much from the
leader's memory.
"""
COMPARISON_READ_BYTES: Final = 256 << 10
LAST_BATCH_FIRST_FETCH_BYTES: Final = 4 << 10
"""The first guess at the size of a copy's last batch, which is fetched for a comparison.

A small size lets one response contain the last batches of all partitions. The guess grows until the
batch fits.
"""
RETRY_MS: Final = 500
UNEXPECTED_RETRY_MS: Final = 5_000
IDLE_FETCH_WAIT_MS_MAX: Final = 2_000
"""How long an idle source may delay its response to a request for many partitions."""
MISSED_TOMBSTONES_TEXT: Final = "the copy fell behind by more than delete.retention.ms"
_TRACKED_APPENDS_MAX: Final = 16


@dataclass(frozen=True, slots=True)
class PartitionCopyProgress:
    """The progress of one mirrored partition, as its leader reports it."""

    topic: str
    topic_id: Uuid
    index: int
    leader_epoch: int
    source_start: int | None
    source_end: int | None
    """The source's high watermark, or None before its first response to this leader."""
    start_offset: int
    position: int
    """The log end offset of the copy."""
    high_watermark: int
    stable_offset: int
    lag_ms: int | None
    """The time since `complete_timestamp_ms`, or 0 while the copy keeps up."""
    complete_timestamp_ms: int
    """When the copy last had all that the source had. A new leader estimates it."""
    source_contact_age_ms: int | None
    """The time since the source's last response, or None before the first one."""
    is_verified: bool
    """Whether the log was found to match the source since the last election or lost connection."""
    open_transactions: int
    copied_bytes: int
    problem: str
    """Why the partition does not advance, or ""."""
    arriving_bytes: int = 0
    """A count that changes while this broker receives a response for the link for over a second."""


@dataclass(frozen=True, slots=True)
class FetchedPartition:
    """One partition's part of a response."""

    source: OffsetRange
    data: memoryview
    had_room: bool = True
    """False if a limit on the response's size may explain that it has no batch."""
    is_out_of_range: bool = False
    """Whether the source refused the fetch offset. If so, only the source's start is known."""
    diverging_offset: int | None = None
    """The end offset of the diverging epoch, if the source reported one."""
    is_crowded_out: bool = False
    """Whether earlier partitions left less space in the response than this partition requested."""


@dataclass(slots=True)
class IdlePeriod:
    """A period in which the source reports no change. All copies of a fetcher share it."""

    confirmed_ms: int
    """When the source last confirmed that nothing has changed."""
    is_over: bool = False


class PartitionCopy:
    """Copies one partition, as its `Cursor` decides. A failure affects only this partition.

    `may_copy` returns whether the metadata still allows copying. It is called before each append,
    with no await in between. The log has only records that were copied after `since_timestamp_ms`,
    which is 0 if that is unknown. `on_due` is called when the copy stops, and when its log start
    offset must rise to follow the source.
    """

    def __init__(
        self,
        partition: Partition,
        may_copy: Callable[[], bool],
        since_timestamp_ms: int,
        on_due: Callable[[Partition], None],
    ) -> None:
        self._on_due = on_due
        self._idle: IdlePeriod | None = None
        self.partition = partition
        self.may_copy = may_copy
        self.cursor = Cursor()
        self.problem = ""
        """Why the partition does not advance at present. The copy retries."""
        self.stop_reason = ""
        """Why the topic must stop. Nothing is copied while this is set."""
        self.copied_bytes = 0
        self._clock = clock = partition.host.clock
        age_ms = clock.timestamp_ms() - max(since_timestamp_ms, _newest_timestamp_ms(partition))
        is_unknown = age_ms == clock.timestamp_ms() and not partition.usable_log.size_bytes
        self.lag = TimeLagTracker(clock.now_ms() - (0 if is_unknown else max(age_ms, 0)))
        self._leader_epoch = partition.leader_epoch
        self._request: FetchPartition | None = None
        self._end_offset = 0  # the log end that the response to `_request` continues
        self._retry_at_ms = 0
        self._last_batch_bytes = LAST_BATCH_FIRST_FETCH_BYTES
        self._has_cleared_problem = False  # since the copy last advanced
        self._contact_ms: int | None = None
        self._appends: list[tuple[int, int, int]] = []  # uncommitted: end offset, size, time

    @property
    def is_verified(self) -> bool:
        return self.cursor.is_verified and self._leader_epoch == self.partition.leader_epoch

    @property
    def has_backlog(self) -> bool:
        return self.cursor.source is not None and self.cursor.source.end > self._end_offset

    @property
    def may_need_tiered_read(self) -> bool:
        """Whether the next records may be in the source's tiered storage.

        Kafka does not tier compacted topics.
        """
        log = self.partition.log
        return self.has_backlog and log is not None and not log.config.compacts

    @property
    def is_complete(self) -> bool:
        """Whether the copy has all that the source had in its last response."""
        return self.is_verified and not (self.has_backlog or self.problem)

    @property
    def starts_below_source_log_start(self) -> bool:
        """Whether the copy must raise its log start offset, because the source has
        deleted records.
        """
        partition = self.partition
        if not (self.is_verified and partition.is_leader):
            return False
        return self.cursor.deleted_below > partition.consumer_view.start_offset and self.may_copy()

    def join_idle_period(self, period: IdlePeriod) -> None:
        """Join an idle period. The next request or interruption ends the period."""
        self._idle = period

    def _apply_idle_period(self, *, is_over: bool) -> None:
        """Apply the last confirmation of the idle period like a response without records."""
        if (period := self._idle) is None:
            return
        self._contact_ms = now_ms = period.confirmed_ms
        self.lag.note(position=self._end_offset, source_end=self._end_offset, now_ms=now_ms)
        self.cursor.on_source_unchanged(now_ms)
        if is_over:
            self._idle, period.is_over = None, True

    @property
    def _local_offset_range(self) -> OffsetRange:
        return OffsetRange(self.partition.consumer_view.start_offset, self.partition.log_end_offset)

    def interrupt(self, problem: str = "") -> None:
        """Ignore the response to the request in flight, and compare with the source before copying
        again.
        """
        self._apply_idle_period(is_over=True)
        self._request, self.problem = None, problem
        self.cursor.on_interrupted()

    def stop(self, reason: str) -> None:
        """Stop copying, and call `on_due` so that the reason is stored in the metadata."""
        self.interrupt()
        self.stop_reason = f"partition {self.partition.index}: {reason}"
        self._on_due(self.partition)

    def uncommitted_bytes(self, since_ms: int | None = None) -> int:
        """Return the size of the appends that wait for the disk or the followers."""
        if not self._appends or not self.partition.is_leader:
            return 0
        first, last = self.partition.high_watermark, self.partition.log_end_offset
        self._appends = [append for append in self._appends if first < append[0] <= last]
        return sum(size for _, size, ms in self._appends if since_ms is None or ms >= since_ms)

    @property
    def is_busy(self) -> bool:
        """Whether earlier appends must be written or replicated first."""
        log = self.partition.log
        is_writer_behind = log is not None and log.directory.writer.is_behind
        return is_writer_behind or self.uncommitted_bytes() >= UNCOMMITTED_BYTES_MAX

    def is_due(self, now_ms: int) -> bool:
        """Return whether the partition should be part of the next fetch.

        A full disk or too few in-sync replicas also interrupt the copy.
        """
        partition = self.partition
        if now_ms < self._retry_at_ms or self.stop_reason or not partition.is_leader:
            return False
        if partition.full:
            self.interrupt("the disk of its leader in this cluster is full or does not respond")
        elif not partition.machine.enough_replicas:
            self.interrupt("it has fewer in-sync replicas in this cluster than min.insync.replicas")
        else:
            return self.may_copy()
        return False

    def request(self, source_leader_epoch: int) -> FetchPartition:
        """Return the partition's part of the next Fetch request. `is_due` must be true."""
        self._apply_idle_period(is_over=True)
        if self._leader_epoch != self.partition.leader_epoch:
            self._leader_epoch = self.partition.leader_epoch
            self.interrupt()
        copy = self._local_offset_range
        offset, self._end_offset = self.cursor.fetch_offset(copy), copy.end
        if offset >= copy.end:
            bytes_max, self._last_batch_bytes = (
                PARTITION_FETCH_BYTES_MAX,
                LAST_BATCH_FIRST_FETCH_BYTES,
            )
        elif offset == copy.end - 1:
            bytes_max = self._last_batch_bytes
        else:
            bytes_max = max(COMPARISON_READ_BYTES, self._last_batch_bytes)
        self._request = FetchPartition(
            partition=self.partition.index,
            current_leader_epoch=source_leader_epoch,
            fetch_offset=offset,
            last_fetched_epoch=self.cursor.last_fetched_epoch(copy, offset),
            partition_max_bytes=bytes_max,
        )
        return self._request

    def is_request_current(self, request: FetchPartition) -> bool:
        """Return whether the response to `request` still applies. Check again after each await."""
        partition = self.partition
        return (
            request is self._request
            and partition.is_leader
            and partition.leader_epoch == self._leader_epoch
            and partition.log_end_offset == self._end_offset  # a full disk drops queued batches
            and self.may_copy()
        )

    async def apply(self, request: FetchPartition, fetched: FetchedPartition) -> None:
        """Compare or append the response to `request`. An error makes the copy retry or stop."""
        if not self.is_request_current(request):
            return
        self._contact_ms = now_ms = self._clock.now_ms()
        try:
            match action := self._decide(request.fetch_offset, fetched, now_ms):
                case None if not fetched.is_crowded_out:
                    self._last_batch_bytes = min(
                        4 * self._last_batch_bytes, PARTITION_FETCH_BYTES_MAX
                    )
                case WaitAction(problem):
                    self._retry_later(problem)
                    return
                case CompareAction():
                    await self._compare(request, fetched.data)
                case AppendAction(begin_offset):
                    if begin_offset:
                        start_log_at(self.partition, begin_offset)
                        self._end_offset = begin_offset
                    await self._copy(request, fetched)
                case FillGapAction():
                    self._fill_gap(fetched.source.end)
        except CannotCopy as error:
            self.stop(str(error))
        except DecodeError as error:
            self._retry_later(f"the source sends damaged records: {error}")
        except ProtocolError as error:
            self._retry_later(f"its log in this cluster is not available: {error}")
        except Exception as error:
            self.interrupt()
            self._retry_later(log_and_describe_error(error), UNEXPECTED_RETRY_MS)
        else:
            if request is self._request:
                self._clear_problem(has_advanced=isinstance(action, AppendAction | FillGapAction))
            if self.is_verified:
                source_end = fetched.source.end
                self.lag.note(position=self._end_offset, source_end=source_end, now_ms=now_ms)
        finally:
            if self.starts_below_source_log_start:
                self._on_due(self.partition)

    def start_offset_to_advance_to(self) -> int | None:
        """Return the offset to which the copy's start must rise to follow the source, or None."""
        if not self.starts_below_source_log_start:
            return None
        partition = self.partition
        offset = min(self.cursor.deleted_below, partition.high_watermark)
        return offset if offset > partition.consumer_view.start_offset else None

    def report(self, arriving_bytes: int) -> PartitionCopyProgress:
        """Report the state of the copy. Raises KAFKA_STORAGE_ERROR if the replica is offline."""
        self._apply_idle_period(is_over=False)
        partition, source, now_ms = self.partition, self.cursor.source, self._clock.now_ms()
        contact_age_ms = None if self._contact_ms is None else now_ms - self._contact_ms
        behind_ms = now_ms - self.lag.last_caught_up_ms
        keeps_up = (
            self.is_verified
            and behind_ms == contact_age_ms
            and behind_ms < 2 * IDLE_FETCH_WAIT_MS_MAX
        )
        return PartitionCopyProgress(
            topic=partition.topic,
            topic_id=partition.topic_id,
            index=partition.index,
            leader_epoch=partition.leader_epoch,
            source_start=None if source is None else source.start,
            source_end=None if source is None else source.end,
            start_offset=partition.consumer_view.start_offset,
            position=partition.log_end_offset,
            high_watermark=partition.high_watermark,
            stable_offset=partition.consumer_view.last_stable_offset,
            lag_ms=None if source is None else 0 if keeps_up else behind_ms,
            complete_timestamp_ms=self._clock.timestamp_ms() - behind_ms,
            source_contact_age_ms=contact_age_ms,
            is_verified=self.is_verified,
            open_transactions=len(partition.usable_log.producers.producers_with_open_txn()),
            copied_bytes=self.copied_bytes,
            problem=self.stop_reason or self.problem,
            arriving_bytes=arriving_bytes,
        )

    def _retry_later(self, problem: str, delay_ms: int = RETRY_MS) -> None:
        self.problem, self._retry_at_ms = problem, self._clock.now_ms() + delay_ms

    def _clear_problem(self, *, has_advanced: bool) -> None:
        """Clear the problem after a successful response.

        A response that only compares clears the problem once. If the problem recurs, only an append
        clears it. Otherwise a copy that alternates between comparing and failing would look
        healthy.
        """
        if has_advanced or (self.problem and not self._has_cleared_problem):
            self.problem, self._has_cleared_problem = "", not has_advanced

    def _decide(self, offset: int, fetched: FetchedPartition, now_ms: int) -> Action:
        copy = self._local_offset_range
        if copy.start == copy.end:
            self.lag.begin_initial_copy(now_ms)
        if fetched.is_out_of_range:
            return self.cursor.on_out_of_range(copy, offset, fetched.source.start, now_ms)
        if fetched.diverging_offset is not None:
            self.cursor.on_diverging_epoch(copy, fetched.diverging_offset)
            return None
        return self.cursor.on_response(
            copy,
            offset,
            fetched.source,
            first_offset(fetched.data),
            had_room=fetched.had_room and not fetched.data,
            is_compacted=self.partition.usable_log.config.compacts,
            now_ms=now_ms,
        )

    async def _compare(self, request: FetchPartition, data: memoryview) -> None:
        offset, end_offset = request.fetch_offset, self._end_offset
        comparison = Comparison(end_offset, 0)
        if local_batches := await read_local_batches(
            self.partition, offset, COMPARISON_READ_BYTES, wait_ms_max=0
        ):
            # Any topic may have been compacted in the past, and each replica differently.
            comparison = await asyncio.to_thread(
                compare, data, local_batches, offset, end_offset, is_compacted=True
            )
        if comparison.end_offset == offset:
            raise DecodeError(f"no batch continues offset {offset}")
        if self.is_request_current(request):
            self.cursor.on_compared(self._local_offset_range, comparison)

    async def _copy(self, request: FetchPartition, fetched: FetchedPartition) -> None:
        """Append the fetched batches in pieces, and yield to the event loop after each piece."""
        data, began_offset = fetched.data, self._end_offset
        while first_offset(data) is not None and self.is_request_current(request):
            piece = convert_batches(
                data,
                self._end_offset,
                source_end=fetched.source.end,
                leader_epoch=self._leader_epoch,
                open_ids=self.partition.usable_log.producers.producers_with_open_txn(),
            )
            if not piece.batches:
                if began_offset == self._end_offset < fetched.source.end:
                    raise DecodeError(f"no batch continues offset {began_offset}")
                return
            self._append(piece)
            data = data[piece.source_bytes :]
            await asyncio.sleep(0)

    def _fill_gap(self, end_offset: int) -> None:
        offset, partition = self._end_offset, self.partition
        self._append(
            CopiedBatches(end_offset, build_gap_batches(offset, end_offset, self._leader_epoch))
        )
        logger.info(
            "%s-%d: the source's compaction has left no batch from offset %d to its end, %d",
            *(partition.topic, partition.index, offset, end_offset),
        )

    def _append(self, piece: CopiedBatches) -> None:
        """Append converted batches. Raises CannotCopy if the copy may have missed tombstones."""
        config, now_ms = self.partition.usable_log.config, self._clock.now_ms()
        if (
            config.compacts
            and piece.record_count < piece.end_offset - self._end_offset
            and self.lag.may_have_missed_tombstones(config.delete_retention_ms, now_ms)
        ):
            raise CannotCopy(
                f"{MISSED_TOMBSTONES_TEXT}, and the source has compacted records after offset "
                f"{self._end_offset}. The copy could keep deleted keys or aborted records. Accept "
                f"that with 'ottla mirror resume NAME --topic TOPIC', or {RECOPY_REMEDY}"
            )
        append_mirrored(self.partition, piece.batches, piece.record_count)
        self._end_offset, size = piece.end_offset, len(piece.batches)
        self.cursor.on_appended(piece.end_offset, piece.source_leader_epoch)
        self.copied_bytes += size
        if len(self._appends) == _TRACKED_APPENDS_MAX:
            size += self._appends.pop()[1]
        self._appends.append((piece.end_offset, size, now_ms))


def log_and_describe_error(error: Exception) -> str:
    """Log an unexpected error, and return a sentence about it for the status."""
    logger.error("a mirror failed to copy, and retries", exc_info=error)
    return f"copying fails with {type(error).__name__}; the log of its leader here has the details"


async def read_local_batches(
    partition: Partition, offset: int, bytes_max: int, *, wait_ms_max: int | None = None
) -> bytes:
    """Return checked batches of a leader's log, including uncommitted ones.

    Raises the same errors as `Partition.read`.
    """
    log_slice = await run_lookup(
        lambda: partition.read(
            offset, bytes_max, committed_only=False, at_least_one=True, to_log_end=True
        ),
        wait_ms_max,
    )
    if log_slice is None:
        return b""
    try:
        return await asyncio.to_thread(log_slice.read)
    except OSError as error:
        partition.fail_reading(log_slice, error)


def _newest_timestamp_ms(partition: Partition) -> int:
    """Return when the source wrote the last copied record, or 0 if the log does not show it."""
    log = partition.usable_log
    for segment in reversed(log.segments):
        if segment.size and (
            newest_ms := age_reference_timestamp_ms(log, segment, segment.max_timestamp)
        ):
            return min(newest_ms, segment.modified_ms or newest_ms)
    return 0
