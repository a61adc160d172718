"""Consume throughput of one topic from the page cache, by two clients."""

from __future__ import annotations

from tests.benchmark.compare import librdkafka
from tests.benchmark.compare.perf_tools import consumer_performance
from tests.benchmark.compare.session import Session
from tests.benchmark.compare.system import PARTITIONS

SIZE = 1_000
COUNT = 400_000


def run(session: Session) -> None:
    bootstrap, topic, count = session.bootstrap, session.new_topic(), session.scaled(COUNT)
    librdkafka.produce(bootstrap, topic, SIZE, count, {"acks": "all"})

    def with_java() -> None:
        session.note("consume, Java", consumer_performance(bootstrap, topic, SIZE, count), "MB/s")

    def with_librdkafka() -> None:
        with session.cpu_per_gb("consume, librdkafka", count * SIZE):
            rate = librdkafka.consume(bootstrap, topic, PARTITIONS, SIZE, count, librdkafka.EAGER)
            session.note("consume, librdkafka", rate, "MB/s")

    session.when_warm(with_java)
    session.when_warm(with_librdkafka)
