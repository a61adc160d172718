"""A careless operator loses no record, and the cluster reaches the goals that it reports."""

from __future__ import annotations

import re

import pytest

from controller.mover.planning import PlanningRound
from controller.mover.space import ClusterDiskSpace, Disk
from tests.simulation.campaign import named, run_each, run_many, run_planted
from tests.simulation.ledger import Violation
from tests.simulation.limits import JOBS
from tests.simulation.moves.layouts import Story
from tests.simulation.moves.settings import MOVES_FROM

pytestmark = pytest.mark.process

SYMPTOMS = {
    "completion without proof": "old replicas .* leave with the only intact copy",
    "cancellation without proof": "cancelled replicas .* leave with the only intact copy",
    "absent replica ignored": "leave with the only intact copy",
    "reached once moves begin": "reported as reached, but is not",
    "full receiver stays": "although .* is safe and makes progress",
}


def test_a_careless_operator_loses_no_record() -> None:
    report, failed = run_many([MOVES_FROM + n for n in (0, 2, 4, 7, 9)], JOBS)
    assert not failed
    assert report.counts["replicas released"]
    assert report.faults["last copy leaves"]
    assert report.faults["disk fills"]


def count_blocked_goals() -> int:
    return sum(Story(seed).run() for seed in range(400))


def test_no_goal_is_blocked_while_a_safe_move_makes_progress() -> None:
    assert count_blocked_goals() > 50


@pytest.mark.parametrize(
    ("owner", "name", "broken", "symptom"),
    [
        (PlanningRound, "_cannot_store", lambda *_: False, "is blocked, although"),
        (PlanningRound, "is_movable", lambda *_: False, "is blocked, although"),
        (Disk, "free_bytes", lambda disk, limit: limit(disk.spaces), "moves overfill"),
        (
            ClusterDiskSpace,
            "choose",
            lambda space, b, sizes, _: space.usable[b][:1] * len(sizes),
            "overfill",
        ),
    ],
)
def test_the_stories_find_a_fault_in_the_mover(monkeypatch, owner, name, broken, symptom) -> None:
    monkeypatch.setattr(owner, name, broken)
    with pytest.raises(Violation, match=symptom):
        count_blocked_goals()


@pytest.mark.parametrize("name", SYMPTOMS)
def test_a_planted_fault_is_found_in_a_run_that_passes_without_it(name: str) -> None:
    ((planted, found, _),) = run_planted([named(f"moves: {name}")], JOBS)
    assert found is not None
    assert re.search(SYMPTOMS[name], found.violation)
    (sound,) = run_each(found.seed, [planted.settings(found.seed)], JOBS)
    assert not sound.violation
