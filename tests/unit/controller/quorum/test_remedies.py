"""The remedy of a controller depends on auto-join, and on what the other controllers report."""

from dataclasses import replace

import pytest

from controller.generated.raft_pb2 import VoterStatus
from controller.quorum.non_voter import NonVoter, non_voter_problem
from controller.quorum.remedies import (
    AUTO_JOIN_DISABLED_TEXT,
    LocalControllerSettings,
    replace_controller_steps,
)
from ottla.core.addresses import Address
from ottla.core.health.steps import remedy_text
from ottla.core.identifiers import uuid_text

MANUAL = LocalControllerSettings(
    3, "/q", Address("three", 1), Address("three", 2), has_auto_join=False
)
AUTOMATIC = replace(MANUAL, has_auto_join=True)
OWN_DISK, OTHER_DISK = b"a" * 16, b"b" * 16
FOLLOWER, EMPTY, SILENT = VoterStatus(has_caught_up=True), VoterStatus(is_empty=True), "is silent"
INTACT = VoterStatus()
REMOVE = f"ottla quorum remove-voter 3 --directory-id {uuid_text(OTHER_DISK)}"
ADD = (
    f"ottla quorum add-voter 3 --directory-id {uuid_text(OWN_DISK)} --raft three:1 "
    "--internal three:2"
)


def with_leader(**fields):
    return {1: VoterStatus(is_leader=True, **fields), 2: FOLLOWER}


def commands(problem):
    return [" ".join(step.command) for step in problem.steps if step.command]


@pytest.mark.parametrize(
    ("own", "others", "ending"),
    [
        (AUTOMATIC, with_leader(), "which joins the quorum by itself"),
        (
            AUTOMATIC,
            with_leader(objection=AUTO_JOIN_DISABLED_TEXT),
            "run the commands that it prints",
        ),
        (MANUAL, with_leader(), "run the commands that it prints"),
        (MANUAL, {1: INTACT, 2: INTACT}, "run the commands that it prints"),
    ],
)
def test_with_a_majority_a_damaged_voter_only_joins_again(own, others, ending):
    steps = replace_controller_steps(own, others, is_running=False)
    assert [step.action for step in steps] == ["empty_folder", "start_node"]
    assert steps[-1].text.endswith(ending)


@pytest.mark.parametrize(
    ("others", "first", "command"),
    [
        ({1: INTACT, 2: SILENT}, "start controller 2 ", "controller' on controller 1"),
        ({1: SILENT, 2: SILENT}, "start controller 1 and 2", "'ottla recover brokers'"),
        ({1: EMPTY, 2: INTACT}, "stop all nodes", "controller' on controller 2"),
        ({1: INTACT}, "stop all nodes", "controller' on controller 1"),
        ({1: VoterStatus(is_leader=True, needs_voter=True)}, "stop all nodes", "on controller 1"),
        ({1: EMPTY, 2: EMPTY}, "stop all nodes", "'ottla recover brokers'"),
        ({}, "stop all nodes", "'ottla recover brokers'"),
    ],
)
def test_without_a_majority_no_folder_is_emptied_first(others, first, command):
    text = remedy_text(replace_controller_steps(AUTOMATIC, others, is_running=False))
    assert text.startswith(first)
    assert command in text


def test_a_running_voter_that_the_leader_needs_is_not_stopped_first():
    others = {**with_leader(), 2: SILENT}
    assert replace_controller_steps(AUTOMATIC, others, is_running=True)[0].node_ids == (2,)


@pytest.mark.parametrize("own", [MANUAL, AUTOMATIC])
@pytest.mark.parametrize(
    ("leader", "expected"),
    [
        ({"voter_directory_id": OTHER_DISK}, [REMOVE, ADD]),
        ({"voter_directory_id": b""}, [ADD]),
        ({"voter_directory_id": OTHER_DISK, "voter_responds": True}, []),
    ],
)
def test_a_former_voter_gets_commands_that_spare_a_running_voter(own, leader, expected):
    problem = non_voter_problem(own, NonVoter(OWN_DISK, was_voter=True), with_leader(**leader))
    assert commands(problem) == expected
    assert not expected or str(problem).endswith(f"to make it one: {ADD}")


def test_an_empty_controller_gets_no_command_if_it_joins_by_itself():
    others = with_leader(voter_directory_id=OTHER_DISK)
    assert non_voter_problem(AUTOMATIC, NonVoter(OWN_DISK), others) is None
    assert commands(non_voter_problem(MANUAL, NonVoter(OWN_DISK), others)) == [REMOVE, ADD]


def test_a_folder_of_another_quorum_is_emptied_and_never_added():
    node = NonVoter(OWN_DISK, was_voter=True, belongs_to_other_quorum=True)
    steps = non_voter_problem(MANUAL, node, with_leader()).steps
    assert [step.action for step in steps] == ["stop_node", "empty_folder", "start_node"]


@pytest.mark.parametrize("own", [MANUAL, AUTOMATIC])
def test_without_its_mount_a_voter_is_removed_only_as_an_alternative(own):
    others = with_leader(voter_directory_id=OTHER_DISK, missing_mount_point="/mnt")
    problem = non_voter_problem(own, NonVoter(OWN_DISK), others)
    assert [step.path for step in problem.steps if step.action == "mount_disk"] == ["/mnt"]
    assert commands(problem) == [REMOVE]
    assert problem.steps[-1].condition
