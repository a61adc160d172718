"""A slow line replaces no leader, and the simulation notices if it does."""

import pytest

from tests.simulation.ledger import Violation
from tests.simulation.slow_lines import LINE_PLANTED, LineSettings, LineWorld


def test_slow_followers_leave_the_isr_by_their_lag_and_the_leader_stays():
    world = LineWorld(0, LineSettings())
    world.run()
    assert world.counts["lagging followers"] == 2


@pytest.mark.parametrize("planted", LINE_PLANTED, ids=lambda one: one.name)
def test_a_planted_fault_is_found(planted):
    with planted.planted(), pytest.raises(Violation, match="a slow line has replaced the leader"):
        LineWorld(0, planted.settings(0)).run()
