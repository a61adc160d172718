"""Builds the operator steps that the remedies of several problems share. Pure.

A *remedy* is the list of steps (steps.py) that Ottla suggests to an operator for a problem.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import Final

from ottla.core.health.steps import Action, Step, command_step, manual_step

TOPICS_MAX: Final = 3
PARTITIONS_MAX: Final = 20
"""A remedy lists at most `TOPICS_MAX` topics, and this many partitions of each.

The remaining ones appear in a later report.
"""
RECOVERED_TOPIC_SUFFIX: Final = "-recovered"
_TOPIC_NAME_LENGTH_MAX: Final = 249

LIMIT_CONNECTIONS_STEP: Final = manual_step(
    Action.CHANGE_CLIENTS,
    "stop the client that opens too many connections, or lower max.connections.per.ip",
)


def broker_list_text(broker_ids: Iterable[int]) -> str:
    ids = sorted(broker_ids)
    return f"broker{'' if len(ids) == 1 else 's'} {', '.join(map(str, ids))}"


def inspection_step(text: str, *words: str | int) -> Step:
    """Return a step that runs a read-only `ottla` command, whose output the operator must judge."""
    return replace(command_step(text, *words), action=Action.INVESTIGATE.value)


def start_brokers_step(broker_ids: Collection[int]) -> Step:
    return manual_step(
        Action.START_NODE, f"start {broker_list_text(broker_ids)}", node_ids=broker_ids
    )


def restart_step(*broker_ids: int) -> Step:
    text = f"restart {broker_list_text(broker_ids)}"
    return manual_step(Action.RESTART_NODE, text, node_ids=broker_ids)


def raise_file_limit_step(process_id: int, limit: int) -> Step:
    """Return the step that doubles the limit of open files of a running process."""
    return manual_step(
        Action.REPAIR_HOST,
        f"raise the limit with 'prlimit --pid {process_id} --nofile={2 * limit}', and for later "
        "starts with 'ulimit -n'",
    )


def unclean_election_steps(partitions: Iterable[tuple[str, int]], condition: str) -> list[Step]:
    """Return the steps that run unclean elections for exactly these partitions.

    The steps apply only under `condition`. Each command names its partitions, because it would
    otherwise also risk the records of every other partition without a leader.
    """
    options: defaultdict[str, list[str | int]] = defaultdict(list)
    for topic, index in sorted(partitions):
        # Each partition adds two words to the command.
        if len(options[topic]) < 2 * PARTITIONS_MAX:
            options[topic] += ("--partition", index)
    steps = [
        command_step(
            "run {}" if position else "accept the loss with {}",
            *("leader", "elect", "--unclean", "--topic", topic, *options[topic]),
            loses_records=True,
        )
        for position, topic in enumerate([*options][:TOPICS_MAX])
    ]
    return [steps[0].only_if(condition), *steps[1:]] if steps else []


def salvage_steps(path: str, topic: str, node_ids: Collection[int] = ()) -> list[Step]:
    """Return the steps that save the records of a folder or file that is set aside, and delete it.

    "Set aside" means that a broker has moved the data out of a log instead of deleting it. The
    records are replayed into a new topic. Appended to their original topic, they would bring back
    deleted keys and overwrite newer values. The records of an internal topic cannot be replayed.
    """
    delete = manual_step(Action.DELETE_FILES, f"delete {path}", node_ids=node_ids, path=path)
    if topic.startswith("__"):
        text = f"check the groups and transactions, since {topic} cannot be replayed"
        return [manual_step(Action.INVESTIGATE, text), delete]
    target = topic[: _TOPIC_NAME_LENGTH_MAX - len(RECOVERED_TOPIC_SUFFIX)] + RECOVERED_TOPIC_SUFFIX
    create = ("topic", "create", "--partitions", "1", "--if-not-exists")
    if target.startswith("-"):
        target = f"_{target[1:]}"  # the command would read it as an option
    return [
        command_step("run {}", *create, target),
        command_step(
            "save the records with {}", "log", "replay", path, "--to", target, node_ids=node_ids
        ),
        delete,
    ]
