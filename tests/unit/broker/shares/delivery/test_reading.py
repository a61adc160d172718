from __future__ import annotations

import errno
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from broker.replication.interfaces import TransactionMarker
from broker.shares.delivery import reading
from broker.shares.delivery.acknowledgements import AcknowledgeType
from broker.shares.delivery.rules import ShareGroupRules
from ottla.core.errors import ProtocolError
from ottla.record.batch import iter_headers
from ottla.record.build import build_batch
from storage.segments.slices import LogSlice
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, acquired, errors, partitions_of
from tests.support.storage.page_cache import cold_at_first

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType


def send_in_transaction(broker: ShareBroker, producer_id: int, sequence: int) -> None:
    batch = build_batch(
        [(None, b"v", (), broker.host.clock.timestamp_ms())],
        producer_id=producer_id,
        producer_epoch=0,
        base_sequence=sequence,
        transactional=True,
    )
    broker.replicas[0].append(memoryview(batch), acks=1)


@pytest.mark.parametrize(
    ("limits", "last_offset", "base_offsets"),
    [
        ({"max_records": 10}, 29, [10, 20]),
        ({"max_records": 10, "share_acquire_mode": 1}, 21, [10, 20]),
        ({"max_bytes": 1}, 19, [10]),
    ],
)
@in_loop
async def test_a_response_has_only_the_batches_of_its_records(
    limits: dict[str, int], last_offset: int, base_offsets: list[int]
):
    broker = ShareBroker(start_offset=12)
    broker.produce(10, 10, 10, 10)
    response = await Worker(broker).fetch(**limits)
    assert acquired(response) == [(12, last_offset, 1)]
    data = partitions_of(response)[0].records.read()
    assert [header.base_offset for _, header in iter_headers(data)] == base_offsets


@pytest.mark.parametrize(
    ("batch_size", "ranges"),
    [
        (1, [(1, 1), (2, 2), (3, 5), (6, 6), (7, 8)]),
        (2, [(1, 2), (3, 5), (6, 8)]),
        (3, [(1, 5), (6, 8)]),
        (8, [(1, 8)]),
        (0, [(1, 8)]),
        (-1, [(1, 8)]),
    ],
)
@in_loop
async def test_a_range_ends_with_the_batch_that_reaches_batch_size(
    batch_size: int, ranges: list[tuple[int, int]]
):
    broker = ShareBroker(start_offset=1)
    broker.produce(2, 1, 3, 1, 2)
    assert await Worker(broker).take(batch_size=batch_size) == [(*one, 1) for one in ranges]


@pytest.mark.parametrize("mode", [0, 1])
@in_loop
async def test_accepted_records_between_released_ones_do_not_count_for_max_records(mode: int):
    broker = ShareBroker()
    broker.produce(*[1] * 20)
    worker = Worker(broker)
    await worker.take(max_records=10)
    await worker.acknowledge(*[(n, n, RELEASE if n % 2 else ACCEPT) for n in range(10)])
    ranges = await worker.take(max_records=10, share_acquire_mode=mode)
    assert ranges == [*[(n, n, 2) for n in (1, 3, 5, 7, 9)], (10, 14, 1)]


@in_loop
async def test_a_response_reads_a_bounded_number_of_headers():
    broker = ShareBroker()
    broker.produce(*[1] * (reading.RESPONSE_BATCHES_MAX + 1))
    assert await Worker(broker).take(max_records=10**6) == [
        (0, reading.RESPONSE_BATCHES_MAX - 1, 1)
    ]


@pytest.mark.parametrize(
    ("level", "offsets"), [("read_committed", [1, 3]), ("read_uncommitted", [0, 1, 3, 6, 8])]
)
@in_loop
async def test_markers_are_skipped_and_aborted_records_by_isolation_level(
    level: str, offsets: list[int]
):
    broker = ShareBroker()
    broker.configure("share.isolation.level", level)
    (replica,) = broker.replicas
    send = partial(send_in_transaction, broker)
    send(7, 0)
    send(8, 0)
    replica.append_marker(TransactionMarker(7, 0, 0, is_commit=False))
    send(7, 1)
    replica.append_marker(TransactionMarker(7, 0, 0, is_commit=True))
    replica.append_marker(TransactionMarker(8, 0, 0, is_commit=True))
    send(7, 2)
    replica.append_marker(TransactionMarker(7, 0, 0, is_commit=False))
    send(8, 1)
    worker = Worker(broker)
    ranges = await worker.take(max_records=1) + await worker.take()
    assert ranges == [(offset, offset, 1) for offset in offsets]


