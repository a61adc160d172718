"""What fetches touch, and the limits of their short path. tests/property checks their results."""

from __future__ import annotations

import random

import pytest

from broker.api.fetching import wire
from broker.api.fetching.sessions import EVICTION_MS, FetchSessionCache
from broker.api.network.tail_fetch import TailFetch
from broker.replication.feed import RecentBatches, TailBudget, next_offset_of
from ottla.protocol.messages.fetch_request import FetchRequest
from storage.log.log import Log
from storage.segments.slices import FRESH_MS
from tests.support.broker.fetching import Broker, Consumer, id_of, on_still_time, settle
from tests.unit.broker.replication.replication_support import fill

BUSY = ("busy", 0)


async def caught_up(broker, keys=None, **options):
    consumer = Consumer(broker, keys or broker.replicas, **options)
    await consumer.fetch()
    return consumer


@pytest.mark.parametrize("idle", [10, 10_000])
@pytest.mark.parametrize(
    "options",
    [{"has_session": True}, {"has_session": True, "is_for_wire": False}, {"has_session": False}],
    ids=["session", "handler", "no-session"],
)
@on_still_time
async def test_a_fetch_touches_only_the_partition_that_changed(idle, options):
    broker = Broker({"busy": 1, "idle": 1})
    for index in range(idle):
        broker.partitions[id_of("idle"), index] = broker.replicas["idle", 0]
    consumer = Consumer(broker, [BUSY, *(("idle", index) for index in range(idle))], **options)
    if not consumer.has_session:  # its first requests would do this, and take long
        request = wire.decode(consumer.request().encode(16), 16)
        assert any(
            broker.services.fetch_sessions.implicit(consumer.session, request, 16, 0)
            for _ in range(11)
        )
    await consumer.fetch()
    broker.touched = 0
    consumer.send()
    fill(broker.replicas[BUSY], b"new")
    await settle()
    response = consumer.receive()
    assert b"new" in bytes(response[BUSY].records)
    assert len(response) == (1 if consumer.has_session else idle + 1)
    consumer.wanted[BUSY].fetch_offset = 1
    await consumer.fetch()
    assert broker.touched == 2  # for the record, and for the new offset


@on_still_time
async def test_all_groups_receive_a_new_batch_from_memory_until_it_is_old(monkeypatch):
    broker, reads, read = Broker({"busy": 1}), [], Log.read
    *quick, late = [await caught_up(broker, has_session=bool(n % 2)) for n in range(4)]
    monkeypatch.setattr(Log, "read", lambda *a, **named: reads.append(1) or read(*a, **named))
    fill(broker.replicas[BUSY], b"one", b"two")
    (batches,) = {bytes((await one.fetch())[BUSY].records) for one in quick}
    assert (reads, broker.replicas[BUSY].traffic.records_out) == ([], 6)
    await broker.pass_time(FRESH_MS + 1)
    assert (await late.fetch())[BUSY].records == batches
    assert reads


def test_recent_batches_keep_a_quarter_of_the_budget_at_most():
    budget = TailBudget(40_000)
    first, second = RecentBatches(budget), RecentBatches(budget)
    first.append(0, 1, bytes(1_000), now_ms=0)
    for offset in range(100):
        second.append(offset, offset + 1, bytes(1_000), now_ms=0)
        assert 0 <= budget.recent_free_bytes < 10_000
    assert first.read(0, 1, 9_999, now_ms=0) is None
    assert second.read(98, 100, 9_999, now_ms=0) == bytes(2_000)
    first.append(1, 2, b"later", now_ms=2 * FRESH_MS + 1)
    assert budget.recent_free_bytes > 9_000


@pytest.mark.parametrize("has_session", [True, False])
@on_still_time
async def test_no_partition_starves_while_responses_are_full(has_session):
    """KAFKA-12330: the high watermark of each moves all the time."""
    broker, served = Broker({"t": 4}), []
    consumer = await caught_up(broker, has_session=has_session, max_bytes=1)
    for _ in range(8):
        for replica in broker.replicas.values():
            fill(replica, b"more")
        for key, data in (await consumer.fetch()).items():
            if data.records:
                consumer.wanted[key].fetch_offset = next_offset_of(data.records)
                served.append(key)
    assert sorted(served) == sorted([*broker.replicas] * 2)


