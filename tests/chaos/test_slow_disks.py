"""Slow disks under real brokers."""

from __future__ import annotations

import contextlib
import time

import pytest

from ottla.testing import Cluster
from tests.support.cluster.partition_probes import Sender, partitions
from tests.support.waiting import wait_until


def isr(cluster: Cluster, topic: str) -> set[int]:
    return set(partitions(cluster, topic)[0].isr)


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_slow_replica_leaves_and_returns(role: str) -> None:
    with Cluster(brokers=3) as cluster:
        topic = cluster.fresh_topic(partitions=1)
        leader, sender = cluster.leader(topic, 0), Sender(cluster, topic)
        slow = leader if role == "leader" else min({1, 2, 3} - {leader})
        with cluster.slow_disk(slow, seconds=2):
            wait_until(
                lambda: max(sender.seconds() for _ in range(2)) < 1.5, "acks=all is quick again"
            )
            for _ in range(10):
                assert isr(cluster, topic) == {1, 2, 3} - {slow}
                sender.seconds()
                time.sleep(0.2)
        cluster.wait_in_sync(topic)


def test_nobody_leaves_if_all_disks_are_slow() -> None:
    with Cluster(brokers=3) as cluster, contextlib.ExitStack() as faults:
        topic = cluster.fresh_topic(partitions=1)
        sender = Sender(cluster, topic)
        for node in cluster.node_ids:
            faults.enter_context(cluster.slow_disk(node, seconds=0.7))
        for _ in range(6):
            sender.seconds()
            assert isr(cluster, topic) == {1, 2, 3}
