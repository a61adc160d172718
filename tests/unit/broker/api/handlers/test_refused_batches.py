"""A producer cannot skip a batch that was refused."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from broker.api.handlers import refused_batches
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.build import build_batch
from storage.producers.state import Producer
from tests.support.storage.disk import Disk, append, batch, marker
from tests.unit.broker.api.handlers.produce_calls import codes, request, response_to

NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER


def send(fake_broker, sequence, *, index=0, version=12, producer_id=7, producer_epoch=0):
    batch = build_batch(
        [(None, b"value", [], 0)],
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=sequence,
    )
    return codes(response_to(fake_broker, request(index, acks=1, batch=batch), version))[0]


def refuse(fake_broker, code=NOT_LEADER, sequences=(0,)):
    partition, _ = fake_broker.add_topic("t", 2)
    partition.error = ProtocolError(code)
    assert {send(fake_broker, sequence, version=9) for sequence in sequences} == {code}
    partition.error = None
    return partition


@pytest.mark.parametrize("first", [0, 40])
@pytest.mark.parametrize(
    "code", [NOT_LEADER, ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.KAFKA_STORAGE_ERROR]
)
def test_later_batches_fail_until_the_first_returns(fake_broker, code, first):
    partition = refuse(fake_broker, code, (first, first + 1))
    assert [send(fake_broker, first + step) for step in (2, 1)] == [code, code]
    assert partition.batches == []
    assert [send(fake_broker, first + step) for step in range(3)] == [0, 0, 0]
    assert not fake_broker.services.refused_batches.refusals


@pytest.mark.parametrize("version", [12, 13])
def test_the_topic_may_appear_between_two_batches(fake_broker, version):
    unknown = send(fake_broker, 0, version=version)
    fake_broker.add_topic("t")
    assert send(fake_broker, 1, version=version) == unknown != 0
    assert send(fake_broker, 0, version=version) == 0


@pytest.mark.parametrize("other", [{"index": 1}, {"producer_id": 8}, {"producer_epoch": 1}])
def test_other_partitions_and_producers_continue(fake_broker, other):
    refuse(fake_broker)
    assert send(fake_broker, 1, **other) == 0


@pytest.mark.parametrize(
    ("producer_epoch", "last_sequence", "code"),
    [(1, 5, NOT_LEADER), (1, 6, 0), (1, 9, 0), (0, 9, NOT_LEADER), (2, 0, 0)],
)
def test_a_log_that_knows_the_producer_gets_only_batches_that_leave_no_gap(
    fake_broker, producer_epoch, last_sequence, code
):
    partition, _ = fake_broker.add_topic("t", 2)
    partition.error = ProtocolError(NOT_LEADER)
    assert send(fake_broker, 5, producer_epoch=1) == NOT_LEADER
    partition.error = None
    known = SimpleNamespace(producer_epoch=producer_epoch, last_sequence=last_sequence)
    partition.usable_log.producers[7] = known
    assert send(fake_broker, 7, producer_epoch=1) == code


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_batch_of_an_ended_transaction_does_not_count_as_the_refused_one(fake_broker, has_ended):
    partition, _ = fake_broker.add_topic("t", 2)
    producer = partition.usable_log.producers[7] = Producer(0, 0)
    producer.batch_metadata = ((5, 0, 0, 0),)
    producer.transaction_first_offset = None if has_ended else 0
    first, second = (batch(producer_id=7, sequence=n, transactional=True) for n in (5, 6))
    refused = fake_broker.services.refused_batches
    refused.note("t", 0, first, NOT_LEADER, 0)
    with pytest.raises(ProtocolError, match=NOT_LEADER.name) if has_ended else nullcontext():
        refused.check("t", partition, second, 0)


AFTER_AN_ABORT = pytest.mark.xfail(
    strict=True,
    raises=ProtocolError,
    reason="A transactional producer waits up to 30 s if a leader refuses a batch, the next leader "
    "aborts its transaction, and the first leads again before any commit.",
)


@pytest.mark.parametrize("commit", [True, pytest.param(False, marks=AFTER_AN_ABORT)])
def test_a_leader_that_returns_accepts_the_next_transaction(fake_broker, commit):
    first, second = (batch(producer_id=7, sequence=n, transactional=True) for n in (5, 6))
    refused = fake_broker.services.refused_batches
    refused.note("t", 0, first, NOT_LEADER, 0)
    log = Disk().open()
    for copied in (first, marker(7, commit=commit)):
        append(log, copied, internal=True)
    refused.check("t", SimpleNamespace(index=0, usable_log=log), second, 0)
    assert not refused.refusals


def test_a_batch_that_cannot_be_retried_is_not_awaited(fake_broker):
    refuse(fake_broker, ErrorCode.MESSAGE_TOO_LARGE)
    assert send(fake_broker, 1) == 0


def test_later_batches_do_not_prolong_the_wait(fake_broker):
    refuse(fake_broker)
    fake_broker.clock.advance(refused_batches.REFUSAL_TTL_MS - 1)
    assert send(fake_broker, 1) == NOT_LEADER
    fake_broker.clock.advance(1)
    assert send(fake_broker, 1) == 0


def test_the_number_of_refusals_is_bounded(fake_broker, monkeypatch):
    monkeypatch.setattr(refused_batches, "REFUSALS_MAX", 3)
    for producer_id in range(10):
        send(fake_broker, 0, producer_id=producer_id)
    assert len(fake_broker.services.refused_batches.refusals) == 3