@on_still_time
async def test_an_abandoned_session_costs_one_wake_up():
    broker = Broker({"busy": 1})
    (await caught_up(broker, has_session=True)).disconnect()
    fill(broker.replicas[BUSY], b"new")
    assert not broker.replicas[BUSY]._fetch_waiters


@on_still_time
async def test_a_fetch_still_wakes_after_its_session_was_evicted():
    broker = Broker({"busy": 1})
    consumer = await caught_up(broker, has_session=True)
    consumer.send()
    broker.services.fetch_sessions.close(consumer.session_id)
    fill(broker.replicas[BUSY], b"new")
    await settle()
    assert consumer.receive()[BUSY].records
    assert consumer.session_id == 0


@on_still_time
async def test_two_waiting_fetches_of_one_connection_get_their_own_partitions():
    broker = Broker({"t": 2})
    both = [Consumer(broker, [key], has_session=False) for key in broker.replicas]
    for consumer in both:
        consumer.session = both[0].session
        consumer.send()
    for replica in broker.replicas.values():
        fill(replica, b"new")
    await settle()
    assert [[*consumer.receive()] for consumer in both] == [[("t", 0)], [("t", 1)]]


@on_still_time
async def test_an_unused_implicit_session_yields_its_partitions():
    broker = Broker({"t": 3})
    broker.services.fetch_sessions = FetchSessionCache(random.Random(1), partitions_max=3)
    quiet = await caught_up(broker, has_session=False)
    assert not (await caught_up(broker, has_session=True)).session_id
    broker.clock.advance(EVICTION_MS)
    assert (await caught_up(broker, has_session=True)).session_id
    fill(broker.replicas["t", 1], b"new")
    assert (await quiet.fetch())["t", 1].records


@pytest.mark.parametrize("reason", ["twice", "limit"])
@on_still_time
async def test_the_handler_serves_what_an_implicit_session_cannot(reason):
    broker = Broker({"t": 3})
    fill(broker.replicas["t", 1], b"old")
    request = (consumer := Consumer(broker, broker.replicas, has_session=False)).request()
    if reason == "twice":
        request.topics *= 2
    else:
        broker.services.fetch_sessions = FetchSessionCache(random.Random(1), partitions_max=2)
    consumer.send(request)
    assert not isinstance(consumer.exchange, TailFetch)
    assert consumer.receive()["t", 1].records


@pytest.mark.parametrize("version", wire.VERSIONS)
def test_the_short_decoder_accepts_only_what_the_codec_reads_alike(version):
    keys = [("a", 0), ("a", 1), ("b", 0)]
    body, chance = (
        Consumer(None, keys, has_session=False).request().encode(version),
        random.Random(version),
    )
    assert not any(wire.decode(body[:end], version) for end in range(len(body)))
    accepted, size = 0, wire.partition_size(version)
    for at in [*range(len(body))] * 3:
        changed = body[:at] + bytes([chance.choice([0, 1, 2, 128, 255])]) + body[at + 1 :]
        if (short := wire.decode(changed, version)) is None:
            continue
        accepted += 1
        full = FetchRequest.decode(changed, version)
        assert all(
            getattr(full, name) == getattr(short, name)
            for name in {*short._fields} - {"topics", "forgotten"}
        )
        decoded = [
            wire.decode_partition(topic, data, start, version)
            for topic, data in short.topics
            for start in range(0, len(data), size)
        ]
        assert [
            (
                *one.key,
                one.fetch_offset,
                one.bytes_max,
                one.current_leader_epoch,
                one.last_fetched_epoch,
            )
            for one in decoded
        ] == [
            (
                topic.topic_id if version >= 13 else topic.topic,
                one.partition,
                one.fetch_offset,
                one.partition_max_bytes,
                one.current_leader_epoch,
                one.last_fetched_epoch,
            )
            for topic in full.topics
            for one in topic.partitions
        ]
    assert accepted > len(body)
