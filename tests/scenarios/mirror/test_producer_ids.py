"""github.com/redpanda-data/redpanda/pull/31659 (a failover) and 15054 (a restore)"""

import contextlib

import confluent_kafka
import pytest

from tests.support.cluster.two_histories import HISTORIES, assert_both_producers_keep_their_records
from tests.support.waiting import SECONDS_MAX


@contextlib.contextmanager
def librdkafka(bootstrap):
    settings = {"enable.idempotence": True, "reconnect.backoff.max.ms": 500, "log_level": 0}
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, **settings})

    def send(topic, value):
        errors = []
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush(SECONDS_MAX)
        return errors == [None]

    yield send


@pytest.mark.parametrize("histories", HISTORIES)
def test_a_running_producer_erases_no_record_in_another_history(histories, tmp_path):
    assert_both_producers_keep_their_records(histories(tmp_path), librdkafka)
