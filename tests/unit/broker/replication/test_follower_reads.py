"""Consumers that read from a follower need neither a tick nor a read of the log."""

from __future__ import annotations

import pytest

from broker.replication.interfaces import TransactionMarker
from broker.replication.replica.consumer_view import APPENDS_WITHOUT_FETCH_MAX
from broker.replication.state.progress import PartitionView
from ottla.core.errors import ProtocolError
from ottla.record.build import build_batch
from tests.support.broker.partitions import Woken, fill, read_recent
from tests.unit.broker.replication.replicating_brokers import Brokers


def with_reader() -> tuple[Brokers, Woken]:
    brokers, reader = Brokers(), Woken()
    brokers.of[2].consumer_view.add_waiter(reader)
    return brokers, reader


def write(brokers: Brokers) -> None:
    fill(brokers.leader, b"record")
    brokers.talk()


def test_only_a_follower_with_readers_receives_the_high_watermark_at_once() -> None:
    brokers, reader = with_reader()
    write(brokers)
    assert [one.high_watermark for one in brokers.of.values()] == [1, 1, 0]
    assert reader.count == 1


def test_the_extra_messages_end_after_the_readers_have_left() -> None:
    brokers, reader = with_reader()
    brokers.of[2].consumer_view.remove_waiter(reader)  # as between two fetches
    write(brokers)
    assert brokers.of[2].high_watermark == 1
    for _ in range(APPENDS_WITHOUT_FETCH_MAX):
        write(brokers)
    assert brokers.of[2].high_watermark == brokers.leader.high_watermark - 1


def test_a_follower_serves_the_committed_batches_from_memory() -> None:
    brokers, _ = with_reader()
    fill(brokers.leader, b"a", b"b")
    brokers.talk()
    stored = brokers.leader.read(1, 999, committed_only=False, at_least_one=True).read()
    assert read_recent(brokers.of[2], 1, committed_only=True, may_follow=True) == (
        (2, 2, 0),
        stored,
    )
    assert read_recent(brokers.of[2], 1, committed_only=True) is None
    brokers.of[2].suspend()
    assert read_recent(brokers.of[2], 1, committed_only=True, may_follow=True) is None


def test_a_follower_keeps_no_aborted_batch_in_memory() -> None:
    brokers, _ = with_reader()
    producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
    batch = build_batch([(None, b"a", (), 1_700_000_000_000)], transactional=True, **producer)
    brokers.leader.append(memoryview(batch), acks=1)
    brokers.leader.append_marker(TransactionMarker(7, 0, 0, is_commit=False))
    brokers.talk()
    assert brokers.of[2].consumer_view.last_stable_offset == 2
    assert read_recent(brokers.of[2], 0, committed_only=True, may_follow=True) is None
    assert brokers.of[2].feed.recent.read(0, 1, 999, now_ms=0) is None


def test_a_follower_does_not_call_an_offset_beyond_its_end_out_of_range() -> None:
    brokers, _ = with_reader()
    write(brokers)
    brokers.of[2].serving.check_can_serve(1)
    brokers.leader.serving.check_can_serve(2)
    with pytest.raises(ProtocolError, match="NOT_LEADER_OR_FOLLOWER"):
        brokers.of[2].serving.check_can_serve(2)


def test_a_follower_that_leaves_the_isr_sends_its_waiting_consumers_to_the_leader() -> None:
    brokers, reader = with_reader()
    follower = brokers.of[2]
    assert read_recent(follower, 0, may_follow=True) is not None
    follower.apply(PartitionView(1, 0, follower.machine.partition_epoch + 1, (1, 2, 3), (1, 3)))
    assert reader.count == 1
    assert read_recent(follower, 0, may_follow=True) is None
    with pytest.raises(ProtocolError, match="NOT_LEADER_OR_FOLLOWER"):
        follower.serving.check_can_serve(0)
