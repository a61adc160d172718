"""Parses and validates the acknowledgements of share consumers (KIP-932, KIP-1222)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import groupby
from typing import Final, NamedTuple, Protocol

from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced

ACKNOWLEDGE_TYPES_MAX: Final = 20_000
"""The most acknowledge types for one partition in one request. A member cannot have more records
than this acquired at once.
"""


class AcknowledgeType(IntEnum):
    """The outcome that a member reports for a record, with Kafka's numbers."""

    GAP = 0
    """The offset has no record, because compaction removed it from its batch."""
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4


class Acknowledgement(NamedTuple):
    """Consecutive offsets with the same outcome. Both offsets are inclusive."""

    first_offset: int
    last_offset: int
    type: AcknowledgeType


class AcknowledgementBatch(Protocol):
    """Acknowledgements as clients send them, with one type for all offsets or one for each."""

    @property
    def first_offset(self) -> int: ...
    @property
    def last_offset(self) -> int: ...
    @property
    def acknowledge_types(self) -> Sequence[int]: ...


_TYPES: Final = tuple(AcknowledgeType)


def parse_acknowledgements(
    batches: Iterable[AcknowledgementBatch], *, has_renewals: bool
) -> list[Acknowledgement]:
    """Return ascending ranges without overlaps. Raises INVALID_REQUEST."""
    ranges = []
    end_offset = type_count = 0
    for batch in batches:
        offset, types = batch.first_offset, batch.acknowledge_types
        if not end_offset <= offset <= batch.last_offset:
            raise _invalid_request("acknowledged offsets must ascend, and batches must not overlap")
        end_offset = batch.last_offset + 1
        if len(types) not in (1, end_offset - offset):
            raise _invalid_request("a batch needs one acknowledge type, or one for each offset")
        type_count += len(types)
        if type_count > ACKNOWLEDGE_TYPES_MAX:
            raise _invalid_request(
                f"a partition may have at most {ACKNOWLEDGE_TYPES_MAX} acknowledge types"
            )
        for number, equal in paced(groupby(types)):
            if not 0 <= number < len(_TYPES):
                raise _invalid_request(f"acknowledge type {number} does not exist")
            if number == AcknowledgeType.RENEW and not has_renewals:
                raise _invalid_request("a renewal needs version 2 of the request, with IsRenewAck")
            next_offset = end_offset if len(types) == 1 else offset + len(list(equal))
            ranges.append(Acknowledgement(offset, next_offset - 1, _TYPES[number]))
            offset = next_offset
    return ranges


def _invalid_request(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, message)
