"""Synced nodes lose nothing when all lose their power, and two of three serve (rules 67 to 69)."""

import re

import pytest

from tests.simulation.blackouts.planted import BLACKOUT_PLANTED
from tests.simulation.blackouts.settings import BLACKOUT_FAULTS, BLACKOUTS_FROM
from tests.simulation.campaign import named, run_each, run_many, run_planted
from tests.simulation.limits import JOBS

pytestmark = pytest.mark.process

LOSS = "agrees with the committed one only|truncated committed records"
OUTAGE = "two of three do not serve"
SYMPTOMS = {
    "a round syncs nothing": LOSS,
    "a start replays no journal": LOSS,
    "the last epoch decides": LOSS,
    "an emptied log loses": LOSS,
    "every cut is unclean": OUTAGE,
    "a second cut ends the eligibility": OUTAGE,
    "a dispute never ends": OUTAGE,
    "a lying disk is trusted": LOSS,
}


def test_nothing_is_lost_in_blackouts_and_two_of_three_nodes_serve() -> None:
    report, failed = run_many(range(BLACKOUTS_FROM, BLACKOUTS_FROM + 8), JOBS)
    assert not failed, [(outcome.seed, outcome.violation) for outcome in failed]
    assert [kind for kind in BLACKOUT_FAULTS if not report.faults[kind]] == []
    assert report.counts["elections by log ends"] >= 10


@pytest.mark.parametrize("name", [planted.name for planted in BLACKOUT_PLANTED])
def test_a_planted_fault_is_found_in_a_run_that_passes_without_it(name: str) -> None:
    ((planted, found, _),) = run_planted([named(name)], JOBS)
    assert found is not None
    assert re.search(SYMPTOMS[name.removeprefix("blackout: ")], found.violation)
    (sound,) = run_each(found.seed, [planted.settings(found.seed)], JOBS)
    assert not sound.violation
