"""The records that the copiers receive."""

from __future__ import annotations

import random
import time
from dataclasses import dataclass

import confluent_kafka as ck

from ottla.client import Admin
from ottla.client.model import OffsetSpec
from tests.support.waiting import SECONDS_MAX, wait_until

_VALUES = 1_000


@dataclass(frozen=True, slots=True)
class Load:
    topic: str
    title: str
    count: int
    record_bytes: int
    batch_records: int
    codec: str = "none"
    partitions: int = 6
    per_second: int | None = None
    """None: a backlog, which is complete before a copier starts."""

    def create(self, admin: Admin) -> None:
        admin.create_topic(self.topic, self.partitions)
        wait_until(lambda: any(one.name == self.topic for one in admin.list_topics()))
        self.stored(admin)  # waits for the leaders

    def write(self, bootstrap: str) -> None:
        errors = []
        producer = ck.Producer(
            {
                "bootstrap.servers": bootstrap,
                "enable.idempotence": True,
                "compression.type": self.codec,
                "batch.num.messages": self.batch_records,
                "linger.ms": 5 if self.per_second else 100,
                "queue.buffering.max.messages": 0,
                "delivery.report.only.error": True,
                "on_delivery": lambda error, _: errors.append(error),
                "log_level": 0,
            }
        )
        producer.list_topics(self.topic, SECONDS_MAX)
        rng, size = random.Random(1), self.record_bytes
        values = [rng.randbytes(size // 2).ljust(size) for _ in range(_VALUES)]  # half compresses
        began = time.monotonic()
        for number in range(self.count):
            if self.per_second:
                time.sleep(max(0.0, began + number / self.per_second - time.monotonic()))
            partition = number // self.batch_records % self.partitions
            producer.produce(self.topic, values[number % _VALUES], partition=partition)
        if producer.flush(SECONDS_MAX) or errors:
            raise RuntimeError(f"not everything was acknowledged: {errors[:1]}")

    def stored(self, admin: Admin, prefix: str = "") -> int:
        """How many records a cluster has received."""
        places = [(prefix + self.topic, index) for index in range(self.partitions)]
        ends = admin.list_offsets(dict.fromkeys(places, OffsetSpec.LATEST))
        return sum(one.offset for one in ends.values())


COPIED = (
    Load("large", "1 KB, batches of 16", 200_000, 1_000, 16),
    Load("compressed", "100 B, batches of 160, lz4", 1_000_000, 100, 160, codec="lz4"),
    Load("single", "100 B, batches of 1", 30_000, 100, 1),
    Load("steady", "1 KB, a steady 2,000 a second", 8_000, 1_000, 16, per_second=2_000),
)
WIDE = tuple(
    Load(f"wide-{count}", "", 400_000, 1_000, 100, partitions=count) for count in (100, 1_000)
)
