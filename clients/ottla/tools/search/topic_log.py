"""Reads the logs of one topic at any offset, as batches that are not decoded.

The search for records uses this class instead of a consumer. Several methods accept `passes`, a
fast test on raw bytes that returns False if they cannot contain a matching record (sieve.py). Data
that does not pass is skipped without being decoded. The parameter `index` is a partition number.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import pairwise
from struct import Struct
from typing import Final, TypeAlias

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import ByTopic, TopicPartition, ask_leaders, partition_subject
from ottla.client.consuming.fetcher import (
    AbortedTransactions,
    ConsumerRecord,
    fetch_request,
    first_key,
    missing_offset_text,
)
from ottla.client.consuming.offsets import list_offsets
from ottla.client.errors import check_code
from ottla.client.inspection.log_gaps import gaps_of
from ottla.client.model import IsolationLevel, OffsetSpec
from ottla.core.errors import DecodeError, ErrorCode
from ottla.core.health.gaps import GAP_OFFSETS_MIN, Gaps, count_offsets
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_response import FetchResponse, PartitionData
from ottla.protocol.parts import RecordsSource
from ottla.record.batch import (
    COMPRESSION_MASK,
    CONTROL_BIT,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    BatchHeader,
    crc_matches,
    read_header,
    read_varint,
    records_in,
)
from ottla.record.compression import DECOMPRESSED_BYTES_MAX, TooLarge, decompress

Batch: TypeAlias = memoryview
"""The bytes of one whole batch.

