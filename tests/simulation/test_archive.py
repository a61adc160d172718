"""The archive keeps its invariants under faults, and the simulation notices if it does not."""

from __future__ import annotations

import pytest

from tests.simulation.archive.planted import ARCHIVE_PLANTED
from tests.simulation.campaign import run_each, run_many, run_planted
from tests.simulation.limits import JOBS, SEEDS_MAX
from tests.simulation.settings import ARCHIVED_FROM

pytestmark = pytest.mark.process

QUICKLY_FOUND = [planted for planted in ARCHIVE_PLANTED if planted.seeds <= SEEDS_MAX]


def test_the_invariants_hold_whatever_fails() -> None:
    report, failed = run_many([ARCHIVED_FROM, ARCHIVED_FROM + 4], JOBS)
    assert not failed, [(outcome.seed, outcome.violation) for outcome in failed]
    for event in ("restore points", "objects deleted", "pages read", "remote fetches"):
        assert report.counts[f"archive: {event}"], event
    assert report.counts["transactions ended"]


def test_planted_faults_are_found() -> None:
    missed = [one.name for one, found, _ in run_planted(QUICKLY_FOUND, JOBS) if found is None]
    assert not missed


def test_the_same_runs_pass_without_a_planted_fault() -> None:
    distinct = {repr(one.settings(0)): one.settings(0) for one in QUICKLY_FOUND}
    assert {outcome.violation for outcome in run_each(0, distinct.values(), JOBS)} == {""}
