"""What fetches touch, and the limits of the direct ones. tests/property checks their results."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest

from broker.api import resolved
from broker.api.fetching import wire
from broker.api.fetching.sessions import SESSION_EVICTABLE_AFTER_MS, FetchSessionCache
from broker.api.handlers import fetch
from broker.api.network.direct_fetch import DirectFetch
from broker.api.quotas.table import QuotaKind
from broker.replication.feed import BatchCacheBudget, ConsumerBatchCache, next_offset_of
from broker.replication.leader.replica_selector import RACK_AWARE
from broker.replication.replica.consumer_view import ConsumerView
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from storage.log.log import Log
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS
from tests.support.broker.fetching import WAIT_MS, Broker, Consumer, id_of, on_still_time, settle
from tests.support.broker.partitions import batch_of, fill

BUSY = ("busy", 0)


async def caught_up(broker, keys=None, **options):
    consumer = Consumer(broker, keys or broker.replicas, **options)
    await consumer.fetch()
    return consumer


@pytest.mark.slow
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
        codec = wire.codec_for_version(16)
        *_, topics = codec.decode(consumer.request().encode(16))
        assert any(
            broker.services.fetch_sessions.implicit(consumer.session, codec, False, topics, 0)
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
    assert broker.touched == (1 if consumer.is_for_wire else 2)  # the handler looks up each time


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "topic_count", "name_length"), [(16, 2_001, 10), (12, 2_000, 249), (16, 9_000, 10)]
)
@on_still_time
async def test_a_fetch_without_a_session_touches_none_of_many_idle_topics(
    version, topic_count, name_length
):
    broker = Broker({"busy": 1, "idle": 1})
    idle = [(f"idle-{number}".ljust(name_length, "x"), 0) for number in range(topic_count)]
    for topic, _ in idle:
        replica = broker.replicas["idle", 0]
        broker.partitions[topic, 0] = broker.partitions[id_of(topic), 0] = replica
    consumer = Consumer(broker, [BUSY, *idle], has_session=False, version=version)
    codec, sessions = wire.codec_for_version(version), broker.services.fetch_sessions
    *_, topics = codec.decode(consumer.request().encode(version))
    # The consumer's first requests would build the session, and take long.
    assert any(sessions.implicit(consumer.session, codec, False, topics, 0) for _ in range(10))
    await consumer.fetch()
    broker.touched = 0
    fill(broker.replicas[BUSY], b"new")
    response = await consumer.fetch()
    assert b"new" in bytes(response[BUSY].records)
    assert (len(response), broker.touched) == (topic_count + 1, 1)


@pytest.mark.parametrize("version", [11, 12, 16])
def test_the_direct_decoder_limits_partitions_however_they_are_spread_over_topics(version):
    def is_direct(topic_count, partition_count):
        topic = FetchTopic("t" * 249, id_of("t"), [FetchPartition()] * partition_count)
        body = FetchRequest(topics=[topic] * topic_count).encode(version)
        codec = wire.codec_for_version(version)
        return len(body) <= wire.REQUEST_BYTES_MAX and codec.decode(body) is not None

    limit = wire.PARTITIONS_MAX
    assert is_direct(limit, 1)
    assert is_direct(1, limit)
    assert not is_direct(2, limit // 2 + 1)
    assert not is_direct(limit + 1, 0)


@on_still_time
async def test_all_groups_receive_a_new_batch_from_memory_until_it_is_old(monkeypatch):
    broker, reads, read = Broker({"busy": 1}), [], Log.read
    *quick, late = [await caught_up(broker, has_session=bool(n % 2)) for n in range(4)]
    monkeypatch.setattr(Log, "read", lambda *a, **named: reads.append(1) or read(*a, **named))
    fill(broker.replicas[BUSY], b"one", b"two")
    (batches,) = {bytes((await one.fetch())[BUSY].records) for one in quick}
    assert (reads, broker.replicas[BUSY].traffic.records_out) == ([], 6)
    await broker.pass_time(SKIP_CRC_AFTER_APPEND_MS + 1)
    assert (await late.fetch())[BUSY].records == batches
    assert reads


def test_recent_batches_keep_a_quarter_of_the_budget_at_most():
    budget = BatchCacheBudget(40_000)
    first, second = ConsumerBatchCache(budget), ConsumerBatchCache(budget)
    first.append(0, 1, bytes(1_000), now_ms=0)
    for offset in range(100):
        second.append(offset, offset + 1, bytes(1_000), now_ms=0)
        assert 0 <= budget.recent_free_bytes < 10_000
    assert first.read(0, 1, 9_999, now_ms=0) is None
    assert second.read(98, 100, 9_999, now_ms=0) == bytes(2_000)
    first.append(1, 2, b"later", now_ms=2 * SKIP_CRC_AFTER_APPEND_MS + 1)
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
async def test_an_abandoned_session_costs_two_wake_ups():
    broker = Broker({"busy": 1})
    (await caught_up(broker, has_session=True)).disconnect()
    for _ in range(2):
        fill(broker.replicas[BUSY], b"new")
    assert not broker.replicas[BUSY].consumer_view._fetch_waiters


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
    broker.clock.advance(SESSION_EVICTABLE_AFTER_MS)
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
    assert not isinstance(consumer.exchange, DirectFetch)
    assert consumer.receive()["t", 1].records


@pytest.fixture
def from_memory(monkeypatch):
    """Call the result to forbid the handler."""
    return lambda: monkeypatch.delattr(fetch, "serve")


@pytest.mark.parametrize("has_session", [True, False])
@on_still_time
async def test_a_fetch_waits_for_its_minimum_and_reads_each_batch_twice(
    has_session, from_memory, monkeypatch
):
    broker, reads, read = Broker({"t": 20}), [], ConsumerBatchCache.read
    consumer = await caught_up(broker, has_session=has_session, min_bytes=20 * len(batch_of(b"a")))
    from_memory()
    monkeypatch.setattr(ConsumerBatchCache, "read", lambda *a: reads.append(1) or read(*a))
    consumer.send()
    for replica in broker.replicas.values():
        assert consumer.receive() is None
        fill(replica, b"a")
        await settle()
    assert [bool(data.records) for data in consumer.receive().values()] == [True] * 20
    assert len(reads) == 40


@on_still_time
async def test_a_fetch_below_its_minimum_returns_its_records_after_the_whole_wait(from_memory):
    """Redpanda 1115: the wait ended early."""
    broker = Broker({"busy": 1})
    consumer = await caught_up(broker, has_session=True, min_bytes=10_000)
    from_memory()
    consumer.send()
    fill(broker.replicas[BUSY], b"new")
    await broker.pass_time(WAIT_MS - 20)
    assert consumer.receive() is None
    await broker.pass_time(40)
    assert b"new" in bytes(consumer.receive()[BUSY].records)


@pytest.mark.parametrize(("rack", "preferred"), [("rack1", -1), ("rack2", 2)])
@on_still_time
async def test_a_consumer_is_sent_to_the_replica_in_its_rack(rack, preferred, monkeypatch):
    broker = Broker({"busy": 1})
    broker.services.settings.fetching.replica_selector_class = RACK_AWARE
    consumer = await caught_up(broker, has_session=True, rack_id=rack)
    for broker_id in (1, 2):
        broker.services.metadata.state.add_broker(broker_id)
    monkeypatch.setattr(ConsumerView, "readable_replicas", lambda _: [(1, 0, 9), (2, 0, 9)])
    fill(broker.replicas[BUSY], b"new")
    data = (await consumer.fetch())[BUSY]
    assert (data.preferred_read_replica, bool(data.records)) == (preferred, preferred == -1)


@pytest.mark.parametrize("has_session", [True, False])
@on_still_time
async def test_a_throttled_response_hides_no_record(has_session, from_memory):
    broker, pauses = Broker({"busy": 1}), [0, 70, 0]
    broker.services.quotas = SimpleNamespace(
        kinds={QuotaKind.FETCH}, burst=lambda *_: 10_000, maybe_charge=lambda *_: pauses.pop(0)
    )
    consumer = await caught_up(broker, has_session=has_session)
    from_memory()
    fill(broker.replicas[BUSY], b"new")
    consumer.send()
    assert consumer.exchange.reply.throttle_time_ms == 70
    assert consumer.receive() == {}
    assert b"new" in bytes((await consumer.fetch())[BUSY].records)


@pytest.mark.parametrize("is_for_wire", [True, False])
@on_still_time
async def test_a_waiting_fetch_ends_when_its_login_expires(is_for_wire):
    """confluent-kafka-python 797: records arrived after the credential had expired."""
    broker = Broker({"busy": 1})
    consumer = await caught_up(broker, has_session=True, is_for_wire=is_for_wire)
    consumer.fields["max_wait_ms"] = 60_000
    consumer.session.expires_ms = broker.clock.now_ms() + 100
    consumer.send()
    await broker.pass_time(120)
    assert consumer.receive() == {}


@pytest.mark.parametrize("has_session", [True, False])
@on_still_time
async def test_a_revoked_right_reaches_a_waiting_fetch(has_session):
    """YDB 50523: a cached decision outlived the right."""
    broker = Broker({"busy": 1})
    consumer = await caught_up(broker, has_session=has_session)
    fill(broker.replicas[BUSY], b"permitted")
    assert (await consumer.fetch())[BUSY].records
    consumer.wanted[BUSY].fetch_offset = 1
    consumer.send()
    broker.toggle_right("busy", "User:ANONYMOUS")
    fill(broker.replicas[BUSY], b"secret")
    await settle()
    for data in (consumer.receive()[BUSY], (await consumer.fetch())[BUSY]):
        assert (data.error_code, data.records) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, b"")


@on_still_time
async def test_the_checked_mode_finds_a_right_that_stays_resolved(monkeypatch):
    broker = Broker({"busy": 1})
    consumer = await caught_up(broker, has_session=False)
    fill(broker.replicas[BUSY], b"permitted")
    await consumer.fetch()
    monkeypatch.setattr(resolved, "invalidate", lambda: None)
    broker.toggle_right("busy", "User:ANONYMOUS")
    consumer.send()
    assert broker.dispatcher.unexpected_errors == 1


@pytest.mark.parametrize("version", wire.VERSIONS)
def test_the_direct_decoder_accepts_only_what_the_codec_reads_alike(version):
    keys = [("a", 0), ("a", 1), ("b", 0)]
    body, chance = (
        Consumer(None, keys, has_session=False).request().encode(version),
        random.Random(version),
    )
    codec, accepted = wire.codec_for_version(version), 0
    assert not any(codec.decode(body[:end]) for end in range(len(body)))
    for at in [*range(len(body))] * 3:
        changed = body[:at] + bytes([chance.choice([0, 1, 2, 128, 255])]) + body[at + 1 :]
        if (direct := codec.decode(changed)) is None:
            continue
        accepted += 1
        options, session_id, session_epoch, topics = direct
        full = FetchRequest.decode(changed, version)
        assert (session_id, session_epoch) == (full.session_id, full.session_epoch)
        for name in {*options._fields} - {"forgotten"}:
            assert getattr(full, name) == getattr(options, name)
        decoded = [(key, *one, -1) for key, data in topics for one in codec.positions(data)]
        assert decoded == [
            (
                topic.topic_id if version >= 13 else topic.topic,
                one.partition,
                one.current_leader_epoch,
                one.fetch_offset,
                one.partition_max_bytes,
                one.last_fetched_epoch,
            )
            for topic in full.topics
            for one in topic.partitions
        ]
    assert accepted > len(body)


@on_still_time
async def test_each_fetch_of_a_connection_has_its_own_options():
    broker = Broker({"busy": 1})
    consumer = await caught_up(broker, has_session=False, min_bytes=10_000)
    fill(broker.replicas[BUSY], b"little")
    consumer.fields["min_bytes"] = 1
    consumer.send()
    await settle()
    assert b"little" in bytes(consumer.receive()[BUSY].records)


@pytest.mark.parametrize("has_session", [False, True])
@on_still_time
async def test_a_batch_that_is_committed_between_two_fetches_reaches_the_second(has_session):
    broker = Broker({"busy": 1})
    consumer = await caught_up(broker, has_session=has_session)
    fill(broker.replicas[BUSY], b"first")
    await consumer.fetch()
    consumer.wanted[BUSY].fetch_offset = 1
    await consumer.fetch()
    fill(broker.replicas[BUSY], b"second")
    consumer.wanted[BUSY].partition_max_bytes += 1  # the request names the same offset again
    assert b"second" in bytes((await consumer.fetch())[BUSY].records)
