"""Offsets that a group commits without having members."""

from __future__ import annotations

from collections.abc import Mapping

import confluent_kafka

from tests.support.waiting import SECONDS_MAX, attempts


def commit_offsets(
    bootstrap: str,
    group: str,
    offsets: Mapping[tuple[str, int], int],
    seconds_max: float = SECONDS_MAX,
    client_config: Mapping[str, str] | None = None,
) -> None:
    """Commit; the first commits of a cluster are refused until its coordinators are made."""
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "enable.auto.commit": False,
            **(client_config or {}),
        }
    )
    wanted = [
        confluent_kafka.TopicPartition(topic, partition, offset)
        for (topic, partition), offset in offsets.items()
    ]
    errors: list[Exception] = []
    try:
        for _ in attempts(lambda: errors[-1], seconds_max=seconds_max, pause_seconds=0.2):
            try:
                consumer.commit(offsets=wanted, asynchronous=False)
                return
            except confluent_kafka.KafkaException as error:
                errors.append(error)
    finally:
        consumer.close()
