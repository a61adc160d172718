from __future__ import annotations

from broker.replication.feed import next_offset_of
from broker.replication.leader.subscription import Subscription
from ottla.core.errors import ErrorCode
from storage.segments.slices import LogSlice
from tests.support.broker.partitions import (
    Host,
    batch_of,
    fill,
    leader_session,
)


def test_the_offset_after_the_last_batch() -> None:
    first = bytes(batch_of(b"a", b"b", base_offset=7))
    assert next_offset_of(first) == 9
    assert next_offset_of(first + batch_of(b"c", base_offset=9)) == 10


def test_one_subscription_a_follower() -> None:
    host = Host()
    partition = host.partition()
    session = leader_session(host, partition)
    first = Subscription(session, 1, partition, 2, 0)
    second = Subscription(session, 2, partition, 2, 0)
    third = Subscription(session, 3, partition, 3, 0)
    for subscription in (first, second, third):
        partition.feed.add(subscription)
    assert partition.feed.subscriptions == [second, third]
    assert not partition.feed.remove(first)
    assert partition.feed.remove(second)


def test_read_from_the_tail_and_from_the_log_is_the_same() -> None:
    host = Host()
    partition = host.partition()
    assert partition.log is not None
    feed = partition.feed
    feed.add(Subscription(leader_session(host, partition), 1, partition, 2, 0))
    fill(partition, b"one", b"two")
    kept = feed.find(partition.log, 0, 10_000)
    feed.on_sent()
    assert isinstance(kept, tuple)
    feed.tail.clear()
    found = feed.find(partition.log, 0, 10_000)
    assert isinstance(found, LogSlice)
    assert b"".join(kept[0]) == found.read()
    assert kept[1] == next_offset_of(found.read()) == 2
    assert feed.find(partition.log, 2, 10_000) is None


def test_nothing_is_kept_without_followers() -> None:
    host = Host()
    partition = host.partition()
    free_bytes = host.batch_cache_budget.free_bytes
    fill(partition, b"one")
    assert host.batch_cache_budget.free_bytes == free_bytes
    subscription = Subscription(leader_session(host, partition), 1, partition, 2, 1)
    partition.feed.add(subscription)
    fill(partition, b"two")
    assert host.batch_cache_budget.free_bytes < free_bytes
    partition.feed.cancel_all(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    assert host.batch_cache_budget.free_bytes == free_bytes
