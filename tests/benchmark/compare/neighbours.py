"""What one busy client costs a quiet one, on any Kafka-compatible cluster of three brokers.

The quiet producer sends 200 records of 100 bytes a second with acks=all. A delay runs from the time
at which a record is due until its acknowledgement. One neighbour at a time works beside it, in a
process of its own, and counts what the cluster has completed for it.

This is a family of the comparison, and `make bench WHAT=neighbours`.
"""

from __future__ import annotations

import argparse
import contextlib
import ctypes
import itertools
import json
import multiprocessing
import os
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial

from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewTopic

from docs.generator.results import format_number
from docs.generator.tables import table
from tests.benchmark.compare.open_loop import quantile
from tests.benchmark.compare.session import QUIET, Session, create_topics
from tests.benchmark.compare.system import PARTITIONS
from tests.benchmark.measure import SyncedCluster
from tests.support.waiting import attempts

RATE = 200
SECONDS = 6.0
_SETTLING_SECONDS = 1.0
_SECONDS_MAX = 60.0
_MANY_PARTITIONS = 300
_TOPICS = {
    "quiet": {},
    "bulk": {"retention.bytes": "200000000", "segment.bytes": "100000000"},
    "table": {"cleanup.policy": "compact"},
    "gzip": {"compression.type": "gzip"},
}

Work = Callable[[str, str], Iterator[float]]
"""Receives the bootstrap addresses and the prefix of the topics. Yields its total at each step."""


def _rows() -> list[bytes]:
    rows = ({"id": n, "user": f"user-{n * 7919 % 999}", "event": "click"} for n in range(5_000))
    return [json.dumps(row).encode() for row in rows]


def _flood(bootstrap: str, topic: str, values: Sequence[bytes], codec: str) -> Iterator[float]:
    """Counts the records that are acknowledged."""

    def on_failure(error: object, record: object) -> None:
        raise KafkaException(error)

    producer = Producer(
        {"bootstrap.servers": bootstrap, "acks": "all", "linger.ms": 50, "compression.type": codec,
         "batch.num.messages": 100_000, "delivery.report.only.error": True,
         "on_delivery": on_failure, **QUIET}
    )  # fmt: skip
    queued = 0
    while True:
        for number, value in enumerate(values):
            try:
                producer.produce(topic, value, b"k%d" % number)
                queued += 1
            except BufferError:
                producer.poll(0.01)
                yield queued - len(producer)
        producer.poll(0)
        yield queued - len(producer)


def _nobody(bootstrap: str, prefix: str) -> Iterator[float]:
    while True:
        yield 1
        time.sleep(0.1)


def _bulk(bootstrap: str, prefix: str) -> Iterator[float]:
    values = [os.urandom(10_000)] * 200
    return (count / 100 for count in _flood(bootstrap, f"{prefix}bulk", values, "none"))


def _compacted(bootstrap: str, prefix: str) -> Iterator[float]:
    return _flood(bootstrap, f"{prefix}table", _rows(), "lz4")


def _recompressed(bootstrap: str, prefix: str) -> Iterator[float]:
    return _flood(bootstrap, f"{prefix}gzip", _rows(), "none")


def _times(bootstrap: str, prefix: str) -> Iterator[float]:
    any(count >= 200_000 for count in _compacted(bootstrap, prefix))  # something to search in
    admin = AdminClient({"bootstrap.servers": bootstrap, **QUIET})
    partitions = [TopicPartition(f"{prefix}table", number) for number in range(PARTITIONS)]
    for count in itertools.count(PARTITIONS, PARTITIONS):
        for future in admin.list_offsets(
            dict.fromkeys(partitions, OffsetSpec.max_timestamp())
        ).values():
            future.result(_SECONDS_MAX)
        yield count


def _topics(bootstrap: str, prefix: str) -> Iterator[float]:
    admin = AdminClient({"bootstrap.servers": bootstrap, **QUIET})
    for count in itertools.count(1):
        name = f"{prefix}many-{os.getpid()}-{count}"
        create_topics(bootstrap, [NewTopic(name, _MANY_PARTITIONS, 3)])
        yield count
        time.sleep(2)
        admin.delete_topics([name])[name].result(_SECONDS_MAX)


@dataclass(frozen=True, slots=True)
class Neighbour:
    title: str
    work: Work
    unit: str = ""


NEIGHBOURS = {
    "nobody": Neighbour("alone", _nobody),
    "bulk": Neighbour("beside a bulk producer", _bulk, "MB/s"),
    "compacted": Neighbour("beside a compacted topic", _compacted, "records/s"),
    "recompressed": Neighbour(
        "beside a topic that the broker compresses", _recompressed, "records/s"
    ),
    "times": Neighbour("beside searches for the largest timestamp", _times, "searches/s"),
    "topics": Neighbour(f"beside new topics of {_MANY_PARTITIONS} partitions", _topics, "topics/s"),
}


@dataclass(frozen=True, slots=True)
class Row:
    p50_ms: float
    p99_ms: float
    worst_ms: float
    throughput: float
    """Of the neighbour, in its unit."""


def _work(name: str, bootstrap: str, prefix: str, total: ctypes.c_double, parent: int) -> None:
    for total.value in NEIGHBOURS[name].work(bootstrap, prefix):
        if os.getppid() != parent:
            return


