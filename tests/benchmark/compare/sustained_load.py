"""The clients of the sustained load: a sender and two readers, each a process on librdkafka.

The sender begins as a closed loop that is as fast as the slower reader: its rate is the peak. Then
it becomes an open loop, in which each record contains the time at which it was due (open_loop.py
says why). The *tail reader* measures the latency. The *replaying reader* reads from the log start
offset, a little faster than the sender writes, and begins again when it reaches the end.

The processes count in shared memory. Each field of it has one writer.
"""

from __future__ import annotations

import contextlib
import ctypes
import multiprocessing
import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from struct import Struct

import confluent_kafka

from tests.benchmark.compare import histogram
from tests.benchmark.compare.librdkafka import EAGER
from tests.benchmark.compare.session import QUIET
from tests.benchmark.compare.system import PARTITIONS

SIZE = 1_000
REPLAY_PACE = 1.25
LATE_MS_MAX = 10_000
"""The sender skips and counts records that are later. One slow minute of the machine would
otherwise decide the latency of all that follow."""
_UNREAD_AT_PEAK_MAX = 30_000
_UNREAD_MAX = 200_000  # records; far less than retention keeps, so the tail reader misses none
_AT_ONCE = 500
_DUE_MS = Struct("<q")  # 0 in the closed loop
CLOSED_LOOP, PAUSED = -1, 0


class Counters(ctypes.Structure):
    """The parent sets `rate`: records a second, CLOSED_LOOP or PAUSED. All other fields grow."""

    _fields_ = (
        ("rate", ctypes.c_int64),
        ("sent", ctypes.c_int64),
        ("skipped", ctypes.c_int64),
        ("failed", ctypes.c_int64),
        ("received", ctypes.c_int64),
        ("replayed", ctypes.c_int64),
        ("latencies", ctypes.c_int64 * histogram.BUCKETS),
        ("sender_pauses", ctypes.c_int64 * histogram.BUCKETS),
        ("stalls", ctypes.c_int64 * histogram.BUCKETS),
    )


@dataclass(slots=True)
class Schedule:
    """When the records of an open loop are due: some in every millisecond. Pure."""

    rate: int
    due_ms: int

    def skip_late(self, now_ms: int) -> int:
        """Leave out the records that are later than `LATE_MS_MAX`, and return their number."""
        return self._advance(max(self.due_ms, now_ms - LATE_MS_MAX))

    def take(self) -> tuple[int, int]:
        """The next due time, and the number of its records."""
        return self.due_ms, self._advance(self.due_ms + 1)

    def _advance(self, to_ms: int) -> int:
        count = self.rate * to_ms // 1000 - self.rate * self.due_ms // 1000
        self.due_ms = to_ms
        return count


@contextlib.contextmanager
def running(bootstrap: str, topic: str) -> Iterator[tuple[Counters, Callable[[], None]]]:
    """Yield the counters of a paused load, and a function that raises if a client has ended."""
    context = multiprocessing.get_context("spawn")
    counters = context.RawValue(Counters)
    arguments = (bootstrap, topic, counters, os.getpid())
    clients = {"sender": _send, "tail reader": _read_tail, "replaying reader": _replay}
    processes = [
        context.Process(target=client, name=name, args=arguments)
        for name, client in clients.items()
    ]

    def check() -> None:
        for process in processes:
            if not process.is_alive():
                raise RuntimeError(f"the {process.name} ended with {process.exitcode}")

    with contextlib.ExitStack() as stack:
        for process in processes:
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
        yield counters, check


def _send(bootstrap: str, topic: str, counters: Counters, parent: int) -> None:
    def on_failure(error: object, record: object) -> None:
        counters.failed += 1

    producer = confluent_kafka.Producer(
        {"bootstrap.servers": bootstrap, "acks": "all", "enable.idempotence": True,
         "queue.buffering.max.messages": 10 * _UNREAD_MAX, "delivery.report.only.error": True,
         "on_delivery": on_failure, **QUIET}
    )  # fmt: skip
    padding = os.urandom(SIZE - _DUE_MS.size)
    schedule: Schedule | None = None
    last_ms = 0
    while os.getppid() == parent:
        rate, now_ms = counters.rate, time.monotonic_ns() // 1_000_000
        counters.sender_pauses[histogram.bucket(now_ms - (last_ms or now_ms))] += 1
        last_ms = now_ms
        unread = counters.sent - counters.failed - counters.received
        due: tuple[int, int] | None = None
        if rate == CLOSED_LOOP:
            not_replayed = counters.sent - counters.replayed / REPLAY_PACE
            if unread < _UNREAD_AT_PEAK_MAX and not_replayed < _UNREAD_MAX:
                due = 0, _AT_ONCE
        elif rate != PAUSED:
            schedule = schedule or Schedule(rate, now_ms)
            counters.skipped += schedule.skip_late(now_ms)
            if schedule.due_ms <= now_ms and unread < _UNREAD_MAX:
                due = schedule.take()
        producer.poll(0)  # acknowledged records stay in the producer's queue until this call
        if due is None:
            time.sleep(0.001)
            continue
        due_ms, count = due
        payload = _DUE_MS.pack(due_ms) + padding
        for _ in range(count):
            producer.produce(topic, payload)
        counters.sent += count


def _read_tail(bootstrap: str, topic: str, counters: Counters, parent: int) -> None:
    consumer = _consumer(bootstrap, topic, reports_end=False)
    last_ms: float | None = None
    while os.getppid() == parent:
        first = consumer.poll(0.1)  # `consume` would wait until it has all that it asks for
        if first is None:
            continue
        records = [first, *consumer.consume(_AT_ONCE, 0)]
        now_ms = time.monotonic_ns() / 1e6
        stamps = Counter([(r.value() or b"")[: _DUE_MS.size] for r in records if not r.error()])
        for stamp, count in stamps.items():
            if due_ms := _DUE_MS.unpack(stamp)[0]:
                counters.latencies[histogram.bucket(now_ms - due_ms)] += count
                counters.stalls[histogram.bucket(now_ms - (last_ms or due_ms))] += 1
                last_ms = now_ms
            counters.received += count


def _replay(bootstrap: str, topic: str, counters: Counters, parent: int) -> None:
    consumer = _consumer(bootstrap, topic, reports_end=True)
    while os.getppid() == parent:
        if counters.replayed >= REPLAY_PACE * counters.sent:
            time.sleep(0.01)
            continue
        records = consumer.consume(_AT_ONCE, 0.1)
        events = [(record.partition(), error) for record in records if (error := record.error())]
        counters.replayed += len(records) - len(events)
        for partition, error in events:
            if partition is not None and error.code() == confluent_kafka.KafkaError._PARTITION_EOF:
                consumer.seek(_beginning(topic, partition))


def _consumer(bootstrap: str, topic: str, *, reports_end: bool) -> confluent_kafka.Consumer:
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "sustained", "enable.auto.commit": False,
         "auto.offset.reset": "earliest", "enable.partition.eof": reports_end, **EAGER, **QUIET}
    )  # fmt: skip
    consumer.assign([_beginning(topic, partition) for partition in range(PARTITIONS)])
    return consumer


def _beginning(topic: str, partition: int) -> confluent_kafka.TopicPartition:
    return confluent_kafka.TopicPartition(topic, partition, confluent_kafka.OFFSET_BEGINNING)
