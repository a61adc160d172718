"""Consume throughput of one topic from the page cache, by two clients.

Each attempt fills a new topic, waits for its write-back, and reads it twice. So a repeated attempt
on a cold Kafka has a first read too.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial

from tests.benchmark.compare import librdkafka
from tests.benchmark.compare.perf_tools import consumer_performance
from tests.benchmark.compare.session import Session
from tests.benchmark.compare.system import PARTITIONS

SIZE = 1_000
COUNT = 400_000


def run(session: Session) -> None:
    bootstrap, count = session.bootstrap, session.scaled(COUNT)

    def with_java(row: str, topic: str) -> None:
        session.note(row, consumer_performance(bootstrap, topic, SIZE, count), "MB/s")

    def with_librdkafka(row: str, topic: str) -> None:
        with session.cpu_per_gb(row, count * SIZE):
            rate = librdkafka.consume(bootstrap, topic, PARTITIONS, SIZE, count, librdkafka.EAGER)
            session.note(row, rate, "MB/s")

    def read_twice(row: str, read: Callable[[str, str], None]) -> None:
        topic = session.new_topic()
        librdkafka.produce(bootstrap, topic, SIZE, count, {"acks": "all"})
        os.sync()
        read(row, topic)
        read(f"{row}, again", topic)

    session.when_warm(partial(read_twice, "consume, Java", with_java))
    session.when_warm(partial(read_twice, "consume, librdkafka", with_librdkafka))
