"""Ottla's share consumer and its commands for share and streams groups work with Apache Kafka."""

from __future__ import annotations

from pathlib import Path

from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.shares import queue_commands

SETTINGS = {
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.share.assignment.interval.ms": "0",
}


def test_groups_are_read_and_managed(tmp_path: Path) -> None:
    with ApacheKafka(tmp_path, settings=SETTINGS) as kafka:
        queue_commands.check_a_count_limit(kafka.bootstrap)
        queue_commands.check_acknowledgements(kafka.bootstrap, reports_in_flight=False)
        queue_commands.check_reset_and_deletion(kafka.bootstrap)
        queue_commands.check_a_streams_group(kafka.bootstrap)
