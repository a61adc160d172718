"""A fetch that reads only what changed tells a consumer the same as reading every partition."""

from __future__ import annotations

import contextlib
import random

import pytest

from broker.api import resolved
from broker.api.fetching.sessions import FetchSessionCache
from broker.api.handlers import fetch, fetch_reader
from broker.api.security.access import Operation, ResourceType
from broker.replication.feed import ConsumerBatchCache, next_offset_of
from broker.replication.interfaces import TransactionMarker
from broker.replication.partition import Partition
from ottla.core.errors import ErrorCode, InvariantError, ProtocolError
from ottla.protocol.messages.fetch_request import FetchPartition
from ottla.record.batch import iter_headers
from ottla.record.build import build_batch
from tests.support.broker.fetching import Broker, Consumer, id_of, on_still_time, settle
from tests.support.broker.partitions import lead
from tests.support.examples import examples

KEYS = [("a", 0), ("a", 1), ("b", 0)]
USERS = ("User:ANONYMOUS", "User:eve")


class Story:
    def __init__(self, seed):
        self.chance = chance = random.Random(seed)
        self.broker = Broker({"a": 2, "b": 1}, replicas=(1, 2))
        self.consumers = [
            Consumer(
                self.broker,
                KEYS,
                has_session=has_session,
                version=chance.randint(9, 18),
                is_for_wire=chance.random() < 0.8,
                isolation_level=chance.randrange(2),
                min_bytes=chance.choice([1, 1, 1, 150]),
                max_bytes=chance.choice([1 << 20, 1 << 20, 160]),
            )
            for has_session in (True, False, chance.random() < 0.5)
        ]
        self.known = {consumer: {} for consumer in self.consumers}
        self.producers = iter(range(10_000))
        self.open = {key: [] for key in KEYS}

    def change_broker(self):
        chance, broker = self.chance, self.broker
        key = chance.choice(KEYS)
        if (replica := broker.replicas.get(key)) is None:
            return broker.open(*key)
        if not replica.is_leader:
            if chance.random() < 0.5:
                replica.log.truncate_to(
                    chance.randint(replica.log_start_offset, replica.log_end_offset)
                )
                replica.on_truncated()
            return lead(replica, 1, replica.leader_epoch + 1)
        records = [
            (None, chance.randbytes(4), (), broker.host.clock.timestamp_ms())
        ] * chance.randint(1, 2)
        kinds = {
            "append": 12,
            "begin": 4,
            "end": 8,
            "trim": 2,
            "elect": 1,
            "delete": 0.5,
            "rights": 2,
        }
        match chance.choices([*kinds], [*kinds.values()])[0]:
            case "append":
                replica.append(memoryview(build_batch(records)), acks=1)
            case "begin":
                self.open[key].append(producer_id := next(self.producers))
                batch = build_batch(
                    records,
                    producer_id=producer_id,
                    producer_epoch=0,
                    base_sequence=0,
                    transactional=True,
                )
                replica.append(memoryview(batch), acks=1)
            case "end" if self.open[key]:
                replica.append_marker(
                    TransactionMarker(self.open[key].pop(0), 0, 0, chance.random() < 0.5)
                )
            case "trim":
                return replica.log.advance_log_start(chance.randint(0, replica.high_watermark))
            case "elect":
                return lead(replica, chance.choice([1, 2]), replica.leader_epoch + 1)
            case "delete":
                return broker.delete(*key)
            case "rights":
                denied = [one for one in broker.acls.state.acls if one.name != "*"]
                right = (
                    (denied[0].name, denied[0].principal)
                    if denied
                    else (key[0], chance.choice(USERS))
                )
                return broker.toggle_right(*right)
        if chance.random() < 0.7:
            replica.run(replica.machine.on_subscribed(2, 20, replica.log_end_offset, 0))
        return None

    def change_consumer(self, consumer):
        chance = self.chance
        key = chance.choice(KEYS)
        match chance.randrange(40):
            case 0 if key in consumer.wanted:
                consumer.wanted[key].fetch_offset = chance.randint(
                    0, consumer.wanted[key].fetch_offset + 1
                )
            case 1 if len(consumer.wanted) > 1:
                consumer.wanted.pop(key, None)
            case 2 | 3 | 4:
                consumer.wanted.setdefault(key, FetchPartition(key[1], partition_max_bytes=300))
            case 5 | 6:
                consumer.disconnect()  # it keeps its fetch session
                consumer.session.authenticate(chance.choice(USERS), "PLAIN", None)
            case 7:
                consumer.fields["isolation_level"] ^= 1

    def read(self, consumer, key):
        """(error code or offsets, the readable batches of one segment), from the partition."""
        asked, broker = consumer.sent[key], self.broker
        if not broker.services.authorizer.decide(
            consumer.session, Operation.READ, ResourceType.TOPIC, key[0]
        ).is_allowed:
            return ErrorCode.TOPIC_AUTHORIZATION_FAILED, b""
        may_follow, committed_only = (
            consumer.version >= 11,
            bool(consumer.fields["isolation_level"]),
        )
        try:
            replica = (
                broker.partition_by_id(id_of(key[0]), key[1])
                if consumer.version >= 13
                else broker.partition(*key)
            )
            replica.serving.check_leader(asked.current_leader_epoch, may_follow=may_follow)
            found = replica.read(
                asked.fetch_offset,
                1 << 20,
                committed_only=committed_only,
                at_least_one=True,
                may_follow=may_follow,
            )
        except ProtocolError as error:
            return error.code, b""
        offsets = (*replica.consumer_view.reported_ends, replica.consumer_view.start_offset)
        return offsets, found.read() if found else b""

    def check(self, consumer, is_due):
        expected = {key: self.read(consumer, key) for key in consumer.sent}
        size = sum(len(batches) for _, batches in expected.values())
        has_error = any(isinstance(state, ErrorCode) for state, _ in expected.values())
        ends_with_segment = any(
            batches
            and next_offset_of(batches)
            < min(
                state[consumer.fields["isolation_level"]],
                self.broker.replicas[key].log.active_segment.base_offset + 1,
            )
            for key, (state, batches) in expected.items()
        )
        must_respond = (
            is_due or has_error or ends_with_segment or size >= consumer.fields["min_bytes"]
        )
        is_full, known = consumer.epoch <= 0, self.known[consumer]
        response = consumer.receive()
        assert (response is not None) == must_respond, (
            "the fetch waits exactly while it has too little"
        )
        if response is None:
            return
        assert response.keys() == expected.keys() if is_full else response.keys() <= expected.keys()
        for key, data in response.items():
            known[key] = data.error_code or (
                data.high_watermark,
                data.last_stable_offset,
                data.log_start_offset,
            )
            assert expected[key][1].startswith(data.records)
            self.follow(consumer, key, data)
        assert {key: known[key] for key in expected} == {
            key: one[0] for key, one in expected.items()
        }
        received = sum(len(data.records) for data in response.values())
        assert received == size if size <= min(300, consumer.fields["max_bytes"]) else received

    def follow(self, consumer, key, data):
        wanted, replica = consumer.wanted[key], self.broker.replicas.get(key)
        if data.records:
            offset, wanted.fetch_offset = wanted.fetch_offset, next_offset_of(data.records)
            if consumer.fields["isolation_level"]:
                writers = {header.producer_id for _, header in iter_headers(data.records)}
                aborted = replica.consumer_view.aborted_transactions(offset, wanted.fetch_offset)
                assert writers & {
                    one.producer_id for one in data.aborted_transactions
                } == writers & {one.producer_id for one in aborted}
        if replica is not None:
            wanted.current_leader_epoch = replica.leader_epoch
            if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                wanted.fetch_offset = replica.log_start_offset

    async def step(self):
        chance, is_due = self.chance, False
        if (drawn := chance.random()) < 0.1:
            await self.broker.pass_time()
            is_due = True
        elif drawn < 0.12:
            (consumer := chance.choice(self.consumers)).disconnect()
            consumer.epoch = min(consumer.epoch, 0)
        elif drawn < 0.5:
            for _ in range(chance.randint(1, 3)):
                self.change_broker()
        else:
            for consumer in self.consumers:
                if consumer.exchange is None and chance.random() < 0.8:
                    self.change_consumer(consumer)
                    consumer.send()
        await settle()
        for consumer in self.consumers:
            if consumer.exchange is not None:
                self.check(consumer, is_due)


