"""`ottla log verify` is silent about a healthy Apache Kafka: running, killed or stopped."""

from __future__ import annotations

from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from ottla.cli.main import run
from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.kafka.kafka_traffic import (
    WAIT_SECONDS_MAX,
    make_topic,
    produce_all_codecs,
    produce_transactions,
    producer,
)

SEGMENTS = {"internal.segment.bytes": "5000", "index.interval.bytes": "1000"}


def commit_offsets_in_a_transaction(bootstrap: str) -> None:
    client = producer(bootstrap, transactional_id="offsets")
    reader = Consumer({"bootstrap.servers": bootstrap, "group.id": "readers", "log_level": 0})
    client.init_transactions(WAIT_SECONDS_MAX)
    for offset in (1, 2):
        client.begin_transaction()
        offsets = [TopicPartition("codecs", 0, offset)]
        client.send_offsets_to_transaction(
            offsets, reader.consumer_group_metadata(), WAIT_SECONDS_MAX
        )
        client.commit_transaction(WAIT_SECONDS_MAX)
    reader.close()


def test_it_is_silent_about_a_healthy_kafka(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def assert_silent(state: str) -> None:
        assert run(["log", "verify", "--deep", str(kafka.data)]) == 0
        first, last = capsys.readouterr().out.splitlines()
        assert first.endswith(f"stopped: {state}")
        assert last.endswith("0 errors, 0 warnings")

    with ApacheKafka(tmp_path / "killed") as kafka:
        for topic in ("codecs", "transactions"):
            make_topic(kafka.bootstrap, topic, SEGMENTS)
        produce_all_codecs(kafka.bootstrap, "codecs", 60)
        produce_transactions(kafka.bootstrap, "transactions")
        commit_offsets_in_a_transaction(kafka.bootstrap)
        assert_silent("unclean")  # it runs
        kafka.kill()
        assert_silent("unclean")
    indexes = list(kafka.data.glob("*/*.index"))
    assert max(file.stat().st_size for file in indexes) > 1 << 20
    with ApacheKafka(tmp_path / "stopped") as kafka:
        make_topic(kafka.bootstrap, "codecs", SEGMENTS)
        produce_all_codecs(kafka.bootstrap, "codecs", 20)
        kafka.stop()
        assert_silent("clean")
