"""Builds the instructions by which an operator repairs a controller or the Raft quorum.

A *remedy* is a list of `Step`s that is reported together with a problem. The right steps depend on
the statuses of the other controllers. With a majority, a damaged controller can rejoin with an
empty folder. Without one, the quorum needs a *recovery*, in which `ottla recover` builds a new
quorum from a surviving copy of the metadata. This module does no I/O.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TypeAlias

from controller.generated import raft_pb2
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.core.identifiers import NIL_UUID, Uuid, uuid_text

ControllerStatusesById: TypeAlias = Mapping[int, raft_pb2.VoterStatus | str]
"""Maps each node id to its status, or to the reason why there is none. A reason continues the words
"controller 2", as in "does not respond at ...".
"""

AUTO_JOIN_SETTING = "controller.quorum.auto.join.enable"
AUTO_JOIN_DISABLED_TEXT = f"does not have {AUTO_JOIN_SETTING}=true"
DISKS_LOST_CONDITION = "if their disks are lost for good and no controller is active"


class DamagedVoterError(ConfigError):
    """The voter must not start. The node adds the remedy, which depends on the other voters."""

    def __init__(self, fault: str) -> None:
        super().__init__(f"{fault}: do not start this voter with these files")
        self.fault = fault


def damaged_file_error(path: str, reason: str) -> DamagedVoterError:
    return DamagedVoterError(f"{path} is damaged ({reason})")


@dataclass(frozen=True, slots=True)
class LocalControllerSettings:
    """The settings of this controller that decide its remedies."""

    node_id: int
    folder: str
    raft: Address
    internal: Address
    has_auto_join: bool

    def joins_by_itself(self, others: ControllerStatusesById) -> bool:
        """Return whether an empty folder becomes a voter without a command."""
        leader = find_leader_status(others)
        return self.has_auto_join and (
            leader is None or leader.objection != AUTO_JOIN_DISABLED_TEXT
        )


def responding_statuses(statuses: ControllerStatusesById) -> dict[int, raft_pb2.VoterStatus]:
    """Return the statuses of the controllers that have responded."""
    return {node_id: status for node_id, status in statuses.items() if not isinstance(status, str)}


def find_leader_status(statuses: ControllerStatusesById) -> raft_pb2.VoterStatus | None:
    """Return the status of the leader, or None if no leader has responded."""
    return next(
        (status for status in responding_statuses(statuses).values() if status.is_leader), None
    )


def start_node_step(node_id: int) -> Step:
    return manual_step(Action.START_NODE, f"start node {node_id}", node_ids=[node_id])


def stop_node_step(node_id: int) -> Step:
    return manual_step(Action.STOP_NODE, f"stop node {node_id}", node_ids=[node_id])


def start_controllers_step(node_ids: Iterable[int] = ()) -> Step:
    """Return the step that starts these controllers, or a majority if their ids are unknown."""
    node_ids = sorted(node_ids)
    if not node_ids:
        return manual_step(Action.START_NODE, "start a majority of the controllers")
    disks = "its own disk" if len(node_ids) == 1 else "their own disks"
    names = " and ".join(map(str, node_ids))
    text = f"start controller {names} with {disks}, or repair the network"
    return manual_step(Action.START_NODE, text, node_ids=node_ids)


def mount_disk_steps(node_id: int, mount_point: str) -> list[Step]:
    """Return the steps for a node that has started before its disk was mounted."""
    text = f"mount its disk or a replacement at {mount_point}"
    mount = manual_step(Action.MOUNT_DISK, text, node_ids=[node_id], path=mount_point)
    return [stop_node_step(node_id), mount, start_node_step(node_id)]


def quorum_recovery_steps(survivor_id: int | None, condition: str = "") -> list[Step]:
    """Return the steps that build a new quorum from a controller, or from the brokers if None.

    The step is manual, because the command needs the files of nodes on other machines.
    """
    command = "'ottla recover brokers' on one controller"
    if survivor_id is not None:
        command = f"'ottla recover controller' on controller {survivor_id}"
    return [
        manual_step(Action.STOP_NODE, "stop all nodes").only_if(condition),
        manual_step(
            Action.RECOVER_QUORUM,
            f"run {command}, with --config and its settings file, or with --data for a local "
            "cluster (it shows its plan first)",
            node_ids=() if survivor_id is None else [survivor_id],
        ),
    ]


def remove_voter_step(node_id: int, directory_id: Uuid | None) -> Step:
    """Return the step that removes a voter.

    The command includes the directory id if it is known. If the command is run late, it then cannot
    remove a replacement disk with the same node id.
    """
    words = ["quorum", "remove-voter", str(node_id)]
    if directory_id is not None and directory_id != NIL_UUID:
        words += ["--directory-id", uuid_text(directory_id)]
    return command_step("remove its other disk from the quorum with {}", *words)


def add_voter_step(own: LocalControllerSettings, directory_id: Uuid) -> Step:
    """Return the step that makes this controller a voter. It must be the last step of a remedy.

    Scripts take the rest of the line after "to make it one: " as the command.
    """
    step = command_step(
        "",
        *("quorum", "add-voter", own.node_id, "--directory-id", uuid_text(directory_id)),
        *("--raft", str(own.raft), "--internal", str(own.internal)),
    )
    return replace(step, text=f"to make it one: {shlex.join(step.command)}")


def rejoin_steps(own: LocalControllerSettings, others: ControllerStatusesById) -> list[Step]:
    """Return the steps that make a stopped controller a voter again, with an empty folder."""
    node_ids = [own.node_id]
    text = f"move the files in {own.folder} elsewhere"
    empty = manual_step(Action.EMPTY_FOLDER, text, node_ids=node_ids, path=own.folder)
    if own.joins_by_itself(others):
        text = f"start node {own.node_id}, which joins the quorum by itself"
        return [empty, manual_step(Action.START_NODE, text, node_ids=node_ids)]
    text = f"start node {own.node_id} with --join, and run the commands that it prints"
    return [empty, manual_step(Action.START_NODE, text, node_ids=node_ids)]


def replace_controller_steps(
    own: LocalControllerSettings, others: ControllerStatusesById, *, is_running: bool
) -> list[Step]:
    """Return the steps for a controller whose files are damaged or lost.

    `others` has an entry for each other controller. That a leader exists does not prove that the
    others form a majority. The leader may depend on this controller, and keeps leading for a moment
    after this controller has stopped.
    """
    # The node must be stopped first only if it is running.
    rejoin = [stop_node_step(own.node_id)] * is_running + rejoin_steps(own, others)
    leader = find_leader_status(others)
    if leader is not None and not (leader.needs_voter or is_running):
        return rejoin
    return steps_requiring_majority(others, rejoin)


def steps_requiring_majority(others: ControllerStatusesById, steps: Sequence[Step]) -> list[Step]:
    """Return `steps`, preceded by what it takes to get a majority without this controller.

    If the other controllers can never be a majority, return the steps of a recovery instead.
    """
    responses = responding_statuses(others)
    intact = sorted(node_id for node_id, status in responses.items() if not status.is_empty)
    silent = sorted(others.keys() - responses.keys())
    count = len(others) + 1
    if 2 * len(intact) > count:
        return [*steps]
    if 2 * (len(intact) + len(silent)) > count:
        recovery = quorum_recovery_steps(min(intact, default=None), DISKS_LOST_CONDITION)
        return [start_controllers_step(silent), *steps, *recovery]
    if intact or not silent:
        return quorum_recovery_steps(min(intact, default=None))
    return [
        *quorum_recovery_steps(silent[0]),
        *quorum_recovery_steps(None, "if its disk is lost too"),
    ]
