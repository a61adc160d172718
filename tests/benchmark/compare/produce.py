"""Produce throughput with records of 1 KB and acks=all, by two clients."""

from __future__ import annotations

from functools import partial

from tests.benchmark.compare import librdkafka
from tests.benchmark.compare.perf_tools import producer_performance
from tests.benchmark.compare.session import Session

SIZE = 1_000
CASES = {
    "produce, Java": (producer_performance, 60_000, {}),
    "produce, Java, batches of 256 KiB": (producer_performance, 200_000, {"batch.size": "262144"}),
    "produce, librdkafka": (librdkafka.produce, 500_000, {}),
}
"""The client, the number of records, and the settings that differ from the client's defaults."""


def run(session: Session) -> None:
    for row in CASES:
        session.delete_topics()
        session.when_warm(partial(_measure, session, session.new_topic(), row))
    session.note("memory of a node afterwards", max(session.system.resident_mib()), "MiB")


def _measure(session: Session, topic: str, row: str) -> None:
    produce, count, settings = CASES[row]
    count = session.scaled(count)
    with session.cpu_per_gb(row, count * SIZE):
        rate = produce(session.bootstrap, topic, SIZE, count, {"acks": "all", **settings})
        session.note(row, rate, "MB/s")
