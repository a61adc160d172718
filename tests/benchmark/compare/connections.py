"""Requests a second over 1, 100 and 1,000 connections, each with one request in flight.

A request is one record of 1 KB (raw_load.py). The latency of busy connections only mirrors their
rate, so latency.py compares latencies, at fixed rates.
"""

from __future__ import annotations

from functools import partial

from tests.benchmark.compare.raw_load import RawLoad, Target
from tests.benchmark.compare.session import Session

_SECONDS, _SETTLING_SECONDS = 3.0, 1.0


def run(session: Session) -> None:
    for number in (1, 100, 1_000):
        session.when_warm(partial(_measure, session, Target.new_topic(session), number))


def _measure(session: Session, target: Target, number: int) -> None:
    rate = RawLoad(number).run(target, _SECONDS, _SETTLING_SECONDS).requests_per_second
    session.note(f"requests on {number:,} connection{'s' * (number > 1)}", rate, "requests/s")
