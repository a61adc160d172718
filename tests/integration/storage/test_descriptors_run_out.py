"""A broker that has no file descriptor for a moment serves all its partitions afterwards."""

from __future__ import annotations

import asyncio
import resource
import sys
import time

import pytest

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.cluster.readiness import wait_reported
from tests.support.waiting import SECONDS_MAX, wait_until

DESCRIPTORS = 12
"""Fewer than a broker has open, and enough for the limit on open logs."""


def test_a_topic_that_is_created_without_descriptors_works_without_a_restart() -> None:
    if sys.platform != "linux":
        pytest.skip("only Linux changes the limits of another process")
    with Cluster(brokers=1) as cluster, Admin(cluster.bootstrap) as admin:
        admin.create_topic("before", 1, 1)
        wait_reported(cluster, 1, "ready")
        limits = resource.prlimit(cluster.pid(1), resource.RLIMIT_NOFILE)
        resource.prlimit(cluster.pid(1), resource.RLIMIT_NOFILE, (DESCRIPTORS, limits[1]))
        admin.create_topic("orders", 3, 1)
        wait_until(
            lambda: "of this broker's logs cannot be opened" in cluster.log(1),
            lambda: cluster.log(1),
        )
        assert "Too many open files" in cluster.log(1)
        resource.prlimit(cluster.pid(1), resource.RLIMIT_NOFILE, limits)

        with SteadyProducer(cluster.bootstrap, "orders", per_second=100) as producer:
            producer.wait_every_key_after(time.monotonic(), SECONDS_MAX)
            ledger = producer.finish()
        wait_reported(cluster, 1, "cannot be opened", is_reported=False)
        account(ledger, asyncio.run(read_all(cluster.bootstrap, "orders")), once=False)
