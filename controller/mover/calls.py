"""Serves the calls of `ottla.protocol.calls.moves` on the active controller.

Operators set and inspect goals with these calls. The broker that forwards a call has already
authorized it. Parsing and planning grow with the number of partitions, so they run in a thread.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Sequence
from functools import partial

from controller.generated import metadata_pb2 as pb
from controller.metadata.goals import GoalState
from controller.metadata.state import ClusterState
from controller.mover import requests
from controller.mover.disks import DiskReports
from controller.mover.mover import PLANNING_FAILED_OBSTACLE, Mover
from controller.mover.rounds import RoundOutcome
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.reassignment.planner import Change
from ottla.core.text.typed_json import as_json, from_json
from ottla.protocol.calls.moves import (
    Action,
    Arguments,
    Goal,
    GoalStatus,
    Loss,
    MoveStatus,
    Progress,
)
from storage.process.interpreter import compute_in_thread

logger = logging.getLogger(__name__)


async def call_mover(mover: Mover, action: str, arguments_json: str, *, commits: bool) -> str:
    """Run an action of the mover, and return its result as JSON. If `commits` is false, the action
    is a dry run that changes nothing. Raises ProtocolError or ProposalOutcomeUnknown.
    """
    arguments = await compute_in_thread(lambda: from_json(Arguments, json.loads(arguments_json)))
    result: object
    match action:
        case Action.STATUS:
            result = _move_status(mover.state, mover.outcome, has_failed=mover.has_failed)
        case Action.SET_GOALS:
            result = await _set_goals(mover, arguments, commits)
        case Action.WITHDRAW_GOALS:
            result = await _withdraw_goals(mover, arguments, commits)
        case Action.REASSIGN:
            result = await _plan_and_commit(
                mover, requests.reassignment_command, arguments, commits
            )
        case Action.GIVE_UP:
            result = await _accept_broker_data_loss(mover, arguments, commits)
        case _:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "the mover does not know the action")
    return await compute_in_thread(partial(json.dumps, result, default=as_json))


def _move_status(
    state: ClusterState, outcome: RoundOutcome | None, *, has_failed: bool
) -> MoveStatus:
    """Return the status of the operators' goals and of the moves.

    The metadata shows whether a goal has ended. Everything else comes from `outcome`, the result of
    the mover's last planning round.
    """
    progress_by_goal = {} if outcome is None else outcome.goals
    default_progress = (
        Progress(obstacles=(PLANNING_FAILED_OBSTACLE,), is_blocked=True) if has_failed else None
    )
    goals = tuple(
        GoalStatus(
            requests.describe_goal(state, goal),
            goal.state.name.lower(),
            goal.rate,
            progress_by_goal.get(goal, default_progress)
            if goal.state is GoalState.ACTIVE
            else None,
        )
        for goal in state.goals.values()
        if not goal.is_from_healing
    )
    return MoveStatus(goals, Progress() if outcome is None else outcome.moves)


async def _set_goals(mover: Mover, arguments: Arguments, commits: bool) -> Sequence[Change]:
    """Plan a round with the operator's goals, and return the moves that they need."""
    await mover.refresh_disk_reports()
    goals = await compute_in_thread(partial(requests.goals_of, mover.state.copy(), arguments))
    outcome = await mover.run_round(goals, commits=commits)
    if commits:
        logger.info("an operator states the goal to %s", ", ".join(map(str, arguments.goals)))
    return outcome.plan


async def _withdraw_goals(mover: Mover, arguments: Arguments, commits: bool) -> list[Goal]:
    command, goals = requests.goal_withdrawal_command(mover.state, arguments.topics)
    if commits and goals:
        await mover.commit(command, mover.state)
        logger.info("an operator withdraws the goal to %s", ", ".join(map(str, goals)))
    return goals


async def _accept_broker_data_loss(mover: Mover, arguments: Arguments, commits: bool) -> list[Loss]:
    """Remove a broker's leaving replicas and release its set-aside folders, because an operator
    accepts the loss of their records. Returns what may be lost.
    """
    if commits and not arguments.partitions:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "give-up must name its partitions")
    losses = await _plan_and_commit(mover, requests.give_up_replicas_command, arguments, commits)
    for loss in losses if commits else ():
        logger.warning(
            "an operator gives up the replica of %s-%d on broker %s, with %s",
            loss.topic,
            loss.partition,
            arguments.broker_id,
            loss.records,
        )
    command, folder_losses = requests.give_up_folders_command(mover.state, arguments)
    if commits and folder_losses:
        await mover.commit(command, mover.state)
        for loss in folder_losses:
            logger.warning(
                "an operator gives up %s on broker %s", loss.records, arguments.broker_id
            )
    return [*losses, *folder_losses]


async def _plan_and_commit[T](
    mover: Mover,
    request: Callable[[ClusterState, DiskReports, Arguments], tuple[pb.Command, T]],
    arguments: Arguments,
    commits: bool,
) -> T:
    """Build a command with `request` from fresh disk reports, and commit it if `commits` is true.

    Returns the second result of `request`, which describes the command's effects.
    """
    await mover.refresh_disk_reports()
    state, reports = mover.state.copy(), mover.reports()
    command, result = await compute_in_thread(
        lambda: request(state, DiskReports(reports), arguments)
    )
    if commits:
        await mover.commit(command, state)
    return result
