"""The simulations of `make test`: a cluster under faults, with moves, deletions and advice."""

import pytest

from tests.simulation.advice.stories import Story
from tests.simulation.campaign import run_many
from tests.simulation.settings import DELETED_FROM, REASSIGNED_FROM

pytestmark = pytest.mark.process


@pytest.mark.parametrize("seed", [REASSIGNED_FROM, DELETED_FROM])
def test_nothing_acknowledged_is_lost(seed):
    report, failed = run_many([seed], jobs=1)
    assert [outcome.violation for outcome in failed] == []
    assert report.counts["delivered events"] > 1_000


@pytest.mark.parametrize("seed", [1, 4, 19])
def test_the_printed_advice_leads_out(seed):
    assert Story.draw(seed).check_advice().executed