@on_still_time
async def run(seed):
    story = Story(seed)
    for _ in range(150):
        await story.step()
    sessions = story.broker.services.fetch_sessions
    for consumer in story.consumers:
        consumer.disconnect()
    for session_id in [*sessions._sessions]:
        sessions.close(session_id)
    await settle()
    assert sessions.partition_count == len(story.broker.services.deadlines) == 0
    assert not any(one.consumer_view._fetch_waiters for one in story.broker.replicas.values())


@pytest.mark.parametrize("seed", range(examples(20)))
def test_sessions_agree_with_reading_every_partition(seed):
    run(seed)


def _without_waking(method):
    def silent(replica, *arguments):
        waiters, replica.consumer_view._fetch_waiters = replica.consumer_view._fetch_waiters, {}
        method(replica, *arguments)
        replica.consumer_view._fetch_waiters = waiters

    return silent


PLANTED = {
    **{
        f"no wake-up in {name}": (Partition, name, _without_waking(getattr(Partition, name)))
        for name in ("on_high_watermark_moved", "_on_rewritten", "apply", "_stop_serving")
    },
    "no wake-up for rights": (FetchSessionCache, "wake_all", lambda _: None),
    "rights stay resolved": (resolved, "invalidate", lambda: None),
    "all readers are alike": (fetch_reader, "reader_key", lambda *_: "anybody"),
    "a backlog is idle": (
        fetch.Fetch,
        "_is_idle",
        lambda _, read: not read.size and read.offsets == read.requested.known and not read.error,
    ),
    "recent batches stay": (ConsumerBatchCache, "clear", lambda _: None),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", PLANTED)
def test_a_planted_fault_is_found(name, monkeypatch):
    monkeypatch.setattr(*PLANTED[name])
    with contextlib.suppress(AssertionError, InvariantError):
        for seed in range(100):
            run(seed)
        pytest.fail("no seed found it")
