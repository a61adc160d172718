"""Diagnoses why a running controller is not a voter of the Raft quorum, and how to repair that.

The result is a `Problem`: the cause, and the steps that an operator should take (the *remedy*). A
voter is identified by its node id and the directory id of its metadata folder (its *disk*).

    the other controllers report               the remedy
    that its disk is not mounted               mount the disk
    a running voter with its node id           stop this controller
    no leader                                  start them, or recover the quorum
    a voter with its id and another disk       remove that voter, then add this one
    no voter with its id                       add this one

With controller.quorum.auto.join.enable, a controller with an empty folder needs no operator, and
auto_join.py reports what it waits for. A former voter whose disk was replaced or removed in the
quorum never rejoins by itself, because an operator must decide which disk is the right one.

In this module, `others` maps each other controller to the status that it has reported, or to the
reason why it has reported none.
"""

from __future__ import annotations

from dataclasses import dataclass

from controller.quorum import remedies
from controller.quorum.remedies import ControllerStatusesById, LocalControllerSettings
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Step
from ottla.core.identifiers import Uuid, uuid_text


@dataclass(frozen=True, slots=True)
class NonVoter:
    """The state of a running controller that the quorum does not count as a voter."""

    directory_id: Uuid
    was_voter: bool = False
    """Whether this controller's own log still lists it as a voter."""
    belongs_to_other_quorum: bool = False
    """Whether the folder was formatted for a new cluster, or a recovery has replaced its quorum."""


def missing_mount_point(others: ControllerStatusesById) -> str:
    """Return where the disk of this controller is missing, or an empty string."""
    if (leader := remedies.find_leader_status(others)) is not None:
        return leader.missing_mount_point
    statuses = remedies.responding_statuses(others).values()
    return max((status.missing_mount_point for status in statuses), default="")


def missing_mount_problem(
    own: LocalControllerSettings, others: ControllerStatusesById
) -> Problem | None:
    """Return the problem of a controller whose disk is not mounted, or None. Pure."""
    if not (mount_point := missing_mount_point(others)):
        return None
    steps = remedies.mount_disk_steps(own.node_id, mount_point)
    if (leader := remedies.find_leader_status(others)) is not None and leader.voter_directory_id:
        removal = remedies.remove_voter_step(own.node_id, leader.voter_directory_id)
        steps.append(removal.only_if("if the node is to do without that disk"))
    return Problem.with_steps(
        ProblemKind.DIRECTORY_MISSING,
        f"no disk is mounted at {mount_point}, so {own.folder} lacks the metadata of controller "
        f"{own.node_id}",
        *steps,
    )


def non_voter_problem(
    own: LocalControllerSettings, node: NonVoter, others: ControllerStatusesById
) -> Problem | None:
    """Return the problem of a controller that is no voter, or None if it joins by itself. Pure."""
    if (problem := missing_mount_problem(own, others)) is not None:
        return problem
    cause = f"node {own.node_id} is no voter of the controller quorum"
    leader = remedies.find_leader_status(others)
    if leader is not None and leader.voter_responds:
        cause += ", because another process with its node.id is"
        return _not_a_voter_problem(cause, [remedies.stop_node_step(own.node_id)])
    if not node.was_voter and own.joins_by_itself(others):
        return None
    if node.belongs_to_other_quorum:
        cause += f", because {own.folder} was formatted again, or is older than a recovery"
        steps = [remedies.stop_node_step(own.node_id), *remedies.rejoin_steps(own, others)]
        return _not_a_voter_problem(cause, steps)
    if leader is None:
        responding = remedies.responding_statuses(others)
        silent = others.keys() - responding.keys()
        waits_for_majority = not any(status.has_caught_up for status in responding.values())
        steps = remedies.steps_requiring_majority(others, [])
        if steps and waits_for_majority and not node.was_voter:
            return Problem.with_steps(
                ProblemKind.NO_QUORUM, f"{cause}, which has no leader", *steps
            )
        return _not_a_voter_problem(
            f"{cause}, and finds no leader", [remedies.start_controllers_step(silent)]
        )
    steps = [remedies.add_voter_step(own, node.directory_id)]
    if voter_directory_id := leader.voter_directory_id:
        if voter_directory_id == node.directory_id:
            return None  # it has just been added
        if node.was_voter:
            cause += f", because directory {uuid_text(voter_directory_id)} has replaced its disk"
        steps.insert(0, remedies.remove_voter_step(own.node_id, voter_directory_id))
    return _not_a_voter_problem(cause, steps)


def _not_a_voter_problem(cause: str, steps: list[Step]) -> Problem:
    return Problem.with_steps(ProblemKind.NOT_A_VOTER, cause, *steps)