Parsing each header into an object would cost more than searching a small batch.
"""
Passes: TypeAlias = Callable[[bytes], bool]

_READ_BYTES: Final = 512 * 1024
_WAIT_MS: Final = 500
_SUBRANGE_COUNT: Final = 16
_BATCH_PREFIX_STRUCT: Final = Struct(">8xi4xb4xh")  # length, magic, attributes
_BATCH_LENGTH_MIN: Final = HEADER_SIZE - LENGTH_OVERHEAD


@dataclass(slots=True)
class Fetched:
    """The result of a fetch. `batches` have the readable records of `offsets`, which may begin
    before the requested offset.
    """

    batches: list[Batch]
    offsets: range
    size_bytes: int


class TopicLog:
    """Reads one topic. Only one thread may use it.

    Raises ProtocolError if the topic does not exist, or if the user may not read it.
    """

    batch_bytes_max = DECOMPRESSED_BYTES_MAX
    """The largest decompressed batch. Beyond it, or beyond `headers_max`, reading raises TooLarge.
    """
    headers_max: int | None = None

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        isolation: IsolationLevel = IsolationLevel.READ_COMMITTED,
    ) -> None:
        self.topic = topic
        self.isolation = isolation
        self.partitions = cluster.topic(topic, wait_ms=0).partitions
        self.held_back: dict[int, int] = {}
        """For each partition, how many offsets the latest call of `ranges` left out because a
        transaction is open.
        """
        self.high_watermarks: dict[int, int] = {}
        """Each partition's high watermark at the latest call of `ranges`."""
        self._cluster = cluster
        self._gaps: dict[TopicPartition, Gaps] = {}

    def ranges(self, indexes: Sequence[int]) -> dict[int, range]:
        """Return the offsets that can be read in each partition."""
        starts = self._list_offsets(indexes, OffsetSpec.EARLIEST)
        # Read the high watermarks before the last stable offsets. In the opposite order, records
        # that arrive in between would look like an open transaction.
        ends = high_watermarks = self._list_offsets(
            indexes, OffsetSpec.LATEST, IsolationLevel.READ_UNCOMMITTED
        )
        if self.isolation is IsolationLevel.READ_COMMITTED:
            ends = self._list_offsets(indexes, OffsetSpec.LATEST)
        unstable_counts = {
            index: (high_watermarks[index] or 0) - (ends[index] or 0) for index in indexes
        }
        self.high_watermarks = {index: high_watermarks[index] or 0 for index in indexes}
        self.held_back = {index: count for index, count in unstable_counts.items() if count > 0}
        return {index: range(starts[index] or 0, ends[index] or 0) for index in indexes}

    def count(self, ranges: Mapping[int, range]) -> int:
        """Return how many offsets the ranges have, without the gaps of unclean elections.

        The gaps of a partition are looked up once, when they are first needed.
        """
        ends = {
            (self.topic, index): offsets.stop
            for index, offsets in ranges.items()
            if offsets and offsets.stop > GAP_OFFSETS_MIN and (self.topic, index) not in self._gaps
        }
        if ends:
            self._gaps |= gaps_of(self._cluster, ends)
        total = 0
        for index, offsets in ranges.items():
            gaps = self._gaps.get((self.topic, index), ())
            total += count_offsets(offsets.start, offsets.stop, gaps)
        return total

    def offsets_at_time(self, indexes: Sequence[int], timestamp_ms: int) -> dict[int, int | None]:
        """Return each partition's first offset at or after a time, or None if it has none."""
        return self._list_offsets(indexes, timestamp_ms)

    def missing_offsets(
        self, cursor: Mapping[int, int], ranges: Mapping[int, range]
    ) -> dict[int, str]:
        """Describe each offset of `cursor` that is outside of its log, by partition.

        `ranges` is the latest result of the method `ranges`.
        """
        problems = {}
        for index, readable in ranges.items():
            offsets = range(readable.start, max(readable.stop, self.high_watermarks[index]))
            if not offsets.start <= cursor.get(index, offsets.start) <= offsets.stop:
                problems[index] = missing_offset_text((self.topic, index), cursor[index], offsets)
        return problems

    def record(self, index: int, offset: int) -> ConsumerRecord | None:
        """Return the record at an offset, or None if no readable record is there."""
        if offset not in self.ranges([index])[index]:
            return None
        return next(self.read(index, range(offset, offset + 1)), None)

    def read(self, index: int, offsets: range) -> Iterator[ConsumerRecord]:
        """Yield the records at `offsets`, which must be a part of a result of `ranges`."""
        while offsets:
            fetched = self.fetch(index, offsets, _READ_BYTES if len(offsets) > 1 else 1)
            for batch in fetched.batches:
                yield from self.records(index, batch, self.unpack(batch), offsets)
            offsets = range(fetched.offsets.stop, offsets.stop)

    def fetch(
        self, index: int, offsets: range, bytes_max: int, passes: Passes | None = None
    ) -> Fetched:
        """Fetch from the start of `offsets`: about `bytes_max` bytes, and at least one batch.

        Batches whose bytes do not pass may be left out.
        """
        data = self._request(index, offsets.start, bytes_max)
        if data.error_code:
            start = self._list_offsets([index], OffsetSpec.EARLIEST)[index] or 0
            if start > offsets.start:  # the records were deleted meanwhile
                return Fetched([], range(offsets.start, min(start, offsets.stop)), 0)
            check_code(data.error_code, partition_subject(self.topic, index))
        assert data.records is not None
        assert not isinstance(data.records, RecordsSource)
        aborted = [
            (transaction.producer_id, transaction.first_offset)
            for transaction in data.aborted_transactions or ()
        ]
        return split_batches(memoryview(data.records), offsets, aborted, passes)

    def unpack(self, batch: Batch) -> bytes:
        """Return the records of a batch, decompressed."""
        header = read_header(batch)
        try:
            return decompress(batch[HEADER_SIZE:], header.compression, self.batch_bytes_max)
        except TooLarge as error:
            raise self._too_large_error(header, error) from None

    def records(
        self,
        index: int,
        batch: Batch,
        plain: bytes,
        offsets: range,
        *,
        backwards: bool = False,
        passes: Passes | None = None,
    ) -> Iterator[ConsumerRecord]:
        """Decode those records of an unpacked batch that are in `offsets` and whose bytes pass."""
        header = read_header(batch)
        if not crc_matches(batch, 0, header):
            raise DecodeError(
                f"the records at offset {header.base_offset} of "
                f"{partition_subject(self.topic, index)} are damaged: their checksum does not match"
            )
        try:
            bounds, numbers = _record_bounds(plain, header, offsets)
        except DecodeError as error:
            raise DecodeError(
                f"cannot read {partition_subject(self.topic, index)}: {error}; continue at offset "
                f"{header.next_offset}, and run 'ottla log verify --deep' on its brokers"
            ) from None
        # With this header, `records_in` decodes one record at a time.
        single = replace(header, record_count=1)

        def part_passes(part: range) -> bool:
            return passes is None or passes(plain[bounds[part.start] : bounds[part.stop]])

        for number in narrow(numbers, part_passes, backwards):
            data = plain[bounds[number] : bounds[number + 1]]
            try:
                (record,) = records_in(data, single, headers_max=self.headers_max)
            except TooLarge as error:
                raise self._too_large_error(header, error) from None
            yield ConsumerRecord(
                self.topic,
                index,
                record.offset,
                record.timestamp,
                record.key,
                record.value,
                record.headers,
            )

    def _too_large_error(self, header: BatchHeader, error: TooLarge) -> TooLarge:
        return TooLarge(
            f"cannot read offsets {header.base_offset} to {header.last_offset} of topic "
            f"'{self.topic}': {error}; use a Kafka client for them"
        )

    def _list_offsets(
        self, indexes: Sequence[int], wanted: int, isolation: IsolationLevel | None = None
    ) -> dict[int, int | None]:
        """Return each partition's offset for `wanted`, which is a timestamp or an `OffsetSpec`."""
        keys = {(self.topic, index): wanted for index in indexes}
        results = list_offsets(
            self._cluster, keys, self.isolation if isolation is None else isolation
        )
        return {index: result.offset for (_, index), result in results.items()}

    def _request(self, index: int, offset: int, bytes_max: int) -> PartitionData:
        """Fetch from an offset. The result has records, or the error OFFSET_OUT_OF_RANGE."""
        subject = partition_subject(self.topic, index)
        results: dict[TopicPartition, PartitionData] = {}

        def ask(leader_id: int, topics: ByTopic) -> None:
            request = fetch_request(
                {(self.topic, index): offset},
                partition_bytes=bytes_max,
                max_bytes=bytes_max,
                max_wait_ms=_WAIT_MS,
                isolation=self.isolation,
                leader_epochs={(self.topic, index): topics[self.topic][0].leader_epoch},
            )
            connection = self._cluster.connection(leader_id)
            response = connection.request(ApiKey.FETCH, request, FetchResponse)
            check_code(response.error_code, subject)
            for data in (
                partition for topic in response.responses for partition in topic.partitions
            ):
                if data.error_code != ErrorCode.OFFSET_OUT_OF_RANGE:
                    check_code(data.error_code, subject)
                if data.error_code or data.records:
                    results[self.topic, index] = data
            if not results:  # a quota, an archive or a new leader delays the records
                check_code(ErrorCode.OFFSET_NOT_AVAILABLE, subject)

        description = f"reading offset {offset} of {subject}"
        ask_leaders(self._cluster, description, [(self.topic, index)], results, ask)
        return results[self.topic, index]


