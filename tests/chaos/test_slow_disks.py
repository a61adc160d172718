"""Slow disks under real brokers."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import pytest

from ottla.testing import Cluster
from tests.support.cluster.partition_probes import Sender, partitions
from tests.support.slow_syncs import build_library, slow_down_syncs
from tests.support.waiting import attempts, wait_until

WIDE_TOPIC = "events"
WIDE_PARTITIONS = 150
SYNC_DELAY_MS = 300
ROUNDS = 40
"""Each round waits for a slow sync, so they last longer than a slow replica stays in the ISR."""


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


@pytest.fixture
def wide_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Three nodes with many partitions, whose syncs a test can slow down."""
    monkeypatch.setenv("LD_PRELOAD", str(build_library(tmp_path)))
    with Cluster(brokers=3, topics=[f"{WIDE_TOPIC}:{WIDE_PARTITIONS}"]) as cluster:
        for _ in writing_everywhere(cluster, rounds=1):  # the first syncs also save new names
            pass
        cluster.wait_in_sync(WIDE_TOPIC)
        yield cluster


def writing_everywhere(cluster: Cluster, rounds: int) -> Iterator[set[frozenset[int]]]:
    """Write a record to each partition in each round. Meanwhile yield the different ISRs."""
    producer = confluent_kafka.Producer({**cluster.client_config, "linger.ms": 50, "log_level": 0})
    errors: list[confluent_kafka.KafkaError | None] = []
    for _ in range(rounds):
        for index in range(WIDE_PARTITIONS):
            producer.produce(
                WIDE_TOPIC, b"one", partition=index, on_delivery=lambda e, _: errors.append(e)
            )
        for _ in attempts("the acknowledgements", pause_seconds=0):
            is_acknowledged = producer.flush(0.5) == 0
            yield {frozenset(partition.isr) for partition in partitions(cluster, WIDE_TOPIC)}
            if is_acknowledged:
                break
    assert errors == [None] * WIDE_PARTITIONS * rounds


def test_a_node_with_slow_syncs_reports_its_disk_and_leaves(wide_cluster: Cluster) -> None:
    slow_down_syncs(wide_cluster, 3, SYNC_DELAY_MS)
    assert {frozenset({1, 2})} in writing_everywhere(wide_cluster, rounds=ROUNDS)
    assert "is slow" in wide_cluster.log(3)


def test_nobody_leaves_if_all_syncs_are_slow(wide_cluster: Cluster) -> None:
    for node in wide_cluster.node_ids:
        slow_down_syncs(wide_cluster, node, SYNC_DELAY_MS)
    for isrs in writing_everywhere(wide_cluster, rounds=ROUNDS):
        assert isrs == {frozenset({1, 2, 3})}
    assert all("is slow" in wide_cluster.log(node) for node in wide_cluster.node_ids)
