"""The checked mode finds a planted invalidation that is missing."""

from __future__ import annotations

import pytest

from broker.replication.leader.send_queue import SendQueue
from broker.replication.replica.consumer_view import ConsumerView
from broker.replication.state.disk_delay import DiskWriteLatency
from broker.replication.state.partition_machine import PartitionMachine
from ottla.core.errors import InvariantError
from tests.support.broker.partitions import Host, fill, read_recent
from tests.unit.broker.replication.replicating_brokers import Brokers


def test_a_stale_minimum_of_the_isr_is_found(monkeypatch) -> None:
    partition = Host().partition(isr=(1,))
    monkeypatch.setattr(PartitionMachine, "_refresh_cached_isr_state", lambda _: None)
    with pytest.raises(InvariantError, match="stale state"):
        partition.set_min_insync_replicas(2)


def test_stale_offsets_for_readers_are_found(monkeypatch) -> None:
    partition = Host().partition(replicas=(1,))
    assert read_recent(partition, 0) == ((0, 0, 0), b"")
    monkeypatch.setattr(ConsumerView, "wake_fetchers", lambda _: None)
    fill(partition, b"a")
    with pytest.raises(InvariantError, match="stale state"):
        read_recent(partition, 0)


def test_a_subscription_in_a_stale_group_is_found(monkeypatch) -> None:
    brokers = Brokers()
    monkeypatch.setattr(SendQueue, "regroup", lambda *_: None)
    brokers.measure(DiskWriteLatency(800, 800), 2)
    fill(brokers.leader, b"a")
    with pytest.raises(InvariantError, match="stale state"):
        brokers.talk()
