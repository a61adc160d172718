"""The commands of the latest release and the present ones move replicas during an upgrade."""

import os

from ottla.client import Admin, Consumer, Producer
from ottla.client.model import NewTopic
from tests.support.waiting import wait_until
from tests.upgrade.mixed_cluster import MixedCluster, run_command
from tests.upgrade.releases import PRESENT, PREVIOUS, released

SETTINGS = {"default.replication.factor": 2}
"""With three replicas, the audit topic could not leave one of three brokers."""


def test_both_command_lines_drain_and_fill_at_each_step(tmp_path):
    older = released(PREVIOUS)
    values = [os.urandom(10_000) for _ in range(300)]
    with (
        MixedCluster(older, tmp_path / "cluster", SETTINGS) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):

        def count_on_third():
            return sum(3 in one.replicas for one in admin.describe_topic("t").partitions)

        def drain_and_fill(program):
            cluster.wait_in_sync("t")
            for verb, expected in (("drain", 0), ("fill", 2)):
                options = ("--throttle", "50MB/s", "--bootstrap", cluster.bootstrap)
                run_command(program, "broker", verb, "3", *options)
                wait_until(lambda expected=expected: count_on_third() == expected)

        admin.create_topics([NewTopic("t", assignments={0: (1, 2), 1: (2, 3), 2: (3, 1)})])
        with Producer(cluster.bootstrap) as producer:
            for number, value in enumerate(values):
                producer.send("t", value, partition=number % 3)
        drain_and_fill(PRESENT)
        cluster.upgrade(3)
        drain_and_fill(older)
        drain_and_fill(PRESENT)
        cluster.upgrade(1)
        cluster.upgrade(2)
        cluster.finalize()
        drain_and_fill(older)
        drain_and_fill(PRESENT)

        found = []
        with Consumer(cluster.bootstrap) as consumer:
            consumer.assign_topic("t", "earliest")
            wait_until(lambda: found.extend(consumer.poll()) or len(found) >= len(values))
        assert sorted(one.value for one in found) == sorted(values)
