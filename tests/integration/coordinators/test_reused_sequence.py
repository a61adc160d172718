"""librdkafka aborts while it waits to retry a stored batch, and then reuses its sequence."""

from __future__ import annotations

import logging

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, wait_until


@pytest.mark.parametrize(
    ("count", "batch_records"), [(1, 1), (3, 3), (3, 1)], ids=["same size", "larger", "in flight"]
)
def test_the_next_transaction_fails_and_its_repetition_commits_all_records(
    count: int, batch_records: int, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "librdkafka")
    values = [f"invoice {number}" for number in range(count)]
    with Cluster(brokers=1) as cluster:
        topic = cluster.fresh_topic(partitions=1)
        producer = Producer(
            {
                **cluster.client_config,
                "transactional.id": "billing",
                "batch.num.messages": batch_records,
                "request.timeout.ms": 500,
                "retry.backoff.ms": 3_000,
                "retry.backoff.max.ms": 3_000,
                "debug": "msg",
                "logger": logging.getLogger("librdkafka"),
            }
        )

        def transact() -> None:
            producer.begin_transaction()
            for value in values:
                producer.produce(topic, value)
            producer.commit_transaction(SECONDS_MAX)

        def has_timed_out() -> bool:
            producer.poll(0)
            return "Broker: Request timed out" in caplog.text

        producer.init_transactions(SECONDS_MAX)
        producer.begin_transaction()
        producer.produce(topic, b"aborted")
        assert producer.flush(SECONDS_MAX) == 0
        with cluster.slow_disk(1, 2):
            producer.produce(topic, b"stored, but timed out")
            wait_until(has_timed_out)
        producer.abort_transaction(SECONDS_MAX)

        with pytest.raises(KafkaException) as caught:
            transact()
        error = caught.value.args[0]
        assert (error.code(), error.txn_requires_abort()) == (KafkaError.UNKNOWN_PRODUCER_ID, True)
        producer.abort_transaction(SECONDS_MAX)
        transact()
        assert [record.value for record in cluster.wait_for_records(topic, count)] == values
