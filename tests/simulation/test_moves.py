"""A careless operator loses no record, and the cluster reaches the goals that it reports."""

from __future__ import annotations

import re

import pytest

from tests.simulation.campaign import named, run_each, run_many, run_planted
from tests.simulation.limits import JOBS
from tests.simulation.moves.settings import MOVES_FROM

pytestmark = pytest.mark.process

SYMPTOMS = {
    "completion without proof": "old replicas .* leave with the only intact copy",
    "cancellation without proof": "cancelled replicas .* leave with the only intact copy",
    "absent replica ignored": "leave with the only intact copy",
    "reached once moves begin": "reported as reached, but is not",
}


def test_a_careless_operator_loses_no_record() -> None:
    report, failed = run_many([MOVES_FROM, MOVES_FROM + 1], JOBS)
    assert not failed
    assert report.counts["replicas released"]
    assert report.faults["last copy leaves"]


@pytest.mark.parametrize("name", SYMPTOMS)
def test_a_planted_fault_is_found_in_a_run_that_passes_without_it(name: str) -> None:
    ((planted, found, _),) = run_planted([named(f"moves: {name}")], JOBS)
    assert found is not None
    assert re.search(SYMPTOMS[name], found.violation)
    (sound,) = run_each(found.seed, [planted.settings(found.seed)], JOBS)
    assert not sound.violation