@dataclass(slots=True)
class Neighbourhood:
    """Creates topics with a random prefix, and deletes only these."""

    bootstrap: str
    prefix: str = field(default_factory=lambda: f"neighbours-{uuid.uuid4().hex[:8]}-")

    @contextlib.contextmanager
    def quiet_producer(self) -> Iterator[Producer]:
        try:
            create_topics(
                self.bootstrap,
                [
                    NewTopic(self.prefix + name, PARTITIONS, 3, config=config)
                    for name, config in _TOPICS.items()
                ],
            )
            producer = Producer(
                {"bootstrap.servers": self.bootstrap, "acks": "all", "linger.ms": 0,
                 "socket.nagle.disable": True, **QUIET}
            )  # fmt: skip
            self._delays_ns(producer, _SETTLING_SECONDS)
            yield producer
        finally:
            self._delete(self.prefix)

    def measure(self, producer: Producer, name: str, seconds: float) -> Row:
        context = multiprocessing.get_context("spawn")
        total = context.RawValue(ctypes.c_double)
        arguments = (name, self.bootstrap, self.prefix, total, os.getpid())
        neighbour = context.Process(target=_work, args=arguments)
        neighbour.start()
        try:
            for _ in attempts(
                f"progress of the neighbour '{name}'", seconds_max=_SECONDS_MAX, pause_seconds=0.02
            ):
                if total.value > 0 or not neighbour.is_alive():
                    break
            time.sleep(_SETTLING_SECONDS)
            before, began = total.value, time.monotonic()
            delays = self._delays_ns(producer, seconds)
            throughput = (total.value - before) / (time.monotonic() - began)
            if not neighbour.is_alive():
                raise RuntimeError(f"the neighbour '{name}' has failed")
        finally:
            neighbour.kill()
            neighbour.join()
        self._delete(f"{self.prefix}many-")
        p50_ms, p99_ms, worst_ms = (quantile(delays, share) / 1e6 for share in (0.5, 0.99, 1.0))
        return Row(p50_ms, p99_ms, worst_ms, throughput)

    def _delays_ns(self, producer: Producer, seconds: float) -> list[int]:
        delays: list[int] = []

        def on_delivery(due_ns: int, error: object, record: object) -> None:
            if error is None:
                delays.append(time.monotonic_ns() - due_ns)

        count, began_ns = round(RATE * seconds), time.monotonic_ns()
        for number in range(count):
            due_ns = began_ns + number * 10**9 // RATE
            while (wait_ns := due_ns - time.monotonic_ns()) > 0:
                producer.poll(0.001) if wait_ns > 10**6 else time.sleep(wait_ns / 1e9)
            producer.produce(
                f"{self.prefix}quiet",
                bytes(100),
                partition=number % PARTITIONS,
                on_delivery=partial(on_delivery, due_ns),
            )
        producer.flush(_SECONDS_MAX)
        if len(delays) < count:
            raise RuntimeError(f"{count - len(delays)} quiet records were not acknowledged")
        return sorted(delays)

    def _delete(self, prefix: str) -> None:
        admin = AdminClient({"bootstrap.servers": self.bootstrap, **QUIET})
        topics = admin.list_topics(timeout=_SECONDS_MAX).topics
        if names := [name for name in topics if name.startswith(prefix)]:
            for future in admin.delete_topics(names).values():
                future.exception(_SECONDS_MAX)  # the neighbour may just have deleted one


def run(session: Session) -> None:
    neighbourhood = Neighbourhood(session.bootstrap)

    def measure(producer: Producer, name: str) -> None:
        row = neighbourhood.measure(producer, name, 1.0 if session.is_short else SECONDS)
        neighbour = NEIGHBOURS[name]
        for part, value_ms in (("median", row.p50_ms), ("p99", row.p99_ms)):
            session.note(f"{part} delay {neighbour.title}", value_ms, "ms")
        if neighbour.unit:
            session.note(f"throughput of the {name} load", row.throughput, neighbour.unit)

    with neighbourhood.quiet_producer() as producer:
        for name in ("nobody", "bulk", "compacted", "recompressed"):
            session.when_warm(partial(measure, producer, name))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap", help="host:port,…; by default, three new nodes of Ottla")
    parser.add_argument("--only", default=",".join(NEIGHBOURS), help="of %(default)s")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="for each neighbour")
    options = parser.parse_args()
    names = options.only.split(",")
    if unknown := set(names) - set(NEIGHBOURS):
        parser.error(f"there is no neighbour {min(unknown)}; choose from {', '.join(NEIGHBOURS)}")
    if options.seconds < 1 / RATE:
        parser.error(f"--seconds must be at least {1 / RATE}")
    rows = [["the quiet producer", "p50, ms", "p99, ms", "worst, ms", "the neighbour"]]
    with contextlib.ExitStack() as stack:
        bootstrap = options.bootstrap or stack.enter_context(SyncedCluster(brokers=3)).bootstrap
        neighbourhood = Neighbourhood(bootstrap)
        producer = stack.enter_context(neighbourhood.quiet_producer())
        for name in names:
            row, neighbour = (
                neighbourhood.measure(producer, name, options.seconds),
                NEIGHBOURS[name],
            )
            delays = map(format_number, (row.p50_ms, row.p99_ms, row.worst_ms))
            throughput = (
                f"{format_number(row.throughput)} {neighbour.unit}" if neighbour.unit else ""
            )
            rows.append([neighbour.title, *delays, throughput])
    print(table(rows[0], rows[1:]))


if __name__ == "__main__":
    main()
