"""Every kind of finding that can name a command has a case in tests/advice/cases/."""

import pytest

from tests.advice.case import all_cases
from tests.advice.kinds import kinds_with_commands, read_sources


@pytest.mark.slow
def test_every_kind_that_can_name_a_command_has_a_case():
    kinds = kinds_with_commands(read_sources())
    assert {"broker_down", "disk_full", "leftover_throttle", "move_blocked"} <= kinds.keys()
    covered = {kind for case in all_cases() for kind in case.kinds}
    missing = {kind: file for kind, file in kinds.items() if kind not in covered}
    assert not missing, "add a case for each, as tests/advice/README.md describes"


@pytest.mark.parametrize(
    "source",
    [
        "def f(): yield Problem.with_steps(ProblemKind.NEW, 'cause', command_step('{}', 'scrub'))",
        "STEP = command_step('{}', 'scrub')\ndef f(): yield found(ProblemKind.NEW, STEP)",
        "def f():\n steps = []\n steps.append(command_step('{}'))\n g(ProblemKind.NEW, *steps)",
        "def f(): g(FindingKind.NEW, *_h())\ndef _h() -> list[Step]: return [command_step('{}')]",
        "def f(step: Step): g(FindingKind.NEW, step)\ndef h(): f(command_step('{}'))",
        "def f():\n kind = ProblemKind.NEW\n g(kind, command_step('{}'))",
        "def f(obstacle): g(ProblemKind.NEW, *obstacle.steps)",
    ],
)
def test_a_new_kind_with_a_command_is_found(source):
    assert kinds_with_commands({"new.py": source}) == {"new": "new.py"}


def test_a_kind_with_only_manual_steps_needs_no_case():
    source = "def f():\n g(ProblemKind.NEW, manual_step('wait'))\n g(command_step('{}'))"
    assert kinds_with_commands({"new.py": source}) == {}
