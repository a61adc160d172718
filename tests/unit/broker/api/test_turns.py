"""Large requests of every API are served, and pause only where that is allowed.

`make bench WHAT=turns` measures the same cases.
"""

from __future__ import annotations

import math

import pytest

from broker.api.handlers import handlers
from tests.support.turns.checking import check
from tests.support.turns.measuring import CASES, Case


def test_every_api_has_a_case() -> None:
    served = {handler.api_key for handler in handlers(telemetry=True)}
    assert served - {key for keys in CASES.values() for key in keys} == set()


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.__name__)
def test_a_large_request_is_served(case: Case) -> None:
    check(case, math.inf, is_full=False)
