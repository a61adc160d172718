"""The clusters that the tests of `advance` and `reset` share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ottla.client import Admin
from ottla.testing import Cluster

SETTINGS = {
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
    "group.share.min.heartbeat.interval.ms": 100,
    "group.share.heartbeat.interval.ms": 100,
    # Longer than any test waits.
    "group.share.record.lock.duration.ms": 600_000,
    "group.share.max.record.lock.duration.ms": 600_000,
}


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    with Cluster(3, settings=SETTINGS) as running:
        yield running
        for node_id in running.node_ids:
            assert "Traceback" not in running.log(node_id)


@pytest.fixture
def cluster(shared: Cluster) -> Cluster:
    shared.reset()
    return shared


@pytest.fixture
def admin(cluster: Cluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap) as client:
        yield client
