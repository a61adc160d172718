"""Brokers that reach the controller but not each other, with the default leases."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator

import pytest

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.cluster.readiness import wait_reported
from tests.support.waiting import SECONDS_MAX, attempts

pytestmark = pytest.mark.default_leases

LAG_MS = 600_000
"""Far longer than the test waits, so writes cannot resume because a follower lags."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=4, settings={"replica.lag.time.max.ms": LAG_MS}) as started:
        yield started


def topic_led_by_4(cluster: Cluster) -> tuple[str, list[int]]:
    """A topic of one partition without a replica on the active controller, and its followers."""
    followers = sorted({1, 2, 3} - {cluster.controller()})
    topic = cluster.fresh_topic(partitions=1, replication_factor=3)
    with Admin(cluster.bootstrap) as admin:
        admin.alter_reassignments({(topic, 0): [4, *followers]})
        for _ in attempts("broker 4 leads", pause_seconds=0.1):
            if not admin.list_reassignments() and cluster.leader(topic, 0) == 4:
                break
            admin.elect_leaders([(topic, 0)])
    return topic, followers


@pytest.mark.parametrize("cut_count", [1, 2])
def test_writes_resume_long_before_the_lag_time_ends(cluster: Cluster, cut_count: int) -> None:
    topic, followers = topic_led_by_4(cluster)
    cut = followers[:cut_count]
    with SteadyProducer(cluster.bootstrap, topic, per_second=100) as producer:
        producer.wait_every_key_after(time.monotonic(), SECONDS_MAX)
        with cluster.partition(4, cut):
            cut_at = time.monotonic()
            wait_reported(cluster, cut[0], "cannot replicate from broker 4 at 127.0.0.1:")
            producer.wait_every_key_after(cut_at, SECONDS_MAX)
            gap_seconds = producer.ledger.longest_gap(cut_at - 1)
            with Admin(cluster.address(4)) as admin:
                isr = admin.describe_topic(topic).partitions[0].isr
        cluster.wait_in_sync(topic)
        wait_reported(cluster, cut[0], "cannot replicate", is_reported=False)
        ledger = producer.finish()
    print(f"cut from {cut_count} of 2 followers: no write for {gap_seconds:.2f} s")  # noqa: T201
    assert gap_seconds < SECONDS_MAX
    assert set(isr) == ({4, followers[1]} if cut_count == 1 else set(followers))
    assert not ledger.failed
    account(ledger, asyncio.run(read_all(cluster.bootstrap, topic)), once=False)
