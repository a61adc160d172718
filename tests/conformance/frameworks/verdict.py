"""Computes the verdict of a framework from the numbers that reached its output. No I/O.

The input is the numbers from 1 to `sent`, inclusive. The key of a number is its remainder modulo
KEYS, and each key has a partition of its own.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass

KEYS = 3


class Promise(enum.Enum):
    """What a program guarantees for each record. The order is that of the records of one key."""

    AT_LEAST_ONCE = "at least once"
    IN_ORDER = "at least once, in order"
    EXACTLY_ONCE = "exactly once, in order"


class Phase(enum.Enum):
    """The latest event of a trial."""

    STARTED = enum.auto()
    PROGRAM_KILLED = enum.auto()
    BROKER_KILLED = enum.auto()


@dataclass(frozen=True, slots=True)
class Arrival:
    """A number of the output, and when it was read."""

    number: int
    now_ms: float
    phase: Phase


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a trial, which passed if it has no problems."""

    problems: tuple[str, ...]
    sent: int
    duplicates: int
    gaps_ms: dict[Phase, float]
    """The longest wait for a new number of one key, by the phase in which the wait ended."""


def judge(
    promise: Promise, sent: int, arrivals: Sequence[Arrival], problems: Sequence[str] = ()
) -> Verdict:
    """Compare the output with the input. `problems` are those that the trial itself found."""
    first: dict[int, Arrival] = {}
    for arrival in arrivals:
        first.setdefault(arrival.number, arrival)
    duplicates = len(arrivals) - len(first)
    late, gaps_ms = _late_numbers_and_gaps(list(first.values()))
    expected = set(range(1, sent + 1))
    wrong = {
        "missing": expected - first.keys(),
        "never sent": first.keys() - expected,
        "out of order": set() if promise is Promise.AT_LEAST_ONCE else late,
    }
    found = [f"{len(of)} {how}, first {min(of)}" for how, of in wrong.items() if of]
    if duplicates and promise is Promise.EXACTLY_ONCE:
        found.append(f"{duplicates} duplicated")
    if not problems and gaps_ms.keys() != set(Phase):
        found.append("new records did not arrive in every phase")
    return Verdict((*problems, *found), sent, duplicates, gaps_ms)


def _late_numbers_and_gaps(arrivals: Sequence[Arrival]) -> tuple[set[int], dict[Phase, float]]:
    late: set[int] = set()
    gaps_ms: dict[Phase, float] = {}
    latest: dict[int, Arrival] = {}
    for arrival in arrivals:
        previous = latest.get(arrival.number % KEYS, arrival)
        latest[arrival.number % KEYS] = arrival
        if arrival.number < previous.number:
            late.add(arrival.number)
        gap_ms = arrival.now_ms - previous.now_ms
        gaps_ms[arrival.phase] = max(gaps_ms.get(arrival.phase, 0.0), gap_ms)
    return late, gaps_ms
