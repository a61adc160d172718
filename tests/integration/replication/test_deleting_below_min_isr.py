"""Records can be deleted at a new leader that cannot commit, as on disks that are all full."""

from __future__ import annotations

import confluent_kafka

from ottla.client import Admin
from ottla.client.model import OffsetSpec
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, wait_until


def write(cluster: Cluster, topic: str, acks: str) -> None:
    producer = confluent_kafka.Producer({**cluster.client_config, "acks": acks})
    producer.produce(topic, b"record")
    assert producer.flush(SECONDS_MAX) == 0


def test_all_committed_records_are_deleted_although_the_end_is_not_listed() -> None:
    with Cluster() as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic(partitions=1, settings={"min.insync.replicas": 3})
        leader, _, follower = admin.describe_topic(topic).partitions[0].replicas
        write(cluster, topic, "all")
        with cluster.fill_disk(follower):
            wait_until(lambda: follower not in admin.describe_topic(topic).partitions[0].isr)
            write(cluster, topic, "1")
            cluster.stop(leader)
            assert admin.deletable_ends([(topic, 0)]) == {(topic, 0): 1}
        assert admin.delete_records({(topic, 0): OffsetSpec.LATEST}) == {(topic, 0): 1}