def split_batches(
    data: memoryview, offsets: range, aborted: list[tuple[int, int]], passes: Passes | None = None
) -> Fetched:
    """Split the records of a fetch response into batches. Transaction markers, aborted batches and
    batches after `offsets` are left out.

    If no batch is compressed and `passes` rejects the bytes, only the first and the last batch are
    returned, because the caller needs their timestamps. If each batch has only one record, slicing
    out the other batches would take most of the time of a search.
    """
    # `bounds` collects the byte positions between batches, and `flags` the attribute bits of all
    # batches.
    bounds, unpack = [0], _BATCH_PREFIX_STRUCT.unpack_from
    position, flags, last_start = 0, 0, len(data) - HEADER_SIZE
    while position <= last_start:
        length, magic, attributes = unpack(data, position)
        if magic != MAGIC or length < _BATCH_LENGTH_MIN:
            read_header(data, position)  # This call raises DecodeError.
        position += length + LENGTH_OVERHEAD
        bounds.append(position)
        flags |= attributes
    if position > len(data):  # the last batch may be incomplete (KIP-74)
        bounds.pop()
    next_offset = read_header(data, bounds[-2]).next_offset if len(bounds) > 1 else offsets.start
    if next_offset <= offsets.start:
        raise DecodeError(f"the response for offset {offsets.start} has no complete batch")
    # Count the batches that begin before the end of `offsets`.
    count = bisect_left(
        bounds,
        offsets.stop,
        hi=len(bounds) - 1,
        key=lambda position: read_header(data, position).base_offset,
    )
    del bounds[count + 1 :]
    position = bounds[-1]
    byte_ranges: Iterable[tuple[int, int]] = pairwise(bounds)
    can_skip_middle = len(bounds) > 3 and not flags & COMPRESSION_MASK
    if can_skip_middle and passes and not passes(bytes(data[:position])):
        byte_ranges = (0, bounds[1]), (bounds[-2], position)
    batches = [data[first:last] for first, last in byte_ranges]
    if aborted or flags & CONTROL_BIT:
        batches = [*_committed_batches(batches, aborted)]
    start = min(offsets.start, read_header(data).base_offset)
    return Fetched(batches, range(start, min(next_offset, offsets.stop)), position)


def _committed_batches(batches: list[Batch], aborted: list[tuple[int, int]]) -> Iterator[Batch]:
    transactions = AbortedTransactions(aborted)
    for batch in batches:
        header = read_header(batch)
        is_aborted = transactions.covers(header, partial(first_key, batch, 0, header))
        if not is_aborted and not header.is_control:
            yield batch


def narrow(numbers: range, passes: Callable[[range], bool], backwards: bool) -> Iterator[int]:
    """Yield each of `numbers` for which `passes` accepts the range of that number alone.

    The range is split recursively into subranges. A subrange that `passes` rejects is skipped as a
    whole.
    """
    width = -(-len(numbers) // _SUBRANGE_COUNT) or 1
    starts = range(0, len(numbers), width)
    for start in reversed(starts) if backwards else starts:
        part = numbers[start : start + width]
        if passes(part):
            yield from part if len(part) == 1 else narrow(part, passes, backwards)


def _record_bounds(
    plain: bytes, header: BatchHeader, offsets: range
) -> tuple[Sequence[int], range]:
    """Return the byte positions between records, and the numbers of the records in `offsets`.

    The positions include the start of the first record and the end of the last.
    """
    bounds = array("I", [0])

    def offset_of(number: int) -> int:
        _, position = read_varint(plain, bounds[number])
        _, position = read_varint(plain, position + 1)
        return header.base_offset + read_varint(plain, position)[0]

    try:
        position = 0
        for _ in range(header.record_count):
            length, position = read_varint(plain, position)
            position += min(max(length, 0), len(plain))
            bounds.append(position)
        if position != len(plain):
            raise IndexError
        numbers = range(header.record_count)
        first, end = (
            bisect_left(numbers, offset, key=offset_of) for offset in (offsets.start, offsets.stop)
        )
    except IndexError:
        raise DecodeError(
            f"the records at offset {header.base_offset} do not fill their batch"
        ) from None
    return bounds, range(first, end)
