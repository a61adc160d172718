"""The cluster of `ottla up` loses no acknowledged record while its nodes are killed."""

import asyncio
import os

from ottla.core import checked
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.waiting import wait_until
from tests.upgrade.mixed_cluster import MixedCluster
from tests.upgrade.releases import PRESENT


def test_no_record_is_lost_when_each_node_is_killed_and_then_all(tmp_path):
    assert os.environ[checked.CHECKED_MODE_VARIABLE] == "0"
    with MixedCluster(PRESENT, tmp_path / "cluster", {}) as cluster:
        topic = cluster.fresh_topic(partitions=3)
        with SteadyProducer(cluster.bootstrap, topic) as producer:
            controller = cluster.controller()
            for victim in sorted(cluster.node_ids, key=lambda node_id: node_id != controller):
                wait_until(producer.mark(), "writes with all nodes")
                cluster.kill(victim)
                wait_until(producer.mark(), f"writes without node {victim}")
                cluster.start(victim)
                cluster.wait_in_sync(topic)
            cluster.kill_all()
            cluster.start_all()
            wait_until(producer.mark(), "writes after all nodes were killed")
            ledger = producer.finish()
        assert not ledger.failed
        assert len(ledger.acknowledged) == producer.sent
        account(ledger, asyncio.run(read_all(cluster.bootstrap, topic)))
