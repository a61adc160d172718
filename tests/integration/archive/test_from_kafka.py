"""A cluster serves what the converter makes of unusual logs. tests/conformance has a real Kafka."""

from __future__ import annotations

from pathlib import Path

from ottla.testing import Cluster
from tests.support.cluster.shell import User
from tests.support.kafka.kafka_directories import KafkaFolder, batch, old_message, transaction
from tests.support.kafka.kafka_traffic import WAIT_SECONDS_MAX, consume, producer


def test_old_formats_gaps_and_open_transactions_are_served(tmp_path: Path) -> None:
    kafka = KafkaFolder(tmp_path / "kafka", 1)
    kafka.segment("old-0", old_message(0, 0, b"a"), batch(5, b"b", leader_epoch=3))
    kafka.segment("old-0", base_offset=20)
    kafka.segment("open-0", batch(0, b"undecided", producer_id=0), batch(1, b"a", producer_id=1))
    kafka.segment("__transaction_state-0", transaction(0, 1, 2, "open"))
    with Cluster(1, archive=tmp_path / "archive") as cluster:
        address = cluster.bootstrap
        User(tmp_path).well("restore", "--bootstrap", address, "--from-kafka", "kafka")
        client = producer(address, enable_idempotence=True)
        found = {}
        for topic in ("old", "open"):
            client.produce(topic, "new")
            assert client.flush(WAIT_SECONDS_MAX) == 0
            found[topic] = {
                one.offset: one.value for one in consume(address, topic, committed=True)
            }
    assert found == {"old": {0: b"a", 5: b"b", 20: b"new"}, "open": {1: b"a", 4: b"new"}}
