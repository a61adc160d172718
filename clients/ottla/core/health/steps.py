"""The steps of a remedy. Pure.

A remedy is a list of steps that is computed from the state and the settings of the cluster. Each
step is a command with all its arguments, or a named manual action. `ottla doctor`, the web console,
the logs and the status of a blocked placement goal all print the same steps with `remedy_text`.
Tests execute the steps (SAFETY.md, rule 63).

An operator follows the steps in order. A step with a `condition` begins an alternative, which
applies only if the steps before it are impossible:

    start broker 3; if it is gone for good, run 'ottla broker remove 3'
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from typing import Any


class Action(StrEnum):
    """What a step does. Later releases can add actions."""

    RUN = "run"
    """Run the step's command."""
    START_NODE = "start_node"
    STOP_NODE = "stop_node"
    RESTART_NODE = "restart_node"
    REPLACE_NODE = "replace_node"
    """Start a node with the id of one that is gone for good, on an empty disk."""
    RECOVER_QUORUM = "recover_quorum"
    """Run `ottla recover` for stopped nodes: on the step's controller, or else from the brokers."""
    UPGRADE_NODE = "upgrade_node"
    CHANGE_SETTINGS = "change_settings"
    """Edit the settings file of a node or a client."""
    EMPTY_FOLDER = "empty_folder"
    DELETE_FILES = "delete_files"
    """Delete a file or folder that Ottla has set aside. The node keeps running."""
    MOUNT_DISK = "mount_disk"
    ENLARGE_DISK = "enlarge_disk"
    """Make more bytes or inodes free, without touching the files of Ottla."""
    REPAIR_DISK = "repair_disk"
    REPAIR_NETWORK = "repair_network"
    REPAIR_HOST = "repair_host"
    """Correct the clock, the limits or the certificates of a machine."""
    REPAIR_ARCHIVE = "repair_archive"
    ADD_BROKER = "add_broker"
    CHANGE_CLIENTS = "change_clients"
    WAIT = "wait"
    """Do nothing. The problem ends by itself, or when another reported problem is solved."""
    INVESTIGATE = "investigate"
    """Look for the cause, because no safe step is known."""


@dataclass(frozen=True, slots=True)
class Step:
    """One thing that an operator does. Build it with `command_step` or `manual_step`."""

    action: str = Action.INVESTIGATE.value
    """A value of `Action`."""
    text: str = ""
    """A clause for people: lower case, without a final full stop. It includes the command."""
    command: tuple[str, ...] = ()
    """The words of the command, which begin with "ottla". Empty for a manual action."""
    node_ids: tuple[int, ...] = ()
    """The nodes that the action concerns, or on whose machines the command runs."""
    path: str = ""
    """The folder or file that the action concerns."""
    condition: str = ""
    """If not empty, the step begins an alternative, such as "if it is gone for good"."""
    loses_records: bool = False

    def only_if(self, condition: str) -> Step:
        """Return a copy of this step that begins an alternative remedy under `condition`."""
        return replace(self, condition=condition)


def command_step(
    text: str, *words: str | int, node_ids: Iterable[int] = (), loses_records: bool = False
) -> Step:
    """Return a step that runs `ottla` with these words. The command replaces "{}" in `text`."""
    command = ("ottla", *map(str, words))
    return Step(
        Action.RUN.value,
        text.replace("{}", f"'{shlex.join(command)}'", 1),
        command,
        tuple(sorted(node_ids)),
        loses_records=loses_records,
    )


def manual_step(
    action: Action,
    text: str,
    *,
    node_ids: Iterable[int] = (),
    path: str = "",
    loses_records: bool = False,
) -> Step:
    """Return a step for which Ottla has no command."""
    return Step(
        action.value, text, node_ids=tuple(sorted(node_ids)), path=path, loses_records=loses_records
    )


def split_alternatives(steps: Iterable[Step]) -> list[list[Step]]:
    """Split the steps of a remedy into its alternatives, the preferred one first."""
    groups: list[list[Step]] = []
    for step in steps:
        if step.condition or not groups:
            groups.append([])
        groups[-1].append(step)
    return groups


def remedy_text(steps: Iterable[Step]) -> str:
    """Return the steps as one text for people."""
    texts = []
    for alternative in split_alternatives(steps):
        text = ", then ".join(step.text for step in alternative)
        condition = alternative[0].condition
        texts.append(f"{condition}, {text}" if condition else text)
    return "; ".join(texts)


def steps_as_json(steps: Iterable[Step]) -> list[dict[str, object]]:
    """Return the steps as JSON objects. Empty fields are left out."""
    return [{name: value for name, value in asdict(step).items() if value} for step in steps]


def steps_from_json(listed: Sequence[Mapping[str, Any]]) -> tuple[Step, ...]:
    """Return the steps that `steps_as_json` has written. Unknown fields are ignored.

    Raises ValueError, KeyError or TypeError if `listed` is not a list of steps, or if a command
    would run another program than `ottla`.
    """
    steps = tuple(
        Step(
            action=printable(fields["action"]),
            text=printable(fields["text"]),
            command=tuple(map(printable, fields.get("command", ()))),
            node_ids=tuple(map(int, fields.get("node_ids", ()))),
            path=printable(fields.get("path", "")),
            condition=printable(fields.get("condition", "")),
            loses_records=bool(fields.get("loses_records")),
        )
        for fields in listed
    )
    if any(step.command and (step.command[0] != "ottla" or not step.command[1:]) for step in steps):
        raise ValueError("a step has a command that is not one of ottla")
    return steps


def printable(value: object) -> str:
    """Return a node's text with "?" for each character that could control the terminal."""
    return "".join(character if character.isprintable() else "?" for character in str(value))
