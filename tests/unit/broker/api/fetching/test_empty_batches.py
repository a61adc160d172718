"""A fetch continues behind batches without records, and waits if no record follows them."""

import asyncio

import pytest

from broker.api.handlers import fetch
from broker.replication.leader.copied_batches import append_mirrored
from ottla.record.batch import iter_headers
from ottla.record.build import empty_batch
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS
from tests.support.archive.tiered_broker import TIERED, TieredBroker, bytes_of, settled, write
from tests.support.broker.damaged_replica import DamagedBatchOf
from tests.support.broker.fetching import WAIT_MS, Broker, Consumer, on_still_time, settle
from tests.support.broker.partitions import batch_of, fill, replicate
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker
from tests.support.storage.rot import FIELDS

KEY = ("topic", 0)
GAP_OFFSETS = 1_000
ONE_BATCH_PER_SEGMENT = {"segment.bytes": "100"}


def append(replica, layout):
    """Append a batch for each letter: `r` has one record, and `e` is empty."""
    for letter in layout:
        if letter == "r":
            fill(replica, b"value")
        else:
            offset = replica.log_end_offset
            batch = empty_batch(offset, offset + GAP_OFFSETS - 1, replica.leader_epoch)
            append_mirrored(replica, batch, record_count=0)


def batches(data):
    """Return (base offset, record count) of each batch in a partition's response."""
    assert not data.error_code
    return [(header.base_offset, header.record_count) for _, header in iter_headers(bytes_of(data))]


@pytest.mark.parametrize("configs", [{}, ONE_BATCH_PER_SEGMENT], ids=["one-segment", "many"])
@pytest.mark.parametrize("count", [1, 3, 300])
@pytest.mark.parametrize(
    "fields",
    [{"version": 4}, {"partition_max_bytes": 1}, {"max_bytes": 1}, {"isolation_level": 1}],
    ids=str,
)
@in_loop
async def test_a_fetch_in_a_gap_returns_the_record_behind_it(configs, count, fields):
    broker = TieredBroker()
    replica = broker.partition(configs)
    append(replica, "r" + "e" * count + "r")
    for offset in (1, GAP_OFFSETS // 2):
        assert batches(await broker.fetch(offset, **fields)) == [(1 + count * GAP_OFFSETS, 1)]
        broker.host.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)
    assert replica.traffic.records_out == 2


@pytest.mark.parametrize("version", [0, 3])
@in_loop
async def test_an_old_format_passes_a_gap_of_many_segments(version):
    broker = TieredBroker()
    append(broker.partition(ONE_BATCH_PER_SEGMENT), "e" * 40 + "r")
    data = await broker.fetch(0, version=version)
    assert int.from_bytes(bytes_of(data)[:8]) == 40 * GAP_OFFSETS


@pytest.mark.parametrize("isolation_level", [0, 1])
@in_loop
async def test_a_fetch_passes_a_gap_that_reaches_from_the_archive_into_the_log(isolation_level):
    broker = TieredBroker()
    replica = broker.partition(TIERED)
    append(replica, "r" + "e" * 40 + "r" + "e" * 40)
    await broker.tier_all(replica)
    append(replica, "er")
    assert replica.log.log_start_offset > 41 * GAP_OFFSETS
    for offset, found in ((1, 1 + 40 * GAP_OFFSETS), (41 * GAP_OFFSETS, 2 + 81 * GAP_OFFSETS)):
        assert batches(await broker.fetch(offset, isolation_level=isolation_level))[0] == (found, 1)


@pytest.mark.parametrize("min_bytes", [1, 50])
@pytest.mark.parametrize("has_session", [False, True])
@on_still_time
async def test_a_gap_at_the_log_end_is_returned_only_after_the_wait(has_session, min_bytes):
    broker = Broker({"topic": 1}, configs=ONE_BATCH_PER_SEGMENT)
    append(broker.replicas[KEY], "eee")
    consumer = Consumer(broker, [KEY], has_session=has_session, min_bytes=min_bytes)
    for _ in range(2):  # kafkajs repeats its fetch
        consumer.send()
        await settle()
        await broker.pass_time(WAIT_MS - 20)
        assert consumer.receive() is None
        await broker.pass_time(40)
        assert batches(consumer.receive()[KEY]) == [(2 * GAP_OFFSETS, 0)]
    consumer.send()
    await settle()
    append(broker.replicas[KEY], "er")
    await settle()
    assert batches(consumer.receive()[KEY]) == [(4 * GAP_OFFSETS, 1)]


