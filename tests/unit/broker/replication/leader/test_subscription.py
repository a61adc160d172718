from __future__ import annotations

import pytest

from broker.replication.leader.subscription import Subscription
from broker.replication.partition import Partition
from broker.replication.stream.frames import Subscribe
from broker.replication.stream.truncation import Diverging, FollowerLogMatches
from ottla.core.errors import ProtocolError
from tests.support.broker.partitions import (
    TOPIC_ID,
    Host,
    fill,
    lead,
    leader_session,
)


def subscription_of(host: Host, partition: Partition) -> Subscription:
    return Subscription(leader_session(host, partition), 1, partition, 2, 0)


def test_admits_by_the_epochs_of_the_log() -> None:
    host = Host()
    partition = host.partition()
    fill(partition, b"one")
    lead(partition, 1, 2)
    fill(partition, b"two")
    subscription = subscription_of(host, partition)
    assert subscription.admit(Subscribe(TOPIC_ID, 0, 2, 20, 1, 0, 0), 1) == FollowerLogMatches()
    assert subscription.admit(Subscribe(TOPIC_ID, 0, 2, 20, 2, 1, 0), 2) == Diverging(0, 1)
    with pytest.raises(ProtocolError, match="FENCED_LEADER_EPOCH"):
        subscription.admit(Subscribe(TOPIC_ID, 0, 1, 20, 1, 0, 0), 3)


def test_a_failed_read_is_told_to_the_manager() -> None:
    host = Host()
    partition = host.partition()
    fill(partition, b"one")
    assert partition.log is not None
    subscription = subscription_of(host, partition)
    partition.log.directory.fail(OSError(5, "EIO"))
    with pytest.raises(ProtocolError, match="KAFKA_STORAGE_ERROR"):
        subscription.find(100)
    assert host.failed == [partition]


def test_the_word_of_a_replaced_subscription_is_not_taken() -> None:
    host = Host()
    partition = host.partition()
    session = leader_session(host, partition)
    old = Subscription(session, 1, partition, 2, 0)
    new = Subscription(session, 2, partition, 2, 0)
    old.begin(20)
    new.begin(20)
    old.cannot_append()
    old.end()
    assert host.proposals == []
    assert partition.machine.followers[2].log_end_offset == 0
    new.cannot_append()
    assert len(host.proposals) == 1
