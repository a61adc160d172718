"""An operator who follows the printed advice reaches a healthy cluster (rule 63)."""

from __future__ import annotations

import pytest

from tests.simulation.advice.planted import PLANTED
from tests.simulation.advice.stories import FAULTS, Story


@pytest.mark.parametrize("seed", range(6 * len(FAULTS)))
def test_the_advice_leads_out_of_one_or_two_faults(seed: int) -> None:
    Story.draw(seed).check_advice()


@pytest.mark.parametrize("name", PLANTED)
def test_wrong_advice_is_found_in_a_story_that_passes_without_it(name, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    fault = PLANTED[name]
    with fault.planted(), pytest.raises(AssertionError, match=fault.symptom):
        fault.story.check_advice()
    assert fault.story.check_advice().executed
