import json
from dataclasses import replace

import pytest

from ottla.core.health.problems import (
    Problem,
    ProblemKind,
    ReportedProblem,
    decode_problems,
    encode_problems,
)
from ottla.core.health.steps import (
    Action,
    command_step,
    manual_step,
    split_alternatives,
    steps_as_json,
    steps_from_json,
)

STOP = manual_step(Action.STOP_NODE, "stop node 3", node_ids=[3])
MOUNT = manual_step(Action.MOUNT_DISK, "mount /data", node_ids=[3], path="/data")
REMOVE = command_step("run {}", "broker", "remove", 3, loses_records=True).only_if("if it is lost")


def test_a_remedy_names_its_steps_in_order_and_each_alternative_with_its_condition():
    problem = Problem.with_steps(ProblemKind.DIRECTORY_MISSING, "no disk", STOP, MOUNT, REMOVE)
    assert problem.remedy == (
        "stop node 3, then mount /data; if it is lost, run 'ottla broker remove 3'"
    )
    assert split_alternatives(problem.steps) == [[STOP, MOUNT], [REMOVE]]


def test_steps_survive_json_and_fields_of_a_later_release():
    listed = json.loads(json.dumps(steps_as_json([STOP, MOUNT, REMOVE])))
    listed[0]["later"] = 1
    assert steps_from_json(listed) == (STOP, MOUNT, REMOVE)


def test_a_word_with_braces_or_spaces_stays_one_word_of_the_command():
    step = command_step("run {}", "group", "delete", "a {} b")
    assert step.command == ("ottla", "group", "delete", "a {} b")
    assert "'a {} b'" in step.text


def problem_of(size: int) -> Problem:
    return Problem.with_steps(
        ProblemKind.DISK_FULL, "cause", command_step("run {}", "topic", "describe", "x" * size)
    )


def test_a_report_carries_steps_and_what_release_0_6_reads() -> None:
    problem = problem_of(1)
    report = encode_problems([problem])
    assert decode_problems(report, "node 1") == [
        ReportedProblem("node 1", "disk_full", "cause", problem.remedy, problem.steps)
    ]
    assert json.loads(report)[0]["remedy"] == "run 'ottla topic describe x'"


def test_steps_never_push_a_problem_out_of_a_report() -> None:
    report = encode_problems([problem_of(500)] * 50)
    assert len(report) < 2**15
    have_steps = [bool(problem.steps) for problem in decode_problems(report)]
    assert (len(have_steps), have_steps[0], have_steps[-1]) == (50, True, False)


@pytest.mark.parametrize(
    "more",
    [
        {},
        {"steps": 7},
        {"steps": [{}]},
        {"steps": [{"action": "run", "text": "", "command": ["rm", "x"]}]},
    ],
)
def test_a_problem_without_readable_steps_keeps_its_remedy(more: dict[str, object]) -> None:
    report = json.dumps([{"kind": "k", "cause": "c", "remedy": "r", **more}])
    assert decode_problems(report) == [ReportedProblem("", "k", "c", "r")]


def test_the_steps_of_a_node_cannot_control_the_terminal() -> None:
    step = replace(command_step("\x1b {}", "logs", "\x1b"), path="\x1b", condition="\x1b")
    report = encode_problems([Problem.with_steps(ProblemKind.DISK_FULL, "\x1b", step)])
    (problem,) = decode_problems(report)
    assert problem.steps
    assert "x1b" not in repr(problem)
