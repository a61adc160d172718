"""The command and the route ok-to-stop, while a partition is offline."""

import urllib.error
import urllib.request

import pytest

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla, write
from tests.support.waiting import wait_until


def test_the_last_live_replica_of_a_partition_without_a_leader_may_not_stop():
    with Cluster(brokers=5) as cluster, Admin(cluster.address(1)) as admin:
        settings = {"min.insync.replicas": 1}
        topic = cluster.fresh_topic(partitions=1, replication_factor=2, settings=settings)

        def partition():
            return admin.describe_topic(topic).partitions[0]

        admin.alter_reassignments({(topic, 0): [4, 5]})
        wait_until(lambda: {*partition().replicas} == {*partition().isr} == {4, 5})
        write(cluster, topic, [0])
        cluster.kill(4)
        wait_until(lambda: partition().isr == (5,))
        cluster.kill(5)
        wait_until(lambda: partition().leader_id is None)
        cluster.start(4)
        done = ottla(cluster, "ottla broker ok-to-stop 4")
        assert (done.code, "start broker 5" in done.output) == (1, True)
        with pytest.raises(urllib.error.HTTPError, match="503") as refused:
            urllib.request.urlopen(f"http://{cluster.http_address(4)}/health/ok-to-stop")
        with refused.value as response:
            assert b"there is no leader" in response.read()
        cluster.start(5)
        assert ottla(cluster, "ottla broker ok-to-stop 4 --wait 60s").code == 0
