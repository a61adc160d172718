"""No request within the limits holds the event loop for long.

The aim is 10 ms for a turn. The bound leaves room for a slow machine. The same cases run at
the limits in test_turns_at_limits.py.
"""

from __future__ import annotations

import pytest

from broker.api.handlers import handlers
from tests.support.turns.checking import check
from tests.support.turns.measuring import CASES, Case

TURN_MS_MAX = 30


def test_every_api_has_a_case() -> None:
    served = {handler.api_key for handler in handlers(telemetry=True)}
    assert served - {key for keys in CASES.values() for key in keys} == set()


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.__name__)
def test_a_large_request_makes_no_long_turn(case: Case) -> None:
    check(case, TURN_MS_MAX, is_full=False)
