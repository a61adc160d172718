"""A share group keeps its invariants under faults, and the simulation notices if it does not."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.simulation.campaign import replay, run_each, run_many, run_planted
from tests.simulation.limits import JOBS, SEEDS_MAX
from tests.simulation.settings import SHARED_FROM
from tests.simulation.shares.planted import SHARE_PLANTED

pytestmark = pytest.mark.process

QUICKLY_FOUND = [planted for planted in SHARE_PLANTED if planted.seeds <= SEEDS_MAX]


def test_the_invariants_hold_whatever_fails() -> None:
    report, failed = run_many(range(SHARED_FROM, SHARED_FROM + 6), JOBS)
    assert not failed, [(outcome.seed, outcome.violation) for outcome in failed]
    assert report.counts["share verdicts confirmed"] >= 1_000
    for reason in ("after a release", "after an expiry", "after a failover"):
        assert report.counts[f"share deliveries: {reason}"], reason
    for event in ("share acknowledgements: renew", "share state: prunings", "dead letters"):
        assert report.counts[event], event
    for fault in ("worker dies", "worker stalls", "share state: no response"):
        assert report.faults[fault], fault


def test_planted_faults_are_found() -> None:
    missed = [one.name for one, found, _ in run_planted(QUICKLY_FOUND, JOBS) if found is None]
    assert not missed


def test_the_same_runs_pass_without_a_planted_fault() -> None:
    distinct = {repr(one.settings(0)): one.settings(0) for one in QUICKLY_FOUND}
    assert {outcome.violation for outcome in run_each(0, distinct.values(), JOBS)} == {""}


def test_a_seed_replays_exactly(tmp_path: Path) -> None:
    for name in ("first", "again"):
        assert "comes back" in replay(0, tmp_path / name, "share: accepts not loaded").violation
    assert (tmp_path / "first").read_text() == (tmp_path / "again").read_text()
