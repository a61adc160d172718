"""No response of a broker contradicts what was acknowledged before its request began."""

from __future__ import annotations

import re

import pytest

from tests.simulation.campaign import named, run_each, run_planted
from tests.simulation.limits import JOBS
from tests.simulation.responses.planted import RESPONSE_PLANTED

pytestmark = pytest.mark.process

ANY_CLAIM = "reports the end offset|with acks=1|out of range|denies that the topic exists"
SYMPTOMS = {
    "gate off": ANY_CLAIM,
    "acks=1 unconfirmed": "with acks=1",
    "end offset unconfirmed": "reports the end offset",
    "absence unconfirmed": "denies that the topic exists",
    "committed offset unconfirmed": r"reports the offset -?\d+, but \d+ was committed",
    "out of range unconfirmed": "out of range",
    "silent replica confirms": ANY_CLAIM,
    "fenced brokers not counted": "denies that the topic exists",
    "confirmed without a majority": ANY_CLAIM,
    "handover does not wait": ANY_CLAIM,
}


@pytest.mark.parametrize("name", SYMPTOMS)
def test_a_wrong_response_appears_only_with_the_planted_fault(name: str) -> None:
    ((planted, found, _),) = run_planted([named(f"responses: {name}")], JOBS)
    assert found is not None
    assert re.search(SYMPTOMS[name], found.violation)
    (intact,) = run_each(found.seed, [planted.settings(found.seed)], JOBS)
    assert not intact.violation


def test_each_planted_fault_has_a_symptom() -> None:
    assert [one.name for one in RESPONSE_PLANTED] == [f"responses: {name}" for name in SYMPTOMS]


def test_a_broker_that_hears_only_one_stale_broker_of_three_denies_no_topic() -> None:
    (outcome,) = run_each(5, [named("prefix not proven").settings(5)], 1)
    assert not outcome.violation
