"""A load of confluent-kafka for power cuts, and the check of each acknowledged record."""

from __future__ import annotations

import contextlib
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)

from tests.support.waiting import attempts, wait_until

BATCH_BYTES_MAX = 200_000
SMALL_BYTES = (20, 200)
LARGE_BYTES = (66_000, 150_000)
"""A batch with such a record is too large for the journal, which takes 64 KiB."""
LARGE_SHARE = 0.001
UNANSWERED_RECORDS_MAX = 5_000


class LoadedTopic:
    """Writes to one topic, and remembers each acknowledged record that nobody has deleted."""

    def __init__(self, bootstrap: str, name: str, partitions: int, rng: random.Random) -> None:
        self.name = name
        self.values: list[dict[int, bytes]] = [{} for _ in range(partitions)]
        """The value at each acknowledged offset, for each partition."""
        self.start_offsets = [0] * partitions
        self.acknowledged_count = 0
        self.large_count = 0
        self._faults: list[str] = []
        self._connection = {"bootstrap.servers": bootstrap, "log_level": 0}
        self._rng = random.Random(rng.random())
        self._key = self._rng.randbytes(8)
        """Differs from the key of an earlier topic with this name."""

    @contextlib.contextmanager
    def loaded(self, per_second: int) -> Iterator[None]:
        """Send records during the block, which begins at the first acknowledgement."""
        before, ended = self.acknowledged_count, threading.Event()
        with ThreadPoolExecutor(1) as pool:
            sending = pool.submit(self._send, per_second, ended)
            try:
                wait_until(lambda: self.acknowledged_count > before or sending.done(), "an ack")
                yield
            finally:
                ended.set()
                sending.result()

    def middle_offsets(self) -> dict[tuple[str, int], int]:
        """Return the offset that halves the acknowledged records of each partition."""
        return {
            (self.name, partition): (start + max(values.copy(), default=start)) // 2
            for partition, (start, values) in enumerate(
                zip(self.start_offsets, self.values, strict=True)
            )
        }

    def check(self) -> None:
        """Check that the topic has each acknowledged record, no deleted record, and no gap."""
        assert not self._faults, self._faults[:5]
        for partition, found in enumerate(self._read()):
            where, start = f"{self.name}-{partition}", self.start_offsets[partition]
            kept = {o: value for o, value in self.values[partition].items() if o >= start}
            self.values[partition] = kept
            lost = [offset for offset, value in kept.items() if found.get(offset) != value]
            assert not lost, f"{where} has lost {len(lost)} records from offset {lost[0]} on"
            is_gapless = list(found) == list(range(start, start + len(found)))
            assert is_gapless, f"{where} has a gap, or does not begin at offset {start}"

    def _send(self, per_second: int, ended: threading.Event) -> None:
        settings = {"enable.idempotence": True, "batch.size": BATCH_BYTES_MAX}
        producer = Producer({**self._connection, **settings})
        rng, began, sent = self._rng, time.monotonic(), 0
        while not ended.wait(0.005):
            due = int((time.monotonic() - began) * per_second) - sent
            sent += due
            for _ in range(min(due, UNANSWERED_RECORDS_MAX - len(producer))):
                sizes = LARGE_BYTES if rng.random() < LARGE_SHARE else SMALL_BYTES
                value = rng.randbytes(rng.randint(*sizes))
                partition = rng.randrange(len(self.values))
                producer.produce(self.name, value, self._key, partition, self._on_delivery)
            producer.poll(0)
        producer.purge()
        producer.flush(10)

    def _on_delivery(self, error: KafkaError | None, record: Message) -> None:
        if error is not None:
            if error.code() not in (KafkaError._PURGE_QUEUE, KafkaError._PURGE_INFLIGHT):
                self._faults.append(f"a record has failed: {error}")
            return
        partition, offset, value = record.partition(), record.offset(), record.value()
        assert partition is not None
        assert value is not None
        if offset is None or offset in self.values[partition]:
            self._faults.append(f"{self.name}-{partition} has acknowledged offset {offset} again")
            return
        self.values[partition][offset] = value
        self.acknowledged_count += 1
        self.large_count += len(value) >= LARGE_BYTES[0]

    def _read(self) -> list[dict[int, bytes | None]]:
        found: list[dict[int, bytes | None]] = [{} for _ in self.values]
        unread = set(range(len(found)))
        settings = {
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "check.crcs": True,
            "fetch.wait.max.ms": 50,
        }
        with Consumer({**self._connection, **settings}) as consumer:
            consumer.assign([TopicPartition(self.name, p, OFFSET_BEGINNING) for p in unread])
            for _ in attempts(lambda: f"the end of {self.name} {unread}", pause_seconds=0):
                for record in consumer.consume(10_000, 0.05):
                    partition, offset = record.partition(), record.offset()
                    assert partition is not None
                    if (error := record.error()) is not None:
                        assert error.code() == KafkaError._PARTITION_EOF, error
                        unread.discard(partition)
                        continue
                    assert offset is not None
                    assert record.key() == self._key, "a record of a deleted topic is back"
                    found[partition][offset] = record.value()
                if not unread:
                    break
        return found
