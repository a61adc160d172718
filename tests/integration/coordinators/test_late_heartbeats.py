"""librdkafka waits one heartbeat interval for a response, and then repeats the same request."""

from confluent_kafka import Consumer

from ottla.testing import Cluster
from tests.support.waiting import wait_until

SETTINGS = {
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.heartbeat.interval.ms": "500",
}


def test_members_receive_the_assignments_whose_responses_were_late():
    with Cluster(1, settings=SETTINGS) as cluster:
        topic = cluster.fresh_topic(partitions=2)
        config = {**cluster.client_config, "group.id": "late", "group.protocol": "consumer"}
        with Consumer(config) as first, Consumer(config) as second:

            def counts():
                return [len(one.poll(0.05) or one.assignment()) for one in (first, second)]

            def delay_heartbeats_during(change):
                with cluster.delay("ConsumerGroupHeartbeat", 1.0) as fault:
                    fault.wait(2)
                    change()
                    fault.wait(fault.hits + 5)

            first.subscribe([topic])
            wait_until(lambda: counts() == [2, 0])
            delay_heartbeats_during(lambda: second.subscribe([topic]))
            wait_until(lambda: counts() == [1, 1])
            delay_heartbeats_during(second.unsubscribe)
            wait_until(lambda: counts() == [2, 0])
