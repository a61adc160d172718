from __future__ import annotations

import pytest

from ottla.client import ClientError, DeadlineError, ShareConsumer
from ottla.client.shares.share_records import AcknowledgeType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from tests.support.client.fake_shares import TOPIC, FakeShares


@pytest.fixture
def kafka() -> FakeShares:
    return FakeShares()


@pytest.fixture
def consumer(kafka: FakeShares) -> ShareConsumer:
    consumer = ShareConsumer(kafka.bootstrap, group="workers", options=kafka.options())
    consumer.subscribe([TOPIC])
    return consumer


def accept_all(consumer: ShareConsumer) -> list[bytes | None]:
    values = []
    for record in consumer.records(idle_seconds=2):
        values.append(record.value)
        consumer.accept(record)
    return values


def member_epochs(kafka: FakeShares) -> list[int]:
    return [one.member_epoch for one in kafka.requests(ApiKey.SHARE_GROUP_HEARTBEAT)]


def test_leaders_take_turns_and_nothing_is_read_ahead(kafka, consumer):
    for record in consumer.records(max_records=3):
        consumer.accept(record)
    assert [*kafka.deliveries] == [(0, 0), (1, 0), (0, 1)]


def test_a_leader_without_records_does_not_delay_the_other(kafka, consumer):
    kafka.topics[TOPIC][0].end_offset = 0
    for record in consumer.records(max_records=3):
        consumer.accept(record)
    assert {one.max_wait_ms for one in kafka.requests(ApiKey.SHARE_FETCH)} == {0}
    kafka.seen.clear()
    assert consumer.poll(3) == []
    assert len(kafka.requests(ApiKey.SHARE_FETCH)) < 30


def test_an_exception_keeps_the_acknowledgements_and_releases_the_rest(kafka, consumer):
    good, bad, _ = consumer.poll()
    consumer.reject(bad)
    consumer.accept(good)
    with pytest.raises(KeyError), consumer:
        raise KeyError
    assert kafka.finished == {(0, 0): AcknowledgeType.ACCEPT, (0, 1): AcknowledgeType.REJECT}
    assert (kafka.locks, kafka.sessions, member_epochs(kafka)) == ({}, {}, [0, -1])


def test_each_record_needs_exactly_one_acknowledgement(consumer):
    first, *_ = consumer.poll()
    consumer.release(first)
    with pytest.raises(ClientError, match="already acknowledged"):
        consumer.accept(first)
    with pytest.raises(ClientError, match="2 records of the last poll"):
        consumer.poll()


def test_records_beyond_the_limit_are_released_at_once(kafka, consumer):
    kafka.obeys_record_limit = False
    assert len(consumer.poll(max_records=1)) == 1
    assert ([*kafka.locks], kafka.finished) == ([(0, 0)], {})


@pytest.mark.parametrize("down", [set(), {1}])
def test_a_new_leader_delivers_what_the_old_one_did_not_confirm(kafka, consumer, down):
    (record,) = consumer.poll(max_records=1)
    consumer.accept(record)
    kafka.down = down
    kafka.topics[TOPIC][0].leader_id = 2
    assert consumer.commit() == [record]
    assert "may be delivered again" in kafka.retries[-1]
    assert len(accept_all(consumer)) == len(kafka.finished) == 6


def test_a_lost_session_is_opened_again(kafka, consumer):
    for record in consumer.records(max_records=2):
        consumer.accept(record)
    kafka.errors[ApiKey.SHARE_FETCH].append(ErrorCode.SHARE_SESSION_NOT_FOUND)
    del kafka.sessions[1]
    assert len(accept_all(consumer)) == 4


def test_a_partition_that_is_no_longer_assigned_leaves_the_session(kafka, consumer):
    kafka.topics[TOPIC][1].leader_id = 1
    accept_all(consumer)
    assert {node: indexes for node, (_, indexes) in kafka.sessions.items()} == {1: {0, 1}}
    kafka.assigned = [1]
    consumer.poll(6)
    assert kafka.sessions[1][1] == {1}


def test_a_member_follows_its_coordinator_and_joins_again(kafka, consumer):
    kafka.errors[ApiKey.SHARE_GROUP_HEARTBEAT].extend([0, ErrorCode.UNKNOWN_MEMBER_ID])
    kafka.coordinator_id = 1
    kafka.clock.advance(5_000)
    assert consumer.poll()
    assert member_epochs(kafka) == [0, 7, 7, 0]


def test_a_member_leaves_at_the_new_coordinator(kafka, consumer):
    kafka.down, kafka.coordinator_id = {3}, 1
    consumer.close()
    assert member_epochs(kafka) == [0, -1]


def test_renewing_keeps_locks_and_membership(kafka, consumer):
    consumer.poll()
    kafka.clock.advance(5_000)
    assert consumer.renew()
    assert (len(kafka.locks), member_epochs(kafka)) == (3, [0, 7])
    kafka.errors[ApiKey.SHARE_ACKNOWLEDGE].append(ErrorCode.INVALID_RECORD_STATE)
    assert not consumer.renew()


def test_a_missing_right_is_an_error(kafka, consumer):
    consumer.accept(*consumer.poll(max_records=1))
    for key in (ApiKey.SHARE_ACKNOWLEDGE, ApiKey.SHARE_FETCH):
        kafka.errors[key].append(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        with pytest.raises(ProtocolError, match="TOPIC_AUTHORIZATION_FAILED"):
            consumer.poll()


def test_partitions_without_leaders_fail_at_the_deadline(kafka, consumer):
    kafka.down = {1, 2}
    assert consumer.poll(20) == []
    with pytest.raises(DeadlineError, match="has no leader"):
        consumer.poll(20)
    assert len(kafka.requests(ApiKey.METADATA)) < 100
