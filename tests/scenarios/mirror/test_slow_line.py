"""A link over 1 Mbit/s, where all its connections share one queue."""

from __future__ import annotations

import confluent_kafka as ck

from tests.support.kafka.kafka_traffic import make_topic
from tests.support.kafka.proxy import KafkaProxy
from tests.support.waiting import SECONDS_MAX


def test_a_batch_that_outlasts_the_time_out_arrives_and_fails_no_other_call(mirror_pair):
    source, target = mirror_pair.source, mirror_pair.target
    make_topic(source.bootstrap, "large", {"max.message.bytes": "2000000"})
    producer = ck.Producer({**source.observer.config, "message.max.bytes": 2_000_000})
    producer.produce("large", bytes(1_900_000))
    assert producer.flush(SECONDS_MAX) == 0
    with KafkaProxy(source.bootstrap) as proxy:
        proxy.bytes_per_second = 125_000
        target.well("mirror", "create", "slow", "--from", proxy.bootstrap)
        mirror_pair.assert_equal("large")
        assert target.observer.ends("large") == {("large", 0): 1}
        assert "WARNING broker.mirror" not in target.log(1)
