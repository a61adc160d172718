"""The doctor finds what a careless reassignment leaves behind."""

import re

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla, second_process
from tests.support.waiting import wait_until


def test_the_commands_of_the_doctor_remove_leftover_throttles():
    with Cluster(brokers=1) as cluster:
        for words in (
            f"follower.replication.throttled.replicas=0:1 --topic {cluster.fresh_topic()}",
            "follower.replication.throttled.rate=1000 --broker 1",
            "leader.replication.throttled.rate=1000 --all-brokers",
        ):
            assert ottla(cluster, f"ottla config set {words}").code == 0
        commands = re.findall("'(ottla config unset .*)'", ottla(cluster, "ottla doctor").output)
        assert [ottla(cluster, one).code for one in commands] == [0, 0, 0]
        assert "replication throttle" not in ottla(cluster, "ottla doctor").output


def test_a_partition_in_one_rack_is_a_finding_once_there_is_a_second_rack(tmp_path):
    with Cluster(2, settings={"broker.rack": "a"}) as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic(partitions=1, replication_factor=2)

        def is_reported():
            return f"({topic}-0) on fewer racks" in ottla(cluster, "ottla doctor").output

        assert not is_reported()
        with second_process(cluster, 1, tmp_path, NODE_ID=3, broker_rack="b") as process:
            try:
                wait_until(is_reported)
                admin.alter_reassignments({(topic, 0): [1, 3]})
                wait_until(lambda: not is_reported())
            finally:
                process.kill()
