"""`ottla reassign rebalance | plan | apply | status | cancel | disks | give-up`.

A *move* is the reassignment of one partition. A *goal* is a desired placement, such as "rebalance"
or "drain broker 3", for which the controller plans and runs the moves by itself.

Before a move removes a replica, another replica must prove that it has all committed records. If
none can, the move is blocked. `give-up` accepts the possible loss, so that the move can end.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Annotated

import typer

from ottla.cli.moves.plan_output import ids_text, plan_json, show_done, show_plan
from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.terminal.output import note, print_json, print_table, say, suggest, visible
from ottla.core.errors import ConfigError, ProtocolError
from ottla.core.text.units import bytes_text, exact_bytes_text
lazy from ottla.cli.moves.cluster_layout import (
    check_all_topics_visible,
    layout_of,
    parse_ids,
    plan_for,
)
lazy from ottla.cli.moves.disk_moves import (
    DiskLimits,
    note_disk_moves,
    read_broker_logs,
    read_disk_limits,
    select_disk_moves,
    show_disk_moves,
)
lazy from ottla.cli.moves.goals import require_goal_support, run_goal
lazy from ottla.cli.moves.move_progress import waiting_and_blocked_lines
lazy from ottla.cli.moves.moving import carry_out
lazy from ottla.client.admin import Admin
lazy from ottla.client.inspection.plan_basis import unchanged_topics
lazy from ottla.client.reassignments import OngoingReassignment
lazy from ottla.core.health.problems import named
lazy from ottla.core.reassignment.plan_file import parse_plan, plan_text
lazy from ottla.core.reassignment.planner import Wishes
lazy from ottla.core.reassignment.progress import Copying, copied
lazy from ottla.core.text.text_files import read_text_file
lazy from ottla.core.text.units import parse_rate
lazy from ottla.protocol.calls.moves import Goal, MoveStatus

app = typer.Typer(no_args_is_help=True)

TopicsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--topic", "-t", metavar="TOPIC", help="Only this topic. Repeatable. Default: all."
    ),
]
PartitionsOption = Annotated[
    list[int] | None,
    typer.Option(
        "--partition", min=0, help="Only this partition. Requires one --topic. Repeatable."
    ),
]
ThrottleOption = Annotated[
    str | None,
    typer.Option(
        "--throttle",
        metavar="RATE",
        help=(
            "Bytes per second that each broker may send and receive for the move, for "
            "example 50MB/s. The limit is removed when the move ends."
        ),
    ),
]
DetachOption = Annotated[
    bool, typer.Option("--detach", help="State the goal, but do not wait for it.")
]


@app.callback()
def reassign() -> None:
    """Move partitions to other brokers or disks."""


@app.command()
def rebalance(
    throttle: ThrottleOption = None,
    detach: DetachOption = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Spread all replicas and preferred leaders evenly over the brokers and racks.

    If you stop the command, the cluster continues.

    Example:

      ottla reassign rebalance --throttle 50MB/s
    """
    dry_run = not is_executed(dry_run, execute, by_default=True)
    rate = parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        require_goal_support(admin)
        run_goal(
            admin, Goal("rebalance"), rate, dry_run=dry_run, detach=detach, json_output=json_output
        )


