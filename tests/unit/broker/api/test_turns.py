"""No request of ten times the usual size holds the event loop for more than 10 ms of CPU time.

test_turns_at_limits.py runs the same cases at the limits, with a bound of 100 ms.
"""

from __future__ import annotations

import pytest

from broker.api.handlers import handlers
from tests.support.turns.checking import check
from tests.support.turns.measuring import CASES, REAL_TURN_MS_MAX, SLOWDOWN_MAX, Case


def test_every_api_has_a_case() -> None:
    served = {handler.api_key for handler in handlers(telemetry=True)}
    assert served - {key for keys in CASES.values() for key in keys} == set()


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.__name__)
def test_a_large_request_makes_no_long_turn(case: Case) -> None:
    check(case, SLOWDOWN_MAX * REAL_TURN_MS_MAX, is_full=False)
