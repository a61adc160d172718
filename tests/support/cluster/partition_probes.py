"""Probes for tests of disk faults: the state of partitions, and whether one accepts a record."""

from __future__ import annotations

import time

import confluent_kafka

from ottla.client import Admin
from ottla.client.model import PartitionDescription
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX


def partitions(cluster: Cluster, topic: str) -> tuple[PartitionDescription, ...]:
    with Admin(cluster.bootstrap) as admin:
        return tuple(admin.describe_topic(topic).partitions)


class Sender:
    def __init__(self, cluster: Cluster, topic: str) -> None:
        config = {"bootstrap.servers": cluster.bootstrap, "linger.ms": 0, "log_level": 0}
        self._producer, self._topic = confluent_kafka.Producer(config), topic

    def seconds(self, partition: int = 0) -> float:
        """Send one record with acks=all, and return how long that took."""
        began, errors = time.monotonic(), []
        self._producer.produce(
            self._topic, b"one", partition=partition, on_delivery=lambda e, _: errors.append(e)
        )
        self._producer.flush(SECONDS_MAX)
        assert errors == [None]
        return time.monotonic() - began
