"""Compares the committed records of mirrored partitions with the source cluster, for `ottla mirror
verify`.

The code runs on the partitions' leader. One call compares for a few seconds, and returns the
offsets at which the next call continues. Meanwhile, both logs may grow, be compacted, and lose
their oldest records.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from broker.mirror.copying.batches import build_gap_batches
from broker.mirror.copying.comparison import compare
from broker.mirror.copying.fetcher import TIERED_FETCH_WAIT_MS
from broker.mirror.copying.partition_copy import read_local_batches
from ottla.client.connections.leaders import ByTopic, TopicPartition, ask_leaders, partition_subject
from ottla.client.consuming.fetcher import fetch_request, fetched_partitions
from ottla.client.errors import check_code
from ottla.client.model import OffsetSpec
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.mirror import RecordComparison, RecordRange
from ottla.protocol.messages.fetch_response import FetchResponse
from ottla.protocol.parts import RecordsSource
from ottla.record.batch import whole_batches
lazy from broker.mirror.source import Source
lazy from broker.replication.partition import Partition
lazy from ottla.client.connections.cluster import Cluster

CALL_DURATION_MS: Final = 3_000
READ_BYTES: Final = 1 << 20
"""The most bytes that one round trip reads from each broker of the source."""
THROTTLE_SECONDS_MAX: Final = 10.0


class PartitionComparison:
    """The comparison of one partition.

    A promoted topic accepts local writes, so its start and end offsets may differ from the
    source's.
    """

    def __init__(self, partition: Partition, part: RecordRange, *, is_promoted: bool) -> None:
        if not partition.is_leader:
            raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        self.key = part.topic, part.partition
        self.result = RecordComparison(next_offset=part.start_offset)
        self._partition = partition
        self._is_promoted = is_promoted
        # Read the local start and end before the source's. The local offsets follow the source's,
        # so in the opposite order they could appear to be ahead.
        self._local_offsets = range(partition.consumer_view.start_offset, partition.high_watermark)
        self._end = min(part.end_offset, self._local_offsets.stop)

    @property
    def is_open(self) -> bool:
        """Whether offsets remain to be compared, and no difference has been found."""
        return self.result.next_offset < self._end and not self.result.difference

    def begin(self, source_start: int, source_end: int) -> None:
        """Limit the comparison to the offsets that the source has, and check the bounds of both
        logs.
        """
        offset, local_offsets, difference = (
            max(self.result.next_offset, source_start),
            self._local_offsets,
            "",
        )
        if self._is_promoted:
            offset = max(offset, local_offsets.start)
        elif local_offsets.stop > source_end:
            difference = (
                f"the log ends at offset {source_end} at the source, "
                f"and at {local_offsets.stop} here"
            )
        elif local_offsets.start > offset:
            difference = (
                f"the source has offset {offset}, but the copy starts at {local_offsets.start}"
            )
        self._end = min(self._end, source_end)
        self.result = RecordComparison(next_offset=offset, difference=difference)

    async def advance(self, source_data: bytes | None, size: int) -> None:
        """Compare the source's batches with the local log, and advance the result.

        `source_data` is None if the source's start has moved. The next call finds the new start.
        """
        before, offset = self.result, self.result.next_offset
        if source_data is not None and (local_data := await self._read(offset, size)) is not None:
            is_compacted = self._partition.usable_log.config.compacts
            step = await asyncio.to_thread(
                _compare_reads, source_data, local_data, offset, self._end, is_compacted
            )
            self.result = replace(
                step,
                equal_records=before.equal_records + step.equal_records,
                compacted_records=before.compacted_records + step.compacted_records,
            )
        if self.result.next_offset == offset:
            self._end = offset

    async def _read(self, offset: int, size: int) -> bytes | None:
        try:
            return await read_local_batches(self._partition, offset, size)
        except ProtocolError as error:
            if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                raise
            return None


async def compare_records(
    source: Source, ranges: Sequence[PartitionComparison], bytes_per_second: int, clock: Clock
) -> list[RecordComparison]:
    """Compare the ranges with the source for about CALL_DURATION_MS. Raises ProtocolError."""
    by_key = {record_range.key: record_range for record_range in ranges}
    starts = await source.offsets(by_key, OffsetSpec.EARLIEST)
    ends = await source.offsets(by_key)
    for key, record_range in by_key.items():
        record_range.begin(starts[key], ends[key])
    size, until_ms = (
        min(READ_BYTES, bytes_per_second or READ_BYTES),
        clock.now_ms() + CALL_DURATION_MS,
    )
    while offsets := {
        key: record_range.result.next_offset
        for key, record_range in by_key.items()
        if record_range.is_open
    }:
        fetched = await source.call(_fetch, offsets, size)
        for key, source_data in fetched.items():
            await by_key[key].advance(source_data, size)
        if bytes_per_second:
            total = sum(len(data or b"") for data in fetched.values())
            await asyncio.sleep(min(total / bytes_per_second, THROTTLE_SECONDS_MAX))
        if clock.now_ms() >= until_ms:
            break
    return [record_range.result for record_range in ranges]


def _compare_reads(
    source_data: bytes, local_data: bytes, offset: int, end: int, is_compacted: bool
) -> RecordComparison:
    """Compare one read of each side.

    An empty read counts as a gap, since compaction can leave no batch before a log's end. However,
    a slow source also sends no batch. If the source's read is empty and the local one has records,
    the function therefore reports no progress instead of a difference.
    """
    source, copy = (data or build_gap_batches(offset, end, 0) for data in (source_data, local_data))
    try:
        comparison = compare(source, copy, offset, end, is_compacted=is_compacted)
        # Comparing a side with itself counts its records. Those without a match on the other side
        # count as compacted.
        unmatched_count = sum(
            compare(data, data, offset, comparison.end_offset, is_compacted=True).equal_records
            - comparison.equal_records
            for data in (source, copy)
            if is_compacted and comparison.difference is None
        )
    except DecodeError as error:
        return RecordComparison(next_offset=offset, difference=f"one side is damaged: {error}")
    if comparison.difference is not None and not source_data:
        return RecordComparison(next_offset=offset)
    return RecordComparison(
        next_offset=comparison.end_offset,
        equal_records=comparison.equal_records,
        compacted_records=unmatched_count,
        difference=""
        if comparison.difference is None
        else f"the first record that differs has offset {comparison.difference}",
    )


def _fetch(
    cluster: Cluster, offsets: Mapping[TopicPartition, int], bytes_max: int
) -> dict[TopicPartition, bytes | None]:
    """Return the source's batches for each partition, or None if its offset is out of range.

    The result omits the partitions that did not fit into a response.
    """
    batches_by_partition: dict[TopicPartition, bytes | None] = {}

    def fetch_from_leader(leader_id: int, topics: ByTopic) -> None:
        keys = [
            (name, partition.index)
            for name, partitions in topics.items()
            for partition in partitions
        ]
        request = fetch_request(
            {key: offsets[key] for key in keys},
            partition_bytes=bytes_max,
            max_bytes=bytes_max,
            max_wait_ms=TIERED_FETCH_WAIT_MS,
        )
        response = cluster.connection(leader_id).request(ApiKey.FETCH, request, FetchResponse)
        if not response.responses:
            raise ProtocolError(ErrorCode.THROTTLING_QUOTA_EXCEEDED, "a quota delays the reads")
        has_records = any(data.records for _, data in fetched_partitions(response))
        is_first = True
        for key, data in fetched_partitions(response):
            if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                batches_by_partition[key] = None
                continue
            check_code(data.error_code, partition_subject(*key))
            assert not isinstance(data.records, RecordsSource)
            records = bytes(data.records or b"")
            # Only the first batch of a response is certain to be whole.
            if not has_records or (records and (is_first or any(whole_batches(records)))):
                batches_by_partition[key] = records
                is_first = False

    ask_leaders(cluster, "reading records", offsets, batches_by_partition, fetch_from_leader)
    return batches_by_partition
