"""The doctor reports an internal topic that a broker cannot create."""

import confluent_kafka

from ottla.testing import Cluster
from tests.support.client.command_line import run_in_process
from tests.support.waiting import attempts


def test_the_doctor_names_the_replication_factor_that_keeps_a_consumer_waiting():
    with (
        Cluster(brokers=1, settings={"offsets.topic.replication.factor": 3}) as cluster,
        confluent_kafka.Consumer(cluster.client_config | {"group.id": "g"}) as consumer,
    ):
        consumer.subscribe([cluster.fresh_topic(partitions=1)])
        for _ in attempts("the doctor reports the topic"):
            consumer.poll(0.1)
            report = str(run_in_process("doctor", "-b", cluster.bootstrap))
            if "__consumer_offsets" in report:
                break
        assert "offsets.topic.replication.factor=1" in report
        assert "All is well" not in report
