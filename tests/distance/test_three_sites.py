# ruff: noqa: T201 - the stage shows its figures
"""One cluster with default settings, whose three nodes are on three sites."""

import asyncio
import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.distance.sites import FAR, NARROW, Line, SiteCluster, Sites, without_failover
from tests.support.cluster.ledger import SteadyProducer, account, read_all

SAFE = {"replication_factor": 3, "settings": {"min.insync.replicas": 2}}


@pytest.fixture
def cluster(line, tmp_path):
    with (
        Sites(tmp_path, line, [11], [12], [13]) as sites,
        SiteCluster(sites, tmp_path) as started,
    ):
        yield started


@pytest.mark.parametrize(
    "line",
    [FAR, NARROW, Line(2, 1_000_000), Line(100, 1_000_000, queue_ms=2_000)],
    ids=["far", "narrow", "narrow-and-near", "long-queue"],
)
def test_batches_that_saturate_every_line_cause_no_failover(cluster):
    """At 1 Mbit/s, each batch needs 10 s to reach both followers. In yjs/y-websocket#203 and
    apache/pulsar-client-cpp#425, a keep-alive ends such a transfer."""
    scans = cluster.fresh_topic(partitions=3, **SAFE)
    orders = cluster.fresh_topic(partitions=3, **SAFE)
    scan = os.urandom(600_000)
    with (
        without_failover(cluster, scans),
        SteadyProducer(cluster.bootstrap, orders, keys=10, per_second=10) as producer,
        ThreadPoolExecutor() as pool,
    ):
        producer.wait_every_key_after(time.monotonic())
        began = time.monotonic()
        list(pool.map(lambda index: cluster.observer.write(scans, [scan], index), range(3)))
        print(f"\n600 kB from each node are committed after {time.monotonic() - began:.1f} s")
    assert not producer.ledger.failed
    account(producer.ledger, asyncio.run(read_all(cluster.bootstrap, orders)))
    assert [one.value for (one,) in cluster.observer.records(scans).values()] == [scan] * 3


@pytest.mark.parametrize(
    ("line", "fault", "remedy"),
    [(FAR, "pause", "resume"), (NARROW, "kill", "start")],
    ids=["far-pause", "narrow-kill"],
)
def test_a_failed_controller_is_replaced_and_catches_up(cluster, fault, remedy):
    orders = cluster.fresh_topic(partitions=3, **SAFE)
    with SteadyProducer(cluster.bootstrap, orders, per_second=100) as producer:
        producer.wait_every_key_after(time.monotonic())
        victim = cluster.controller()
        getattr(cluster, fault)(victim)
        seconds = producer.wait_every_key_after(time.monotonic())
        print(f"\nall partitions accept writes {seconds:.1f} s after the {fault}")
        getattr(cluster, remedy)(victim)
        cluster.wait_in_sync(orders)
    assert not producer.ledger.failed
    account(producer.ledger, asyncio.run(read_all(cluster.bootstrap, orders)))
