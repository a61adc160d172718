"""Splits long computations into short slices, so that they do not block the event loop.

A *turn* is one iteration of the event loop. A *slice* is the time, about TURN_MS, for which a
computation runs before it *pauses* and lets other tasks run. steps.py has helpers that pause at a
visible `await` or `yield`. work.py has `Work`, which lets ordinary functions pause. "Long work" in
docs/internals/architecture.md explains the rules.
"""

from storage.process.slicing.guard import no_pauses
from storage.process.slicing.pace import (
    NEVER_PAUSING_PACE,
    PAUSING_PACE,
    BriefPace,
    Pace,
    WorkTooLong,
)
from storage.process.slicing.steps import (
    ITEMS_PER_TURN,
    Steps,
    T,
    for_each_in_slices,
    run_one_step_per_loop_turn,
    run_steps_without_pausing,
    steps_for_each,
)
from storage.process.slicing.turns import TURN_MS, SharedLoopTimeBudget
from storage.process.slicing.work import (
    STEPS_BEFORE_FIRST_PAUSE,
    Work,
    current_work,
    detach,
    paced,
    pause,
    register_check_after_pauses,
    run_coroutine,
    sorted_with_pauses,
    start,
    wait,
)

__all__ = [
    "ITEMS_PER_TURN",
    "NEVER_PAUSING_PACE",
    "PAUSING_PACE",
    "STEPS_BEFORE_FIRST_PAUSE",
    "TURN_MS",
    "BriefPace",
    "Pace",
    "SharedLoopTimeBudget",
    "Steps",
    "T",
    "Work",
    "WorkTooLong",
    "current_work",
    "detach",
    "for_each_in_slices",
    "no_pauses",
    "paced",
    "pause",
    "register_check_after_pauses",
    "run_coroutine",
    "run_one_step_per_loop_turn",
    "run_steps_without_pausing",
    "sorted_with_pauses",
    "start",
    "steps_for_each",
    "wait",
]
