"""A producer without idempotence writes to a new topic whose log opens slowly."""

import confluent_kafka
import pytest

from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX

RECORDS = 200


@pytest.mark.parametrize("timeout_ms", [30_000, 1_000], ids=["in time", "after the time-out"])
def test_the_first_records_keep_their_order_however_slowly_the_log_opens(timeout_ms: int) -> None:
    with Cluster(brokers=1) as cluster:
        client = {**cluster.client_config, "log_level": 0}
        producer = confluent_kafka.Producer({**client, "request.timeout.ms": timeout_ms})
        errors = []
        with cluster.slow_disk(1, seconds=2):
            for number in range(RECORDS):
                producer.produce(
                    "new", str(number), partition=0, on_delivery=lambda one, _: errors.append(one)
                )
                producer.poll(0.02)
        assert producer.flush(SECONDS_MAX) == 0
        assert not any(errors)
        consumer = confluent_kafka.Consumer({**client, "group.id": "g"})
        partition = confluent_kafka.TopicPartition("new", 0, 0)
        _, count = consumer.get_watermark_offsets(partition, SECONDS_MAX)
        consumer.assign([partition])
        numbers = [int(record.value()) for record in consumer.consume(count, SECONDS_MAX)]
        consumer.close()
    # A batch whose write times out is sent again, and is then stored twice.
    assert [*dict.fromkeys(numbers)] == [*range(RECORDS)]
