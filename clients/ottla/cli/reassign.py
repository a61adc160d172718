"""`ottla reassign plan | apply | status | cancel`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from ottla.cli import common
from ottla.cli.common import BootstrapOption, JsonOption
from ottla.cli.output import print_json, print_table, say, suggest
from ottla.cli.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.core.units import bytes_text

if TYPE_CHECKING:
    from ottla.core.reassignment.planner import Change

app = typer.Typer(no_args_is_help=True)

TopicsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--topic", "-t", metavar="TOPIC", help="Only this topic. Repeatable. Default: all."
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


@app.callback()
def reassign() -> None:
    """Move partitions to other brokers."""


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
    from ottla.cli.cluster_layout import layout_of, parse_ids, plan_for
    from ottla.core.reassignment.plan_file import plan_text
    from ottla.core.reassignment.planner import Wishes

    named = None if brokers is None else parse_ids(brokers, "--brokers")
    with common.admin(bootstrap) as admin:
        layout = layout_of(admin)
    if named is not None:
        layout = replace(layout, drained=frozenset())
    ids = (frozenset(layout.live_ids) if named is None else named) - {*(drain or ())}
    wishes = Wishes(replication_factor, keep=bool(drain))
    changes = plan_for(layout, topics or (), ids, wishes)
    if out is not None:
        targets = {(change.topic, change.index): change.after for change in changes}
        out.write_text(plan_text(targets), encoding="utf-8")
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
) -> None:
    """Apply a plan and show its progress in bytes.

    You can stop the command at any time: the cluster continues the move. Run the same command
    again to see the progress. Plans of Kafka's kafka-reassign-partitions work too.

    Examples:

      ottla reassign apply plan.json

      ottla reassign apply plan.json --throttle 50MB/s
    """
    from ottla.core.reassignment.plan_file import parse_plan
    from ottla.core.text_files import read_text_file

    execute = is_executed(dry_run, execute, by_default=True)
    targets = parse_plan(read_text_file(file))
    if execute:
        run_plan(targets, throttle, bootstrap, json_output=json_output)
        return
    from ottla.cli.cluster_layout import layout_of
    from ottla.core.reassignment.planner import changes_to

    parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        layout = layout_of(admin)
    changes = changes_to(layout.partitions({topic for topic, _ in targets}), targets)
    if json_output:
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
    from ottla.cli.moving import carry_out
    from ottla.core.units import bytes_text

    rate = parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        moved = carry_out(admin, targets, rate) if targets else 0
    if json_output:
        print_json({"partitions": len(targets), "bytes_moved": moved})
    else:
        say(f"Done: {len(targets)} partitions are where they should be, {bytes_text(moved)} moved.")


def parse_throttle(text: str | None) -> int | None:
    from ottla.core.units import parse_rate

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
    """Show the running reassignments and their progress in bytes.

    Example:

      ottla reassign status
    """
    from ottla.cli.cluster_layout import sizes_of
    from ottla.core.reassignment.progress import Copying, copied
    from ottla.core.units import bytes_text

    with common.admin(bootstrap) as admin:
        ongoing = admin.list_reassignments()
        live = [b.broker_id for b in admin.describe_cluster().brokers if not b.fenced]
        sizes = sizes_of(admin, live) if ongoing else {}
    found = []
    for one in ongoing:
        others = tuple(broker for broker in one.replicas if broker not in one.adding)
        found.append((one, *copied(sizes, Copying(one.topic, one.index, one.adding, others))))
    if json_output:
        print_json(
            [
                {
                    "topic": one.topic,
                    "partition": one.index,
                    "replicas": [*one.target],
                    "adding": [*one.adding],
                    "removing": [*one.removing],
                    "bytes_copied": there,
                    "bytes_in_all": whole,
                }
                for one, there, whole in found
            ]
        )
        return
    if not found:
        say("No partition is being reassigned.")
        return
    print_table(
        ["Topic", "#Partition", "Replicas then", "Adding", "Removing", "#Copied", "#Of"],
        [
            [
                one.topic,
                str(one.index),
                ids_text(one.target),
                ids_text(one.adding),
                ids_text(one.removing),
                bytes_text(there),
                bytes_text(whole),
            ]
            for one, there, whole in found
        ],
    )


@app.command()
def cancel(
    topics: TopicsOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Cancel running reassignments. The partitions keep their previous replicas.

    Examples:

      ottla reassign cancel

      ottla reassign cancel --topic orders
    """
    from ottla.cli.move_throttle import MoveThrottle

    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        ongoing = [
            (one.topic, one.index)
            for one in admin.list_reassignments()
            if not topics or one.topic in topics
        ]
        if ongoing and execute:
            admin.alter_reassignments(dict.fromkeys(ongoing))
            MoveThrottle(admin, ongoing).end()
    if json_output:
        print_json([{"topic": topic, "partition": index} for topic, index in ongoing])
    else:
        done = "Cancelled" if execute else "Would cancel"
        say(
            f"{done} the moves of {len(ongoing)} partitions."
            if ongoing
            else "No partition is being reassigned."
        )


def ids_text(ids: Sequence[int]) -> str:
    return ", ".join(str(broker) for broker in ids) or "none"


def show_plan(changes: Sequence[Change]) -> None:
    """Print the table, and a sentence with the total."""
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
        f"{len(changes)} partitions change, {added} replicas are copied: "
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
