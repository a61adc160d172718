"""Submits a reassignment goal, such as draining a broker, and waits until it is reached.

A *goal* is a desired placement of replicas. The controller stores it, and plans and runs the moves
by itself, so they continue if the command is stopped.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from ottla.cli.moves.move_progress import MoveError, move_progress
from ottla.cli.moves.plan_output import plan_json, show_done, show_plan
from ottla.cli.terminal.output import print_json, suggest
from ottla.core.levels import Level
from ottla.protocol.calls.moves import Goal, GoalStatus
lazy from ottla.client.admin import Admin
lazy from ottla.core.reassignment.planner import Change

POLL_SECONDS: Final = 0.5


def require_goal_support(admin: Admin) -> None:
    """Raise MoveError if the cluster does not support goals."""
    if not admin.has_goals():
        raise MoveError(
            f"this command needs an Ottla cluster with metadata.version {Level.GOALS} or higher: "
            "see 'ottla upgrade status'. For Apache Kafka, use kafka-reassign-partitions"
        )


def run_goal(
    admin: Admin, goal: Goal, rate: int | None, *, dry_run: bool, detach: bool, json_output: bool
) -> None:
    """Submit the goal, show its plan and its progress, and print the result."""
    changes = admin.set_goals([goal], rate=rate, validate_only=dry_run)
    if json_output:
        if dry_run or detach:
            print_json(plan_json(changes))
    elif changes:
        show_plan(changes)
    elif dry_run:
        suggest(
            "No further move would begin at once. 'ottla reassign status' shows those that run."
        )
    if dry_run:
        return
    if not detach:
        show_done(*wait_for(admin, [goal], changes), json_output=json_output)
    elif not json_output:
        suggest(f"The cluster has the goal to {goal}: 'ottla reassign status' shows the progress.")


def wait_for(
    admin: Admin, goals: Sequence[Goal], changes: Sequence[Change] = ()
) -> tuple[int, int]:
    """Wait until all goals are reached, and return how many partitions and bytes have moved.

    Raises MoveError if a goal is withdrawn or replaced, or stays blocked.
    """
    total_count, total_bytes = len(changes), sum(change.bytes_to_move for change in changes)
    with move_progress() as display:
        while active_statuses := _unreached_goal_statuses(admin, goals):
            progresses = [
                status.progress for status in active_statuses if status.progress is not None
            ]
            if len(progresses) == len(active_statuses):
                partitions_left = sum(progress.partitions_left for progress in progresses)
                bytes_left = sum(progress.bytes_left for progress in progresses)
                total_count, total_bytes = (
                    max(total_count, partitions_left),
                    max(total_bytes, bytes_left),
                )
                display.show(
                    total_bytes - bytes_left,
                    total_bytes,
                    total_count - partitions_left,
                    total_count,
                )
                display.explain(progresses)
            time.sleep(POLL_SECONDS)
        if total_count:
            display.show(total_bytes, total_bytes, total_count, total_count)
    return total_count, total_bytes


def _unreached_goal_statuses(admin: Admin, goals: Sequence[Goal]) -> list[GoalStatus]:
    """Return the statuses of the goals that are not reached yet.

    Raises MoveError if one of the goals was withdrawn or replaced.
    """
    statuses = {status.goal: status for status in admin.move_status().goals}
    for goal in goals:
        if goal not in statuses:
            reason = "another goal has replaced it" + (
                ", or the topic is deleted" if goal.topic else ""
            )
        elif statuses[goal].state == "withdrawn":
            reason = "somebody has cancelled it, or has reassigned one of its partitions"
        else:
            continue
        raise MoveError(f"the goal to {goal} is not reached: {reason}")
    return [statuses[goal] for goal in goals if statuses[goal].state != "reached"]