@pytest.mark.parametrize(
    ("before", "outcome", "after", "ranges"),
    [
        ("read_committed", RELEASE, "read_uncommitted", [(2, 2, 2), (4, 4, 1), (6, 6, 1)]),
        ("read_committed", REJECT, "read_uncommitted", [(4, 4, 1), (6, 6, 1)]),
        ("read_uncommitted", RELEASE, "read_committed", [(2, 2, 2), (6, 6, 1)]),
    ],
)
@in_loop
async def test_a_new_isolation_level_applies_to_all_unfinished_records(
    before: str, outcome: AcknowledgeType, after: str, ranges: list[tuple[int, int, int]]
):
    broker = ShareBroker()
    broker.configure("share.isolation.level", before)

    def abort_one_and_commit_one(sequence: int) -> None:
        for is_commit in (False, True):
            send_in_transaction(broker, 7, sequence + is_commit)
            broker.replicas[0].append_marker(TransactionMarker(7, 0, 0, is_commit=is_commit))

    abort_one_and_commit_one(0)
    worker = Worker(broker)
    locked = await worker.take()
    broker.configure("share.isolation.level", after)
    abort_one_and_commit_one(2)
    await worker.acknowledge(*[(first, last, outcome) for first, last, _ in locked])
    assert await worker.take() == ranges


@pytest.mark.parametrize(
    ("reset", "start_offset"),
    [("earliest", 1), ("latest", 4), ("by_duration:PT150S", 2), ("by_duration:PT1S", 4)],
)
@in_loop
async def test_a_new_group_starts_where_its_setting_says(reset: str, start_offset: int):
    broker = ShareBroker(start_offset=None)
    broker.configure("share.auto.offset.reset", reset)
    timestamp_ms = broker.fake_broker.clock.timestamp_ms()
    records = [(None, b"v", (), timestamp_ms - minutes * 60_000) for minutes in (4, 3, 2, 1)]
    broker.replicas[0].append(memoryview(build_batch(records)), acks=1)
    broker.replicas[0].usable_log.advance_log_start(1)
    await Worker(broker).take()
    assert broker.stored.start_offset == start_offset


def test_latest_is_unknown_until_a_new_leader_knows_the_high_watermark() -> None:
    replica: Any = SimpleNamespace(high_watermark=3, epoch_start_offset=5)
    with pytest.raises(ProtocolError, match="OFFSET_NOT_AVAILABLE"):
        reading.auto_offset_reset_offset(replica, ShareGroupRules(), 0)


@in_loop
async def test_deleted_records_are_skipped_and_can_still_be_acknowledged():
    broker = ShareBroker()
    broker.produce(2, 8)
    worker = Worker(broker)
    await worker.take(max_records=2)
    broker.replicas[0].usable_log.advance_log_start(5)
    assert await worker.take() == [(5, 9, 1)]
    assert broker.stored.start_offset == 5
    assert await worker.take((0, 1, RELEASE)) == []


@in_loop
async def test_a_start_beyond_the_log_end_waits_for_the_log():
    broker = ShareBroker(start_offset=3)
    response = await Worker(broker).fetch()
    broker.produce(5)
    await turns()
    assert acquired(response) == [(3, 4, 1)]


@in_loop
async def test_the_loop_does_not_wait_for_the_disk(monkeypatch: pytest.MonkeyPatch):
    broker = ShareBroker()
    broker.produce(2)
    monkeypatch.setattr(LogSlice, "headers", cold_at_first(LogSlice.headers))
    response = await Worker(broker).fetch(max_wait_ms=0)
    await response
    assert acquired(response) == [(0, 1, 1)]


@in_loop
async def test_a_failed_read_is_a_storage_error(monkeypatch: pytest.MonkeyPatch):
    def fail(_: LogSlice) -> None:
        raise OSError(errno.EIO, "broken")

    broker = ShareBroker()
    broker.produce(2)
    monkeypatch.setattr(LogSlice, "headers", fail)
    assert errors(await Worker(broker).fetch()) == {"KAFKA_STORAGE_ERROR"}
    assert broker.host.failed
