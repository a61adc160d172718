"""Compares the committed records of a leader's log with the source's, for about a second.

Meanwhile, both logs may grow, be compacted, and lose their oldest records.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from broker.mirror.copying.batches import fill_gap
from broker.mirror.copying.comparison import compare
from broker.mirror.copying.partition_copy import read_local
from ottla.client.connections.leaders import ByTopic, TopicPartition, ask_leaders, partition_subject
from ottla.client.consuming.fetcher import fetch_request
from ottla.client.errors import check_code
from ottla.client.model import OffsetSpec
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.mirror import RecordComparison, RecordRange
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_response import FetchResponse
from ottla.protocol.parts import RecordsSource

if TYPE_CHECKING:
    from broker.mirror.source import Source
    from broker.replication.partition import Partition
    from ottla.client.connections.cluster import Cluster

STEP_MS: Final = 1_000
READ_BYTES: Final = 1 << 20
THROTTLE_SECONDS_MAX: Final = 10.0


async def compare_records(
    source: Source,
    partition: Partition,
    part: RecordRange,
    bytes_per_second: int,
    *,
    is_promoted: bool,
) -> RecordComparison:
    """A promoted topic has its own start and end. Raises ProtocolError."""
    if not partition.is_leader:
        raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    key, clock = (part.topic, part.partition), partition.host.clock
    # The copy's bounds follow the source's, so they are read first.
    own_start, own_end = partition.start_offset, partition.high_watermark
    offset = max(part.start_offset, (await source.offsets([key], OffsetSpec.EARLIEST))[key])
    end, difference = (await source.offsets([key]))[key], ""
    if is_promoted:
        offset = max(offset, own_start)
    elif own_end > end:
        difference = f"the log ends at offset {end} at the source, and at {own_end} here"
    elif own_start > offset:
        difference = f"the source has offset {offset}, but the copy starts at {own_start}"
    end, equal, compacted = min(end, own_end, part.end_offset), 0, 0
    size, until_ms = min(READ_BYTES, bytes_per_second or READ_BYTES), clock.now_ms() + STEP_MS
    while offset < end and not difference and clock.now_ms() < until_ms:
        try:
            theirs = await source.call(_fetch, key, offset, size)
            ours = await read_local(partition, offset, size)
        except ProtocolError as error:
            if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                raise
            break  # the next step finds the new start
        is_compacted = partition.usable_log.config.compacts
        step = await asyncio.to_thread(_compared, theirs, ours, offset, end, is_compacted)
        if step.next_offset == offset and not step.difference:
            break
        offset, difference = step.next_offset, step.difference
        equal, compacted = equal + step.equal_records, compacted + step.compacted_records
        if bytes_per_second:
            await asyncio.sleep(min(len(theirs) / bytes_per_second, THROTTLE_SECONDS_MAX))
    return RecordComparison(
        next_offset=offset, equal_records=equal, compacted_records=compacted, difference=difference
    )


def _compared(
    theirs: bytes, ours: bytes, offset: int, end: int, is_compacted: bool
) -> RecordComparison:
    """Compaction can leave no batch before a log's end. A slow source sends none either."""
    source, copy = (data or fill_gap(offset, end, 0) for data in (theirs, ours))
    try:
        found = compare(source, copy, offset, end, is_compacted=is_compacted)
        alone = sum(
            compare(data, data, offset, found.end_offset, is_compacted=True).equal_records
            - found.equal_records
            for data in (source, copy)
            if is_compacted and found.difference is None
        )
    except DecodeError as error:
        return RecordComparison(next_offset=offset, difference=f"one side is damaged: {error}")
    if found.difference is not None and not theirs:
        return RecordComparison(next_offset=offset)
    return RecordComparison(
        next_offset=found.end_offset,
        equal_records=found.equal_records,
        compacted_records=alone,
        difference=""
        if found.difference is None
        else f"the first record that differs has offset {found.difference}",
    )


def _fetch(cluster: Cluster, key: TopicPartition, offset: int, bytes_max: int) -> bytes:
    request = fetch_request(
        {key: offset}, partition_bytes=bytes_max, max_bytes=bytes_max, max_wait_ms=1_000
    )
    found: dict[TopicPartition, bytes] = {}

    def ask(leader_id: int, _: ByTopic) -> None:
        response = cluster.connection(leader_id).request(ApiKey.FETCH, request, FetchResponse)
        if not response.responses:
            raise ProtocolError(ErrorCode.THROTTLING_QUOTA_EXCEEDED, "a quota delays the reads")
        for data in response.responses[0].partitions:
            check_code(data.error_code, partition_subject(*key))
            assert not isinstance(data.records, RecordsSource)
            found[key] = bytes(data.records or b"")

    ask_leaders(cluster, "reading records", [key], found, ask)
    return found[key]
