"""No request at the limits holds the event loop for 100 ms. `pytest -s` prints the figures."""

from __future__ import annotations

import pytest

from tests.support.turns.checking import check
from tests.support.turns.measuring import ANY_TURN_MS_MAX, CASES, Case


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.__name__)
def test_a_request_at_the_limits_makes_no_long_turn(case: Case) -> None:
    check(case, ANY_TURN_MS_MAX, is_full=True)
