"""End-to-end latency at fixed rates (open_loop.py)."""

from __future__ import annotations

from functools import partial

from tests.benchmark.compare import open_loop
from tests.benchmark.compare.session import Session
from tests.benchmark.compare.system import PARTITIONS

RATES = (5_000, 20_000)


def run(session: Session) -> None:
    for rate in RATES:
        session.when_warm(partial(_measure, session, rate))


def _measure(session: Session, rate: int) -> None:
    found = open_loop.measure(
        session.bootstrap,
        session.new_topic(),
        PARTITIONS,
        rate=rate,
        size=1_000,
        seconds=1.0 if session.is_short else 8.0,
        warm_up_seconds=2.0,
        linger_ms=5.0,
    )
    if found.lost:
        raise RuntimeError(f"{found.lost} records of the open loop did not arrive")
    for name, value in (("median", found.p50), ("p99", found.p99)):
        session.note(f"{name} latency at {rate:,} records/s", value, "ms")
