"""The cluster keeps its promises under random faults, and a run depends on its seed alone."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.simulation.campaign import missing_faults, replay, run_many
from tests.simulation.limits import JOBS
from tests.simulation.regressions import REGRESSIONS
from tests.simulation.settings import DELETED_FROM, REASSIGNED_FROM

pytestmark = pytest.mark.process
SEEDS = range(11)
"""Few, and in them everything happens; `make simulate` has more."""
EVENTS_MIN = 250_000


def test_nothing_acknowledged_is_lost_whatever_fails() -> None:
    report, failed = run_many(SEEDS, JOBS)
    assert not failed, [(outcome.seed, outcome.violation) for outcome in failed]
    assert report.counts["delivered events"] >= EVENTS_MIN
    assert report.counts["pauses of long work"] >= 1_000
    assert not missing_faults(report)
    assert report.counts["recoveries"] == len(SEEDS)
    for what in ("truncations", "elections from the ELR", "elections by log ends"):
        assert report.counts[what], what
    for api in ("ListOffsets", "Fetch", "Metadata", "acks=1"):
        assert report.counts[f"responses checked: {api}"] >= 100, api


def test_nothing_is_lost_while_partitions_are_reassigned_and_controllers_upgraded() -> None:
    report, failed = run_many([REASSIGNED_FROM + seed for seed in (0, 2, 5)], JOBS)
    assert not failed, [(outcome.seed, outcome.violation) for outcome in failed]
    assert report.counts["reassignments that ended"] >= 3
    # Every second seed begins with controllers of the first release.
    assert report.counts["levels refused"]
    assert report.counts["levels finalized amid faults"]
    assert report.counts["changes that need the new level"]


def test_nothing_else_is_lost_while_records_are_deleted() -> None:
    report, failed = run_many(range(DELETED_FROM, DELETED_FROM + 4), JOBS)
    assert not failed, [(outcome.seed, outcome.violation) for outcome in failed]
    assert report.counts["deletions done"] >= 20


def test_what_was_found_once_stays_right() -> None:
    _, failed = run_many([seed for seed, _ in REGRESSIONS], JOBS)
    assert not failed, [(outcome.seed, outcome.violation) for outcome in failed]


@pytest.mark.parametrize(("seed", "planted"), [(5, None), (1, "shrink counts at once")])
def test_a_seed_replays_exactly(tmp_path: Path, seed: int, planted: str | None) -> None:
    first = replay(seed, tmp_path / "first", planted)
    again = replay(seed, tmp_path / "again", planted)
    assert first.violation == again.violation
    assert bool(first.violation) is (planted is not None)
    events = (tmp_path / "first").read_text()
    assert events == (tmp_path / "again").read_text()
    assert len(events.splitlines()) > 100
