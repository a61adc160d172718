"""Prints the plan and the result of a partition reassignment, as text or as JSON."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ottla.cli.terminal.backup_view import counted
from ottla.cli.terminal.output import print_json, print_table, say
from ottla.core.text.units import bytes_text
lazy from ottla.core.reassignment.planner import Change


def ids_text(ids: Sequence[int]) -> str:
    return ", ".join(str(broker) for broker in ids) or "none"


def show_plan(changes: Sequence[Change]) -> None:
    """Print a table of the planned changes, and a sentence with their total size."""
    if not changes:
        say("Nothing to do: the replicas and leaders are where they should be.")
        return
    print_table(
        ["Topic", "#Partition", "Replicas now", "Replicas then", "Added", "Removed", "#To move"],
        [
            [
                change.topic,
                str(change.index),
                ids_text(change.before),
                ids_text(change.after),
                ids_text(change.added),
                ids_text(change.removed),
                bytes_text(change.bytes_to_move),
            ]
            for change in changes
        ],
    )
    added = sum(len(change.added) for change in changes)
    say(
        f"The plan changes {counted(len(changes), 'partition')} and copies "
        f"{counted(added, 'replica')}: "
        f"{bytes_text(sum(change.bytes_to_move for change in changes))} to move."
    )


def plan_json(changes: Sequence[Change]) -> list[dict[str, Any]]:
    return [
        {
            "topic": change.topic,
            "partition": change.index,
            "before": [*change.before],
            "after": [*change.after],
            "bytes_to_move": change.bytes_to_move,
        }
        for change in changes
    ]


def show_done(count: int, moved_bytes: int, *, json_output: bool) -> None:
    if json_output:
        print_json({"partitions": count, "bytes_moved": moved_bytes})
    else:
        say(f"Done: {counted(count, 'partition')} reassigned, {bytes_text(moved_bytes)} moved.")
