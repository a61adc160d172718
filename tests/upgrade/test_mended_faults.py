"""Clusters that a fault of a released version has stopped can be upgraded, and get well by that."""

from ottla.client import Admin, Producer
from tests.upgrade.mixed_cluster import MixedCluster
from tests.upgrade.releases import released

PLACE = ("orders", 0)


def test_a_replica_that_its_old_version_cannot_mend_gets_in_sync_with_this_one(tmp_path):
    """cc8873f: a follower that begins anew refuses a batch in which the leader's log begins."""
    with (
        MixedCluster(released("cc8873f"), tmp_path / "cluster", {}) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        admin.create_topic(PLACE[0], partitions=1)
        leader = cluster.leader(*PLACE)
        follower = next(node for node in cluster.node_ids if node != leader)
        cluster.kill(follower)
        with Producer(cluster.bootstrap, linger_ms=1_000) as producer:
            for _ in range(3):  # one batch
                producer.send(PLACE[0], b"", partition=PLACE[1])
        assert admin.delete_records({PLACE: 1}) == {PLACE: 1}
        cluster.start(follower)
        cluster.upgrade(follower)
        cluster.wait_in_sync(PLACE[0])
        assert len(admin.describe_topic(PLACE[0]).partitions[0].isr) == 3
