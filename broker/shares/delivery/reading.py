"""Reads batch headers from the log for a share partition, and checks old batches for damage.

A *share partition* is one partition as one share group (KIP-932) consumes it. A `DeliveryPlan` (the
*offer*) describes which offsets the next delivery wants.

`storage.vfs.run_from_page_cache` aborts a function at the first read that would block on the disk.
These functions change no state, so they can safely be aborted and repeated.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from operator import itemgetter
from typing import Final

from broker.shares.delivery.machine import AcquiredRange, DeliveryPlan
from ottla.core.configs.group_configs import reset_duration_ms
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.record.batch import CONTROL_BIT, TRANSACTIONAL_BIT
from storage.errors import DamagedBatch
from storage.segments.checking import CheckedSlice, SliceCrcChecker, needs_crc_check
from storage.segments.scan import SMALL_READ_BYTES
from storage.segments.slices import LogSlice
lazy from broker.replication.partition import Partition
lazy from broker.shares.delivery.rules import ShareGroupRules
lazy from broker.shares.delivery.runs import OffsetSpan

RESPONSE_BATCHES_MAX: Final = 1_000
"""The most batch headers that one response may read. Reading them takes about 2 ms."""
DAMAGE_CHECK_BYTES_MAX: Final = 2 * 1024 * 1024
"""The most bytes of old batches that are checked for one response, because the check blocks the
event loop. The batch that reaches this size is the last one in the response.
"""

_get_last_offset: Final = itemgetter(1)


@dataclass(slots=True)
class ResponseBudget:
    """The records, bytes and batches that still fit into a ShareFetch response."""

    records: int
    size: int
    """The bytes that still fit."""
    is_strict: bool = False
    """Whether `records` also applies in the middle of a batch (KIP-1206)."""
    range_records: int = 0
    """The `batch_size` of ShareFetch, or 0 for no limit.

    Once a range of acquired records reaches this size, it is closed at the end of the current
    batch.
    """
    batches: int = RESPONSE_BATCHES_MAX
    checked_bytes: int = DAMAGE_CHECK_BYTES_MAX
    """The bytes of old batches that may still be checked for damage."""
    is_response_empty: bool = True
    """Whether the response is still empty. Its first batch may exceed `size` (KIP-74)."""

    @property
    def is_spent(self) -> bool:
        """Whether one of the limits is used up, so that nothing more fits into the response."""
        return min(self.records, self.size, self.batches, self.checked_bytes) <= 0


@dataclass(slots=True)
class Batches:
    """The first batches of a slice. `positions` has the start of each, and the end of the last."""

    source: LogSlice
    spans: list[OffsetSpan]
    """For each batch: its base offset, its last offset, and whether it has records for consumers.
    """
    positions: list[int]
    check: SliceCrcChecker | None

    def slice_containing(self, first_offset: int, last_offset: int) -> LogSlice:
        """Return the whole batches that contain these offsets (inclusive)."""
        first = bisect_left(self.spans, first_offset, key=_get_last_offset)
        last = bisect_left(self.spans, last_offset, key=_get_last_offset)
        start, end = self.positions[first], self.positions[last + 1]
        part = self.source.part(start, end - start, self.spans[first][0], self.spans[last][1] + 1)
        return part if self.check is None else CheckedSlice(part, self.check.began_ms)

    def split(
        self, acquired: Iterable[AcquiredRange], range_records: int
    ) -> Iterator[AcquiredRange]:
        """Split the acquired ranges at batch boundaries, so that each part has about
        `range_records` offsets.
        """
        for first_offset, last_offset, delivery_count in acquired:
            begin = first_offset
            while 0 < range_records <= last_offset - begin:
                end = self.spans[
                    bisect_left(self.spans, begin + range_records - 1, key=_get_last_offset)
                ][1]
                if end >= last_offset:
                    break
                yield AcquiredRange(begin, end, delivery_count)
                begin = end + 1
            yield AcquiredRange(begin, last_offset, delivery_count)


def readable_end_offset(replica: Partition, rules: ShareGroupRules) -> int:
    """Return the offset below which the group may read (exclusive)."""
    return (
        replica.consumer_view.last_stable_offset if rules.committed_only else replica.high_watermark
    )


def readable_bytes(
    replica: Partition, offer: DeliveryPlan, budget: ResponseBudget, rules: ShareGroupRules
) -> int:
    """Return the size of the log from the offer on, or `budget.size` if it is larger."""
    log_slice = replica.read(
        offer.offset, budget.size, committed_only=rules.committed_only, at_least_one=True
    )
    if log_slice is None:
        return 0
    return (
        log_slice.size
        if log_slice.end_offset >= readable_end_offset(replica, rules)
        else budget.size
    )


def read_batches(
    replica: Partition, offer: DeliveryPlan, budget: ResponseBudget, rules: ShareGroupRules
) -> Batches | None:
    """Return the batches that cover an offer, or None. Raises the errors of `Partition.read`.

    Batches that are not delivered, such as control batches, are checked for damage too. Otherwise a
    damaged header could make ordinary records look undeliverable, and the group would skip them for
    good.
    """
    source = replica.read(
        offer.offset,
        budget.size,
        committed_only=rules.committed_only,
        at_least_one=budget.is_response_empty,
    )
    if source is None:
        return None
    spans: list[OffsetSpan] = []
    positions = [source.position]
    in_transactions: list[tuple[int, int]] = []  # (index in `spans`, producer id)
    records, is_old = 0, needs_crc_check(source)
    try:
        for position, header in source.headers():
            last_offset = header.base_offset + header.last_offset_delta
            # Compaction leaves empty batches, which keep the state of their producers.
            has_records = header.record_count > 0 and not header.attributes & CONTROL_BIT
            if has_records:
                records += max(0, last_offset + 1 - max(header.base_offset, offer.counted_offset))
                if header.attributes & TRANSACTIONAL_BIT:
                    in_transactions.append((len(spans), header.producer_id))
            spans.append((header.base_offset, last_offset, has_records))
            positions.append(position + header.size)
            if records >= offer.records_max or len(spans) >= budget.batches:
                break
            if is_old and positions[-1] - source.position >= budget.checked_bytes:
                break
    except (OSError, DecodeError) as error:
        _verify_batches(
            replica, source, positions[-1] - source.position + SMALL_READ_BYTES
        )  # reports damage
        replica.fail_reading(source, error if isinstance(error, OSError) else DamagedBatch(error))
    check = _verify_batches(replica, source, positions[-1] - source.position) if is_old else None
    if rules.committed_only and in_transactions:
        _mark_aborted(replica, spans, in_transactions)
    return Batches(source, spans, positions, check)


def _verify_batches(replica: Partition, source: LogSlice, size: int) -> SliceCrcChecker:
    check = SliceCrcChecker(source, size)
    try:
        while not check.is_done:
            if check.check_cached_piece() is None:
                check.read_and_check_piece()
    except OSError as error:
        replica.fail_reading(source, error)
    return check


def _mark_aborted(
    replica: Partition, spans: list[OffsetSpan], candidates: list[tuple[int, int]]
) -> None:
    """Mark the batches of aborted transactions as not for consumers.

    `candidates` are the transactional batches, as (index in `spans`, producer id).
    """
    by_producer: defaultdict[int, list[tuple[int, int]]] = defaultdict(list)
    for aborted in replica.consumer_view.aborted_transactions(spans[0][0], spans[-1][1] + 1):
        by_producer[aborted.producer_id].append((aborted.first_offset, aborted.last_offset))
    for index, producer_id in candidates:
        base_offset, last_offset, _ = spans[index]
        ranges = by_producer[producer_id]
        range_index = bisect_left(ranges, base_offset, key=_get_last_offset)
        if range_index < len(ranges) and ranges[range_index][0] <= last_offset:
            spans[index] = (base_offset, last_offset, False)


def auto_offset_reset_offset(replica: Partition, rules: ShareGroupRules, timestamp_ms: int) -> int:
    """Return where a group without a start offset begins, by share.auto.offset.reset.

    Raises OFFSET_NOT_AVAILABLE if the high watermark of a new leader may still be too low
    (KIP-207).
    """
    if rules.auto_offset_reset == "earliest":
        return replica.consumer_view.start_offset
    end_offset = replica.high_watermark
    if end_offset < replica.epoch_start_offset:
        raise ProtocolError(ErrorCode.OFFSET_NOT_AVAILABLE)
    duration_ms = reset_duration_ms(rules.auto_offset_reset)
    if duration_ms is None:
        return end_offset
    timestamp_match = replica.consumer_view.readable_log.offset_for_timestamp(
        max(0, timestamp_ms - duration_ms), end_offset
    )
    return end_offset if timestamp_match is None else timestamp_match[1]
