"""Changes to a share group or its topics take effect, although leaders have cached its state."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ottla.client import Admin, ShareConsumer
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.hashing import coordinator_partition
from ottla.testing import Cluster
from tests.support.shares.queue_commands import Queue
from tests.support.waiting import attempts, wait_until

SETTINGS = {
    "group.share.heartbeat.interval.ms": "200",
    "offsets.topic.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=3, settings=SETTINGS) as started:
        yield started


def accept(worker: ShareConsumer, count: int) -> list[tuple[int, int]]:
    """Accept `count` records, each at its first delivery. Their partitions and offsets."""
    accepted: list[tuple[int, int]] = []
    for _ in attempts(lambda: f"{count} records, not {accepted}", pause_seconds=0):
        if len(accepted) >= count:
            break
        for record in worker.poll(0.1):
            assert record.delivery_count == 1
            worker.accept(record)
            accepted.append((record.partition, record.offset))
    assert worker.commit() == []
    return sorted(accepted)


def start_at_earliest(queue: Queue) -> None:
    change = ConfigChange("share.auto.offset.reset", ConfigOperation.SET, "earliest")
    with Admin(queue.bootstrap) as admin:
        admin.alter_configs(ConfigResource(ResourceKind.GROUP, queue.name), [change])


def test_an_idle_leader_obeys_resets_and_deletions(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "again")
    start_at_earliest(queue)
    queue.produce(4)
    for command, first in (
        ("reset-offsets again --all-topics --to-earliest", 0),
        ("reset-offsets again --all-topics --to-offset 2", 2),
        ("delete-offsets again again", 0),
        ("delete again", 0),  # the new state has the same epoch as the cached one
        ("reset-offsets again --all-topics --to-offset 3", 3),
    ):
        queue.ottla(f"group {command} --execute")
        with queue.worker() as worker:
            assert accept(worker, 4 - first) == [(0, offset) for offset in range(first, 4)]


def test_no_record_of_an_added_partition_is_skipped(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "grown")
    with Admin(cluster.bootstrap) as admin:
        admin.create_partitions("grown", 2)
    cluster.wait_in_sync("grown")
    queue.produce(2, partition=1)
    with queue.worker() as worker:
        assert accept(worker, 2) == [(1, 0), (1, 1)]


def test_a_recreated_topic_does_not_inherit_the_progress(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "recreated")
    start_at_earliest(queue)
    with Admin(cluster.bootstrap) as admin:
        for _ in range(2):
            queue.produce(2)
            with queue.worker() as worker:
                assert accept(worker, 2) == [(0, 0), (0, 1)]
            admin.delete_topic("recreated")
            wait_until(lambda: admin.share_offsets("recreated") == {})
            admin.create_topic("recreated", 1)
            cluster.wait_in_sync("recreated")


def test_lag_covers_all_leaders_and_survives_the_coordinator(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "spread", partitions=3)
    assert len({cluster.leader("spread", index) for index in range(3)}) > 1
    for index in range(3):
        queue.produce(index + 1, index)
    wait_until(lambda: queue.column("lag") == [1, 2, 3])
    with queue.worker() as worker:
        coordinator = cluster.leader("__consumer_offsets", coordinator_partition("spread", 3))
        cluster.kill(coordinator)
        assert len(set(accept(worker, 6))) == 6
        # A worker tries only once to leave, so a heartbeat must find the new coordinator first.
        assert worker.poll(0.3) + worker.poll(0) == []
    wait_until(lambda: queue.column("lag") == [0, 0, 0])
    queue.ottla("group delete spread --execute")
    cluster.start(coordinator)
