from __future__ import annotations

import pytest

from ottla.client.shares.share_records import (
    Acknowledgement,
    AcknowledgeType,
    acquired_records,
    merged,
)
from ottla.core.errors import DecodeError
from ottla.protocol.messages.share_fetch_response import AcquiredRecords
from ottla.record.batch import patch_offset_and_epoch
from ottla.record.build import build_batch

GAP, ACCEPT, RELEASE, *_ = AcknowledgeType


def three_records(base_offset: int) -> bytearray:
    batch = build_batch([(None, b"v", (), 0)] * 3)
    patch_offset_and_epoch(batch, 0, base_offset=base_offset, leader_epoch=0)
    return batch


def test_only_acquired_records_are_returned_and_missing_offsets_are_gaps() -> None:
    data = memoryview(three_records(0) + three_records(10) + three_records(20)[:-1])
    acquired = [AcquiredRecords(2, 10, 4), AcquiredRecords(12, 15, 1)]
    records, gaps = acquired_records(("t", 0), data, acquired)
    assert [(one.offset, one.delivery_count) for one in records] == [(2, 4), (10, 4), (12, 1)]
    assert gaps == [Acknowledgement(3, 9, GAP), Acknowledgement(13, 15, GAP)]


def test_damaged_records_are_an_error_and_no_gap() -> None:
    data = three_records(0)
    data[-2] ^= 1
    with pytest.raises(DecodeError, match="checksum"):
        acquired_records(("t", 0), memoryview(data), [AcquiredRecords(0, 2, 1)])


def test_only_neighbours_of_one_type_are_merged() -> None:
    single = {4: RELEASE, 1: ACCEPT, 0: ACCEPT, 3: ACCEPT}
    found = merged(Acknowledgement(offset, offset, kind) for offset, kind in single.items())
    assert [tuple(one) for one in found] == [(0, 1, ACCEPT), (3, 3, ACCEPT), (4, 4, RELEASE)]
