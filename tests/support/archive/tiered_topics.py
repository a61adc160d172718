"""A tiered topic on a running cluster, with committed and aborted transactions."""

from __future__ import annotations

from typing import Final

import confluent_kafka

from ottla.client.admin import Admin
from ottla.testing import Cluster

SETTINGS: Final = {"ottla.archive.lag.max.ms": 600, "log.retention.check.interval.ms": 500}
EARLIEST_LOCAL, LATEST_TIERED = -4, -5
SECONDS_MAX: Final = 90.0


def tiered_topic(cluster: Cluster, local_bytes: int, replication_factor: int) -> str:
    settings = {
        "remote.storage.enable": "true",
        "local.retention.bytes": local_bytes,
        "segment.bytes": local_bytes // 2,
        "file.delete.delay.ms": 0,
        "min.insync.replicas": 1,
    }
    return cluster.fresh_topic(
        "tiered", partitions=1, replication_factor=replication_factor, settings=settings
    )


def fill(cluster: Cluster, topic: str, count: int, size: int, per_transaction: int) -> list[int]:
    """Write records whose keys are their numbers, and abort every third transaction. Returns the
    numbers of the committed ones."""
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": cluster.bootstrap, "transactional.id": topic, "batch.size": 8 * size}
    )
    producer.init_transactions(SECONDS_MAX)
    producer.list_topics(topic, SECONDS_MAX)
    committed = []
    for turn, first in enumerate(range(0, count, per_transaction)):
        numbers = range(first, first + per_transaction)
        producer.begin_transaction()
        for number in numbers:
            producer.produce(topic, bytes(size), str(number))
        assert producer.flush(SECONDS_MAX) == 0
        if turn % 3 == 1:
            producer.abort_transaction(SECONDS_MAX)
        else:
            producer.commit_transaction(SECONDS_MAX)
            committed += numbers
    return committed


def offset_of(admin: Admin, topic: str, timestamp: int) -> int:
    found = admin.list_offsets({(topic, 0): timestamp})[topic, 0].offset
    return -1 if found is None else found


def local_bytes(cluster: Cluster, topic: str) -> int:
    """The size of the largest replica."""
    try:
        folders = cluster.directory.glob(f"*/**/{topic}-0")
        return max(sum(file.stat().st_size for file in one.glob("*.log")) for one in folders)
    except FileNotFoundError:  # retention has just removed it
        return local_bytes(cluster, topic)
