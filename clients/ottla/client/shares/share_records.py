"""Extracts the records that a ShareFetch response has acquired, and merges acknowledgements.

A response contains whole batches, and separately the ranges of offsets that the member has
acquired. Other records of these batches belong to other members. An acquired offset may have no
record, because compaction removed it or it is the offset of a transaction marker. The member
acknowledges such an offset as a gap, or the broker would deliver it again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import DecodeError
from ottla.protocol.messages.share_fetch_response import AcquiredRecords
from ottla.record.batch import (
    Record,
    crc_matches,
    iter_records,
    whole_batches,
)


@dataclass(slots=True)
class ShareRecord(ConsumerRecord):
    """A record that is locked for this member. `delivery_count` is 1 at its first delivery."""

    delivery_count: int


class AcknowledgeType(IntEnum):
    """What a member reports about an offset, with Kafka's numbers."""

    GAP = 0
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4


class Acknowledgement(NamedTuple):
    """The acknowledgement of a range of offsets. Both ends are inclusive."""

    first_offset: int
    last_offset: int
    type: AcknowledgeType


def acquired_records(
    partition: TopicPartition, data: memoryview, acquired: Sequence[AcquiredRecords]
) -> tuple[list[ShareRecord], list[Acknowledgement]]:
    """Return the acquired records in `data`, and the gaps between them.

    Raises DecodeError if `data` is damaged.
    """
    records: list[ShareRecord] = []
    gaps: list[Acknowledgement] = []
    remaining_records = _records_in(partition, data)
    record = next(remaining_records, None)
    for span in sorted(acquired, key=lambda span: span.first_offset):
        next_offset = span.first_offset
        while record is not None and record.offset <= span.last_offset:
            if record.offset > next_offset:
                gaps.append(Acknowledgement(next_offset, record.offset - 1, AcknowledgeType.GAP))
            if record.offset >= next_offset:
                next_offset = record.offset + 1
                records.append(
                    ShareRecord(
                        *partition,
                        record.offset,
                        record.timestamp,
                        record.key,
                        record.value,
                        record.headers,
                        span.delivery_count,
                    )
                )
            record = next(remaining_records, None)
        if next_offset <= span.last_offset:
            gaps.append(Acknowledgement(next_offset, span.last_offset, AcknowledgeType.GAP))
    return records, gaps


def merged(acknowledgements: Iterable[Acknowledgement]) -> list[Acknowledgement]:
    """Sort by offset, as brokers require, and join neighbours of the same type."""
    joined: list[Acknowledgement] = []
    for acknowledgement in sorted(acknowledgements):
        if (
            joined
            and joined[-1].type is acknowledgement.type
            and joined[-1].last_offset + 1 == acknowledgement.first_offset
        ):
            joined[-1] = joined[-1]._replace(last_offset=acknowledgement.last_offset)
        else:
            joined.append(acknowledgement)
    return joined


def _records_in(partition: TopicPartition, data: memoryview) -> Iterator[Record]:
    # Skip a truncated last batch: brokers acquire no records in it.
    for at, header in whole_batches(data):
        if not crc_matches(data, at, header):
            raise DecodeError(
                f"the records at offset {header.base_offset} of {partition_subject(*partition)} "
                "are damaged: their checksum does not match"
            )
        if not header.is_control:
            yield from iter_records(data, at, header)
