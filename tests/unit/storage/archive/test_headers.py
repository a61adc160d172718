"""The loops over an extent's headers agree with `iter_headers`, and reject what it rejects."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from ottla.core.errors import DecodeError
from ottla.record.batch import ATTRIBUTES_POSITION, crc_matches, iter_headers
from ottla.record.build import build_batch, empty_batch
from storage.archive import headers
from storage.archive.headers import batch_positions, iter_batch_runs
from storage.archive.packing import ExtentScanner
from storage.archive.seeding import with_derived_producer_ids
from storage.producers.state import DERIVED_ID_MIN


def batch(offset: int, count: int = 1, timestamp_ms: int = 5, **fields: Any) -> bytes:
    records = [(None, b"value", (), timestamp_ms)] * count
    return bytes(build_batch(records, base_offset=offset, **fields))


def of_producer(offset: int, producer_id: int) -> bytes:
    return batch(offset, producer_id=producer_id, producer_epoch=0, base_sequence=0)


def outcome(walk: Callable[[bytes], object], data: bytes) -> object:
    try:
        return walk(data)
    except DecodeError as error:
        return str(error)


@pytest.mark.parametrize("step_bytes", [1, 100, headers.STEP_BYTES])
def test_the_loops_end_like_iter_headers_whichever_byte_is_damaged(monkeypatch, step_bytes) -> None:
    monkeypatch.setattr(headers, "STEP_BYTES", step_bytes)
    whole = batch(0) + batch(1, 2) + batch(7)
    cases = [whole[:end] for end in range(1, len(whole) + 1)]
    for bit in (1, 128):
        cases += [whole[:at] + bytes([one ^ bit]) + whole[at + 1 :] for at, one in enumerate(whole)]

    def ends(data: bytes) -> list[int]:
        return [position + header.size for position, header in iter_headers(data)]

    def count(data: bytes) -> int:
        return sum(header.record_count for _, header in iter_headers(data))

    for data in cases:
        assert outcome(lambda one: [*batch_positions(one)[1:]], data) == outcome(ends, data)
        counted = outcome(
            lambda one: sum(run.record_count for run in iter_batch_runs(one, 0)), data
        )
        assert counted == outcome(count, data)
        if isinstance(outcome(ends, data), str):
            with pytest.raises(DecodeError):
                ExtentScanner(0).add(data, 0, is_checked=True)
            with pytest.raises(DecodeError):
                with_derived_producer_ids(data, 0)


def test_a_run_ends_at_a_gap_and_batches_below_the_offset_stand_alone() -> None:
    batches = [batch(0), batch(1, 2), batch(3), bytes(empty_batch(4, 6, 0)), batch(9), batch(10)]
    data = b"".join(batches)
    runs = [(data[run.position : run.end_position], *run[2:]) for run in iter_batch_runs(data, 2)]
    assert runs == [
        (batches[0], 0, 1, 1),
        (batches[1], 1, 3, 2),
        (batches[2] + batches[3], 3, 7, 1),
        (batches[4] + batches[5], 9, 11, 2),
    ]


def test_a_run_is_bounded() -> None:
    data = b"".join(map(batch, range(2_000)))
    sizes = [run.end_position - run.position for run in iter_batch_runs(data, 0)]
    assert sum(sizes) == len(data)
    assert headers.STEP_BYTES <= max(sizes) < headers.STEP_BYTES + len(batch(0))


def test_an_extent_has_the_largest_timestamp_and_each_rising_leader_epoch() -> None:
    epochs, timestamps_ms = (-1, 2, 2, -1, 4), (5, 9, 7, 8, 6)
    data = b"".join(batch(n, 1, timestamps_ms[n], leader_epoch=epochs[n]) for n in range(5))
    scanner = ExtentScanner(0)
    assert scanner.add(data, 0).max_timestamp == 9
    found = [(one.leader_epoch, one.start_offset) for one in scanner.partition.epochs]
    assert found == [(2, 1), (4, 4)]
    with pytest.raises(DecodeError, match="offset 5 is out of order"):
        scanner.add(batch(5, leader_epoch=3), 0)


def test_a_restore_changes_only_the_ids_that_a_controller_may_allocate() -> None:
    ids = (0, DERIVED_ID_MIN - 1, DERIVED_ID_MIN + 7)
    data = batch(0) + batch(1) + b"".join(of_producer(2 + n, one) for n, one in enumerate(ids))
    restored = with_derived_producer_ids(data, 1)
    found = [*iter_headers(restored)]
    assert [header.producer_id for _, header in found] == [
        -1,
        *(one | DERIVED_ID_MIN for one in ids),
    ]
    assert all(crc_matches(restored, position, header) for position, header in found)


@pytest.mark.parametrize("second", [batch(1), of_producer(1, 7)], ids=["plain", "idempotent"])
def test_a_restore_rejects_a_batch_with_a_wrong_crc(second: bytes) -> None:
    for at in range(ATTRIBUTES_POSITION, len(second)):
        damaged = second[:at] + bytes([second[at] ^ 1]) + second[at + 1 :]
        with pytest.raises(DecodeError, match="offset 1 has a wrong CRC"):
            with_derived_producer_ids(batch(0) + damaged, 0)


def test_a_restore_rejects_batches_that_overlap() -> None:
    with pytest.raises(DecodeError, match="offset 1 is out of order"):
        with_derived_producer_ids(batch(0, 2) + batch(1), 0)