@app.command()
def plan(
    brokers: Annotated[
        str | None,
        typer.Option(
            "--brokers",
            metavar="ID,…",
            help="Brokers that may have replicas. Default: all live brokers.",
        ),
    ] = None,
    topics: TopicsOption = None,
    drain: Annotated[
        list[int] | None,
        typer.Option(
            "--drain",
            metavar="BROKER",
            min=0,
            help="Only move partitions off this broker. Repeatable.",
        ),
    ] = None,
    replication_factor: Annotated[
        int | None,
        typer.Option(
            "--replication-factor", "-r", min=1, help="Default: each partition keeps its own."
        ),
    ] = None,
    out: Annotated[
        Path | None,
        typer.Option(
            "--out",
            "-o",
            metavar="FILE",
            help="Write the plan to a file, in the format of Kafka's kafka-reassign-partitions.",
        ),
    ] = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Plan a balanced assignment of replicas and leaders that moves few bytes.

    Each topic is spread over the brokers that have space, and each partition over the racks.
    The command changes nothing.

    Examples:

      ottla reassign plan --out plan.json

      ottla reassign plan --topic orders --brokers 2,3,4

      ottla reassign plan --drain 3 --out plan.json
    """
    named_ids = None if brokers is None else parse_ids(brokers, "--brokers")
    with common.admin(bootstrap) as admin:
        layout = layout_of(admin)
        if not topics:
            excluded_ids = () if named_ids is None else {*layout.live_ids} - named_ids
            check_all_topics_visible(admin, layout, [*(drain or ()), *excluded_ids])
    if layout.undescribable_topics and not topics:
        note("warning: the plan leaves out the topics that you may not describe.")
    if named_ids is not None:
        layout = replace(layout, drained=frozenset())
    ids = (frozenset(layout.live_ids) if named_ids is None else named_ids) - {*(drain or ())}
    # `Wishes` are the planner's options. With `keep`, only replicas that must move are moved.
    wishes = Wishes(replication_factor, keep=bool(drain))
    changes = plan_for(layout, topics or (), ids, wishes)
    if out is not None:
        targets = {(change.topic, change.index): change.after for change in changes}
        try:
            out.write_text(plan_text(targets), encoding="utf-8")
        except OSError as error:
            raise ConfigError(f"cannot write {out}: {error.strerror}") from None
    if json_output:
        print_json(plan_json(changes))
        return
    show_plan(changes)
    if out is not None and changes:
        suggest(f"The plan is in {out}: 'ottla reassign apply {out}' applies it.")


@app.command()
def apply(
    file: Annotated[Path, typer.Argument(metavar="PLAN", help="A file of 'ottla reassign plan'.")],
    throttle: ThrottleOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    yes: YesOption = False,
) -> None:
    """Apply a plan and show its progress in bytes.

    The whole plan is checked before anything moves.
    You can stop the command at any time: the cluster continues the move. Run the same command
    again to see the progress. Plans of Kafka's kafka-reassign-partitions work too.

    Examples:

      ottla reassign apply plan.json

      ottla reassign apply plan.json --throttle 50MB/s
    """
    execute = is_executed(dry_run, execute, by_default=True)
    targets = parse_plan(read_text_file(file))
    rate = parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        require_goal_support(admin)
        changes = admin.reassign(targets, rate=rate, validate_only=True)
    if shrinking := [
        f"{change.topic}-{change.index}"
        for change in changes
        if len(change.after) < len(change.before)
    ]:
        warning = (
            f"warning: the plan lowers the replication factor of {named('partition', shrinking)}."
        )
        if execute and must_ask(yes):
            topics = {topic for topic, _ in targets}
            with common.admin(bootstrap) as admin, unchanged_topics(admin, topics):
                confirm([warning], "Apply it")
        else:
            note(warning)
    if execute:
        run_plan(targets, throttle, bootstrap, json_output=json_output)
    elif json_output:
        print_json(plan_json(changes))
    else:
        show_plan(changes)


def run_plan(
    targets: dict[tuple[str, int], tuple[int, ...]],
    throttle: str | None,
    bootstrap: str | None,
    *,
    json_output: bool,
) -> None:
    """Apply a plan and print the result."""
    rate = parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        moved_bytes = carry_out(admin, targets, rate) if targets else 0
    show_done(len(targets), moved_bytes, json_output=json_output)


def parse_throttle(text: str | None) -> int | None:
    if text is None:
        return None
    rate = parse_rate(text)
    if rate is None:
        raise typer.BadParameter(
            f"expected bytes a second, as in 50MB/s, not '{text}'", param_hint="--throttle"
        )
    return rate


@app.command()
def status(bootstrap: BootstrapOption = None, json_output: JsonOption = False) -> None:
    """Show the goals, the running reassignments, and what they wait for.

    Example:

      ottla reassign status
    """
    with common.admin(bootstrap) as admin:
        ongoing = admin.list_reassignments()
        logs = read_broker_logs(admin)
        move_status = admin.move_status() if not json_output and admin.has_goals() else None
    rows = []
    for reassignment in ongoing:
        original_replicas = tuple(
            broker for broker in reassignment.replicas if broker not in reassignment.adding
        )
        rows.append(
            (
                reassignment,
                *copied(
                    logs.sizes,
                    Copying(
                        reassignment.topic,
                        reassignment.index,
                        reassignment.adding,
                        original_replicas,
                    ),
                ),
            )
        )
    if json_output:
        print_json(
            [
                {
                    "topic": reassignment.topic,
                    "partition": reassignment.index,
                    "replicas": [*reassignment.target],
                    "adding": [*reassignment.adding],
                    "removing": [*reassignment.removing],
                    "bytes_copied": copied_bytes,
                    "bytes_in_all": total_bytes,
                }
                for reassignment, copied_bytes, total_bytes in rows
            ]
        )
        note_disk_moves(logs.moves)
        return
    if move_status is not None:
        _show_goals(move_status)
    if rows:
        _show_reassignments(rows)
    if logs.moves:
        show_disk_moves(logs.moves)
    if not rows and not logs.moves:
        say("No partition is being reassigned.")


def _show_reassignments(rows: Sequence[tuple[OngoingReassignment, int, int]]) -> None:
    """Print a table of reassignments. Each row is (reassignment, copied bytes, total bytes)."""
    print_table(
        ["Topic", "#Partition", "Replicas then", "Adding", "Removing", "#Copied", "#Of"],
        [
            [
                reassignment.topic,
                str(reassignment.index),
                ids_text(reassignment.target),
                ids_text(reassignment.adding),
                ids_text(reassignment.removing),
                bytes_text(copied_bytes),
                bytes_text(total_bytes),
            ]
            for reassignment, copied_bytes, total_bytes in rows
        ],
    )


def _show_goals(move_status: MoveStatus) -> None:
    progresses = [move_status.moves]
    for status in move_status.goals:
        if status.state != "active":
            continue
        line = f"Goal: {status.goal}" + (
            f" at {exact_bytes_text(status.rate)}/s" if status.rate else ""
        )
        if (progress := status.progress) is not None:
            progresses.append(progress)
            line += (
                f", with {progress.partitions_left} partitions and "
                f"{bytes_text(progress.bytes_left)} left"
            )
        say(f"{line}.")
    for line in waiting_and_blocked_lines(progresses):
        suggest(line)


@app.command()
def cancel(
    topics: TopicsOption = None,
    indexes: PartitionsOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Withdraw the goals, and cancel running reassignments.

    The partitions keep their previous replicas. With --topic, only the goals that move these topics
    are withdrawn. With --partition, a goal is withdrawn only if it would undo the cancellation,
    which --dry-run does not show.

    Examples:

      ottla reassign cancel

      ottla reassign cancel --topic orders

      ottla reassign cancel --topic orders --partition 0
    """
    if indexes and len(topics or ()) != 1:
        raise typer.BadParameter("name the one topic with --topic", param_hint="--partition")
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        require_goal_support(admin)
        if unmoving_topics := set(topics or ()) - {
            topic for topic, _ in _moving_partitions(admin, topics)
        }:
            admin.describe_topics(
                sorted(unmoving_topics)
            )  # Raises an error if a topic's name is mistyped.
        if indexes:
            goals = _active_goals(admin)
        else:
            goals = admin.withdraw_goals(topics or (), validate_only=not execute)
        ongoing = [
            key for key in _moving_partitions(admin, topics) if not indexes or key[1] in indexes
        ]
        refused = admin.cancel_reassignments(ongoing) if ongoing and execute else {}
        if indexes and goals:
            # While cancelling, the controller has withdrawn each goal that would restart the moves.
            # Find these goals, in order to report them.
            remaining_goals = _active_goals(admin)
            goals = [goal for goal in goals if goal not in remaining_goals]
        cancelled = [key for key in ongoing if key not in refused]
        if cancelled and execute:
            _check_moves_stay_cancelled(admin, cancelled)
        disk_moves = read_broker_logs(admin).moves_of(topics or (), indexes or ())
    note_disk_moves(disk_moves)
    if json_output:
        print_json([{"topic": topic, "partition": index} for topic, index in cancelled])
        _fail_if_refused(refused)
        return
    for goal in goals:
        say(f"{'Withdrew' if execute else 'Would withdraw'} the goal to {goal}.")
        if goal.kind in ("drain", "remove"):
            suggest(f"It receives no new replicas until 'ottla broker fill {goal.broker_id}'.")
    if ongoing:
        count = f"{len(cancelled)} of {len(ongoing)}" if refused else len(ongoing)
        subject = "the move of 1 partition" if count == 1 else f"the moves of {count} partitions"
        say(f"{'Cancelled' if execute else 'Would cancel'} {subject}.")
        _fail_if_refused(refused)
    elif disk_moves:
        say("No move was cancelled: this command cancels only moves between brokers.")
    elif indexes:
        say("None of these partitions is being reassigned.")
    elif topics:
        say(f"No partition of {visible(', '.join(topics))} is being reassigned.")
    else:
        say("No partition is being reassigned.")


def _active_goals(admin: Admin) -> list[Goal]:
    """Return the active goals.

    A dry run of withdrawing all goals lists them, and changes nothing.
    """
    return admin.withdraw_goals((), validate_only=True)


def _moving_partitions(admin: Admin, topics: Sequence[str] | None) -> list[tuple[str, int]]:
    ongoing = admin.list_reassignments()
    return [(move.topic, move.index) for move in ongoing if not topics or move.topic in topics]


def _fail_if_refused(refused: Mapping[tuple[str, int], ProtocolError]) -> None:
    """Raise the error of the first partition whose cancellation the cluster refused, if any.

    The cluster also refuses to cancel a move that has just finished. That counts as a failure too,
    because the partition's replicas have moved.
    """
    if len(refused) > 1:
        note(f"Not cancelled: {named('partition', [f'{t}-{i}' for t, i in refused])}.")
    if refused:
        raise next(iter(refused.values()))


def _check_moves_stay_cancelled(admin: Admin, partitions: Sequence[tuple[str, int]]) -> None:
    """Raise ConfigError if one of the cancelled moves has started again."""
    cancelled = set(partitions)
    remaining = [
        move for move in admin.list_reassignments() if (move.topic, move.index) in cancelled
    ]
    if restarted := [f"{move.topic}-{move.index}" for move in remaining if move.adding]:
        raise ConfigError(
            f"the moves of {named('partition', restarted)} have begun again; if healing makes "
            "them, run 'ottla healing pause' first"
        )
    if remaining:
        note(
            f"The unfinished copies of {len(remaining)} partitions are removed once another "
            "replica is checked: 'ottla reassign status' shows them."
        )


@app.command()
def disks(
    broker_id: Annotated[int, typer.Argument(metavar="BROKER", min=0, help="Id of the broker.")],
    target: Annotated[
        str | None,
        typer.Option("--to", metavar="PATH", help="The log directory that receives the replicas."),
    ] = None,
    source: Annotated[
        str | None,
        typer.Option("--from", metavar="PATH", help="Only the replicas in this log directory."),
    ] = None,
    topics: TopicsOption = None,
    indexes: PartitionsOption = None,
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Cancel the selected moves, and delete their copies.")
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Move replicas between the disks of a broker, or cancel such moves.

    The command ends when the broker has stored the request. The replicas keep serving while they
    are copied, and 'ottla reassign status' shows the progress.

    Examples:

      ottla reassign disks 1 --to /disk2/log --topic orders --partition 0

      ottla reassign disks 1 --from /disk1/log --to /disk2/log

      ottla reassign disks 1 --cancel
    """
    if indexes and len(topics or ()) != 1:
        raise typer.BadParameter("name the one topic with --topic", param_hint="--partition")
    if not cancel and (target is None or not (source or topics)):
        raise typer.BadParameter("name the replicas with --from or --topic, and the disk with --to")
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        if not any(
            b.broker_id == broker_id and not b.fenced for b in admin.describe_cluster().brokers
        ):
            raise ConfigError(
                f"broker {broker_id} is not live: 'ottla broker list' shows the brokers"
            )
        paths = select_disk_moves(
            broker_id,
            admin.describe_log_directories([broker_id])[broker_id],
            source=source,
            target=target,
            topics=topics or (),
            indexes=indexes or (),
            cancel=cancel,
            limits=DiskLimits() if cancel else read_disk_limits(admin, broker_id),
        )
        refused = admin.move_between_disks(broker_id, paths) if paths and execute else {}
    accepted = [key for key in paths if key not in refused]
    names = named("partition", [f"{topic}-{index}" for topic, index in accepted])
    if json_output:
        print_json([{"topic": t, "partition": i, "directory": paths[t, i]} for t, i in accepted])
    elif not paths:
        say("No such move is running." if cancel else "No replica has to move.")
    elif accepted and cancel:
        say(f"{'Cancelled' if execute else 'Would cancel'} the move of {names}.")
    elif accepted:
        say(f"{'Moving' if execute else 'Would move'} {names} to {target}.")
        if execute:
            suggest("'ottla reassign status' shows the progress.")
    if len(refused) > 1:
        note(f"Refused: {named('partition', [f'{t}-{i}' for t, i in refused])}.")
    if refused:
        raise next(iter(refused.values()))


@app.command(name="give-up")
def give_up(
    broker_id: Annotated[int, typer.Argument(metavar="BROKER", min=0, help="Id of the broker.")],
    topics: TopicsOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Let blocked moves end, although a broker may have the only copy of some records.

    Use this only if the broker's disks are lost for good, or you do not need its folders that end
    in -diverged. The command only shows what may be lost, unless you add --execute.

    Example:

      ottla reassign give-up 3 --topic orders
    """
    execute = is_executed(dry_run, execute, by_default=False)
    with common.admin(bootstrap) as admin:
        require_goal_support(admin)
        losses = [
            loss for loss in admin.move_losses(broker_id) if not topics or loss.topic in topics
        ]
        lines = [f"{loss.topic}-{loss.partition} may lose {loss.records}." for loss in losses]
        if execute and must_ask(yes):
            with unchanged_topics(admin, {loss.topic for loss in losses}):
                confirm(lines, f"Give up these records of broker {broker_id}")
        partitions = [(loss.topic, loss.partition) for loss in losses]
        admin.give_up_replicas(broker_id, partitions, validate_only=not execute)
        hosted_partitions = set(admin.broker_holdings(broker_id).partitions)
    replicas = [f"{loss.topic}-{loss.partition}" for loss in losses if loss.folder is None]
    if execute and hosted_partitions.intersection(replicas):
        raise ConfigError("a partition has changed meanwhile, and keeps its replica: try again")
    if json_output:
        print_json({"broker": broker_id, "losses": [*map(asdict, losses)], "executed": execute})
    elif not losses:
        say(f"No move waits for the records of broker {broker_id}.")
    else:
        kind = "replicas" if len(replicas) == len(losses) else "records"
        result = f"These {kind} are given up." if execute else "Add --execute to accept that."
        say("\n".join([*lines, result]))
        if execute and any(loss.records.startswith("the damaged ") for loss in losses):
            suggest(
                "Consumers still wait at damaged offsets: 'ottla doctor' shows how to skip them."
            )
