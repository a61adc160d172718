import json

from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import (
    Action,
    alternatives,
    command_step,
    manual_step,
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
    assert alternatives(problem.steps) == [[STOP, MOUNT], [REMOVE]]


def test_steps_survive_json_and_fields_of_a_later_release():
    listed = json.loads(json.dumps(steps_as_json([STOP, MOUNT, REMOVE])))
    listed[0]["later"] = 1
    assert steps_from_json(listed) == (STOP, MOUNT, REMOVE)


def test_a_word_with_braces_or_spaces_stays_one_word_of_the_command():
    step = command_step("run {}", "group", "delete", "a {} b")
    assert step.command == ("ottla", "group", "delete", "a {} b")
    assert "'a {} b'" in step.text
