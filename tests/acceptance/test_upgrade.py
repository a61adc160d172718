"""A cluster of the latest release is upgraded under load. tests/upgrade adds the faults."""

import asyncio

from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.waiting import wait_until
from tests.upgrade.admin_changes import TOPIC, AdminChanges
from tests.upgrade.mixed_cluster import MixedCluster
from tests.upgrade.releases import RELEASES, released


def test_the_latest_release_is_upgraded_node_by_node_without_a_loss(tmp_path):
    with MixedCluster(released(RELEASES[-1]), tmp_path / "cluster", {}) as cluster:
        administrator = AdminChanges(cluster)
        topic = cluster.fresh_topic(partitions=3)
        with SteadyProducer(cluster.bootstrap, topic, per_second=200) as producer:
            for node_id in cluster.node_ids:
                wait_until(producer.mark(), f"writes before the upgrade of node {node_id}")
                cluster.upgrade(node_id)
                cluster.wait_in_sync(TOPIC)
                administrator.make()
            cluster.finalize()
            wait_until(producer.mark(), "writes after the upgrade")
            ledger = producer.finish()
        assert not ledger.failed
        assert len(ledger.acknowledged) == producer.sent
        account(ledger, asyncio.run(read_all(cluster.bootstrap, topic)))