@on_still_time
async def test_kafka_go_receives_a_lone_empty_batch_only_after_its_own_deadline():
    broker = Broker({"topic": 1})
    append(broker.replicas[KEY], "e")
    consumer = Consumer(broker, [KEY], has_session=False, version=10)
    consumer.send()
    await settle()
    await broker.pass_time(WAIT_MS + 1)
    assert consumer.receive() is None
    await broker.pass_time(20)
    assert batches(consumer.receive()[KEY]) == [(0, 0)]


@on_still_time
async def test_kafka_go_receives_no_empty_batch_if_the_broker_ends_the_wait_early():
    broker = Broker({"topic": 1})
    append(broker.replicas[KEY], "e")
    consumer = Consumer(broker, [KEY], has_session=False, version=10)
    consumer.send()
    await settle()
    consumer.exchange.expire_fetch_wait()
    await settle()
    assert batches(consumer.receive()[KEY]) == []


@on_still_time
async def test_a_follower_does_not_end_the_wait_with_an_empty_batch_from_memory():
    broker = Broker({"topic": 1}, leader_id=2, replicas=(1, 2))
    replica, consumer = broker.replicas[KEY], Consumer(broker, [KEY], has_session=True)
    replicate(replica, 0, batch_of(b"first", leader_epoch=0), 1, 0)
    consumer.wanted[KEY].fetch_offset = 1
    await consumer.fetch()
    consumer.send()
    replicate(replica, 1, memoryview(empty_batch(1, 9, 0)), 10, 0)
    await settle()
    assert consumer.receive() is None
    replicate(replica, 10, batch_of(b"next", base_offset=10, leader_epoch=0), 11, 0)
    await settle()
    assert batches(consumer.receive()[KEY]) == [(10, 1)]


@in_loop
async def test_a_gap_ends_at_an_open_transaction_for_read_committed():
    broker = TieredBroker()
    replica = broker.partition({})
    append(replica, "e")
    write(replica, 1, producer_id=7, sequence=0, transactional=True)
    assert batches(await broker.fetch(0, isolation_level=1, max_wait_ms=1)) == [(0, 0)]
    assert batches(await broker.fetch(0)) == [(GAP_OFFSETS, 1)]


@in_loop
async def test_a_gap_does_not_starve_a_partition_whose_batch_exceeds_the_limit():
    broker = TieredBroker()
    append(broker.partition({}, 0), "e")
    write(broker.partition({}, 1), 1, size=500)
    response = await settled(broker.begin_fetch(0, 0, partition_max_bytes=100))
    assert [*map(batches, response.responses[0].partitions)] == [[(0, 0)], [(0, 1)]]


@pytest.mark.parametrize("records_before", [1, 2_000])
@pytest.mark.parametrize(("version", "rest"), [(5, 0), (10, 0), (11, 3)])
@in_loop
async def test_only_kafka_gos_versions_end_before_two_empty_batches(version, rest, records_before):
    broker = TieredBroker()
    append(broker.partition({}), "r" * records_before + "er" + "eer")
    broker.host.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)
    assert len(batches(await broker.fetch(0, version=version))) == records_before + 2 + rest


@in_loop
async def test_a_fetch_scans_a_bounded_part_of_a_gap(monkeypatch):
    monkeypatch.setattr(fetch, "GAP_SCANS_MAX", 3)
    broker = TieredBroker()
    append(broker.partition(ONE_BATCH_PER_SEGMENT), "eeeeer")
    assert batches(await broker.fetch(0, max_wait_ms=1)) == [(2 * GAP_OFFSETS, 0)]
    assert batches(await broker.fetch(3 * GAP_OFFSETS)) == [(5 * GAP_OFFSETS, 1)]


@pytest.mark.parametrize("field", FIELDS)
@pytest.mark.parametrize("damaged_offset", [GAP_OFFSETS, 2 * GAP_OFFSETS], ids=["empty", "record"])
@in_loop
async def test_a_fetch_does_not_skip_damage_in_a_gap_or_behind_it(field, damaged_offset):
    broker = TieredBroker()
    replica = broker.partition({})
    append(replica, "eerr")
    damage = DamagedBatchOf(replica.log, damaged_offset, field)
    waiting = asyncio.ensure_future(broker.fetch(0))
    await turns()
    assert not waiting.done()
    await damage.repair()
    assert batches(await waiting)[0] == (2 * GAP_OFFSETS, 1)


@in_loop
async def test_a_share_group_passes_a_gap_of_several_segments():
    broker = ShareBroker()
    replica, size = broker.replicas[0], 1 << 30  # two such batches fill a segment's offsets
    for offset in range(0, 5 * size, size):
        append_mirrored(replica, empty_batch(offset, offset + size - 1, 0), record_count=0)
    append(replica, "r")
    assert len(replica.log.segments) > 2
    assert await Worker(broker).take() == [(5 * size, 5 * size, 1)]
