"""No mistake of an operator costs a record, and the checks notice each rule that is taken out."""

from __future__ import annotations

import math
from pathlib import Path

import pytest

from tests.simulation.campaign import missing_mistakes, replay, run_many, run_planted
from tests.simulation.limits import JOBS
from tests.simulation.mistakes.planted import MISTAKE_PLANTED
from tests.simulation.mistakes.settings import MISTAKES, MISTAKES_PER_RUN
from tests.simulation.settings import MISTAKES_FROM

pytestmark = pytest.mark.process


def test_every_record_is_served_again_after_each_kind_of_mistake() -> None:
    seeds = range(MISTAKES_FROM, MISTAKES_FROM + math.ceil(len(MISTAKES) / MISTAKES_PER_RUN))
    report, failed = run_many(seeds, JOBS)
    assert not failed, [(outcome.seed, outcome.violation) for outcome in failed]
    assert not missing_mistakes(report)
    assert report.counts["batches given up, and kept on a disk"]


def test_planted_faults_of_rules_21_to_26_are_found() -> None:
    rules = {planted.rule.partition(":")[0] for planted in MISTAKE_PLANTED}
    assert rules == {"21", "22", "23", "24", "25", "26"}
    missed = [one.name for one, found, _ in run_planted(MISTAKE_PLANTED, JOBS) if found is None]
    assert not missed


def test_a_run_with_mistakes_replays_exactly(tmp_path: Path) -> None:
    for name in ("first", "again"):
        assert replay(0, tmp_path / name, "mistake: committed records cut").violation
    assert (tmp_path / "first").read_text() == (tmp_path / "again").read_text()
