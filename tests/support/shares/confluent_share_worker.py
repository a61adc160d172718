"""A worker of a share group that uses confluent-kafka's ShareConsumer."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Any

from confluent_kafka import AcknowledgeType, ShareConsumer

from tests.support.shares.queue_commands import Queue
from tests.support.waiting import attempts


def worker(queue: Queue) -> closing[Any]:
    consumer = ShareConsumer(
        {
            "bootstrap.servers": queue.bootstrap,
            "group.id": queue.name,
            "share.acknowledgement.mode": "explicit",
            "fetch.wait.max.ms": 50,
        }
    )
    consumer.subscribe([queue.name])
    return closing(consumer)


def work(
    consumer: Any, count: int, decide: Callable[[int], Any] = lambda _: AcknowledgeType.ACCEPT
) -> list[tuple[int, int]]:
    """Acknowledge `count` deliveries. Return the offset and the delivery count of each."""
    seen: list[tuple[int, int]] = []
    for _ in attempts(lambda: f"{count} deliveries, not {seen}", pause_seconds=0):
        if len(seen) >= count:
            break
        for record in consumer.poll(0.1):
            assert record.error() is None
            seen.append((record.offset(), record.delivery_count()))
            consumer.acknowledge(record, decide(record.offset()))
        assert not any(consumer.commit_sync().values())
    return seen
