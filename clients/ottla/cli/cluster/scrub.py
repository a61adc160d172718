"""`ottla scrub`: find and repair damage on the disks of a running cluster.

A *scrub* reads the logs of a broker from disk and checks them. The broker repairs a damaged range
of offsets from an intact copy, in another replica or in the archive (the cluster's backup storage).
If no intact copy exists, an operator can *give up* the range: its records are then lost, and
consumers skip it.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict
from enum import StrEnum
from functools import partial
from typing import Annotated, Any, Final

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption, TopicArgument
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.terminal.backup_view import counted
from ottla.cli.terminal.help import Group
from ottla.cli.terminal.output import fail, note, print_json, print_table, say, suggest, visible
from ottla.cli.terminal.progress import ProgressLine, bytes_bar
from ottla.core.text.units import bytes_text, time_text
from ottla.protocol.calls.scrub import ScrubStatus, damage_problems

POLL_SECONDS: Final = 0.25
PATIENCE_SECONDS: Final = {"no_copy": 2.0, "waiting": 15.0, "repairing": 120.0, "absent": 30.0}
"""How long the command waits without progress, by the state of a damaged range.

The key "absent" is not such a state. It applies to a broker that stopped reporting its log
directories during the scrub.
"""


class _DefaultToStartGroup(Group):
    """A command group that runs `start` if the user types no subcommand."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        is_start = not args or (args[0].startswith("-") and args[0] not in ("-h", "--help"))
        if is_start and not ctx.resilient_parsing:
            args = ["start", *args]
        return super().parse_args(ctx, args)


class Marker(StrEnum):
    """The outcome to assume for a transaction whose commit or abort marker is lost."""

    COMMIT = "commit"
    ABORT = "abort"


app = typer.Typer(
    cls=_DefaultToStartGroup,
    help="Find and repair damage on the brokers' disks. Without a command: start.",
)

TopicOption = Annotated[
    str | None, typer.Option("--topic", metavar="TOPIC", help="Only the replicas of this topic.")
]
BrokerOption = Annotated[
    int | None, typer.Option("--broker", metavar="ID", min=0, help="Only this broker.")
]


@app.command()
def start(
    topic: TopicOption = None,
    broker_id: BrokerOption = None,
    detach: Annotated[bool, typer.Option("--detach", help="Do not wait for the end.")] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Read every replica from its disk, and wait until all damage is repaired.

    'ottla scrub' alone does the same. The scrub continues if this command ends, and the same
    command joins it again. The exit code is 1 if damage remains, or if something was not checked.

    Examples:

      ottla scrub

      ottla scrub --topic orders --broker 2
    """
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        initial_statuses = admin.start_scrub(topic, broker_id, validate_only=not executed)
        if detach or not executed:
            action = "Started a scrub on" if executed else "Would start a scrub on"
            _report_change(initial_statuses, action, json_output, executed)
            return
        final_statuses = _wait_for_scrub(
            initial_statuses, lambda: admin.scrub_status(topic, broker_id)
        )
    is_stopped = any(
        directory.was_stopped for broker in final_statuses for directory in broker.directories
    )
    _report_status(final_statuses, json_output, ["the scrub was stopped"] if is_stopped else [])
    if not json_output:
        count = _damage_count(final_statuses) - _damage_count(initial_statuses)
        repaired = f"Repaired {counted(count, 'damaged place')}. " if count > 0 else ""
        say(f"{repaired}All that was checked is intact.")


@app.command()
def status(
    topic: TopicOption = None,
    broker_id: BrokerOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the progress in each log directory, and the ranges that are not repaired.

    The exit code is 1 if there is such a range, or if something cannot be checked.
    """
    with common.admin(bootstrap) as admin:
        _report_status(admin.scrub_status(topic, broker_id), json_output)


@app.command()
def stop(
    broker_id: BrokerOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """End the scrubs that were started by hand, and pause the scheduled one for a day."""
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        statuses = admin.stop_scrub(broker_id, validate_only=not executed)
    action = "Stopped scrubbing on" if executed else "Would stop scrubbing on"
    _report_change(statuses, action, json_output, executed)


@app.command("give-up")
def give_up(
    topic: TopicArgument,
    partition: Annotated[int, typer.Argument(metavar="PARTITION", min=0, help="Its partition.")],
    offset: Annotated[
        int | None,
        typer.Argument(metavar="[OFFSET]", min=0, help="Any offset of the damaged range."),
    ] = None,
    all_ranges: Annotated[
        bool, typer.Option("--all", help="All damaged ranges of the partition, instead of OFFSET.")
    ] = False,
    force: Annotated[
        bool, typer.Option("--force", help="Do not wait for a replica or archive that is absent.")
    ] = False,
    marker: Annotated[
        Marker | None,
        typer.Option(
            "--marker", help="The outcome of a transaction whose marker is lost. Default: abort."
        ),
    ] = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Accept the loss of damaged ranges that have no intact copy. Consumers then skip them.

    The brokers try a last repair first, and keep the damaged bytes in the log's folder.

    Examples:

      ottla scrub give-up orders 0 4200

      ottla scrub give-up orders 0 --all
    """
    if (offset is None) != all_ranges:
        raise typer.BadParameter("pass either an OFFSET or --all")
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        give_up_range = partial(
            admin.give_up_damage, topic, partition, offset, force=force, marker=marker
        )
        losses = give_up_range(validate_only=True)
        if losses and executed:
            if must_ask(yes):
                confirm(
                    [f"No consumer will receive {lost_range}." for lost_range in losses],
                    "Give them up",
                )
            losses = give_up_range()
    if json_output:
        print_json({"ranges": [asdict(lost_range) for lost_range in losses], "executed": executed})
    elif losses:
        say(f"{'Gave up' if executed else 'Would give up'} {', '.join(map(str, losses))}.")
    else:
        say("Nothing is lost: an intact copy was found, and the range is repaired.")


@app.command("reset-count")
def reset_count(
    broker_id: BrokerOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Forget how often the disks have damaged data, and end the warnings of lost records."""
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        statuses = admin.reset_damage_count(broker_id, validate_only=not executed)
    action = "Reset the count of" if executed else "Would reset the count of"
    _report_change(statuses, action, json_output, executed)


def _wait_for_scrub(
    started: list[ScrubStatus], read_statuses: Callable[[], list[ScrubStatus]]
) -> list[ScrubStatus]:
    """Wait until the brokers have checked their logs and the repairs have ended or stalled.

    `started` contains the brokers' responses to the start request. `read_statuses` requests their
    current statuses. Returns the last statuses. If the scrub could not start on a broker, the
    result contains that broker's original error instead of its current status.
    """
    not_started = {broker.broker_id: broker for broker in started if not broker.directories}
    sizes: dict[tuple[int, str], int] = {}
    line = ProgressLine()
    last_ranges, changed_at = None, time.monotonic()
    try:
        while True:
            time.sleep(POLL_SECONDS)
            statuses = [not_started.get(broker.broker_id, broker) for broker in read_statuses()]
            damage = [part for broker in statuses for part in broker.damage]
            if any(broker.is_running for broker in statuses):
                bytes_left = 0
                for broker in statuses:
                    # The state "requested" marks a directory in which an operator's scrub runs.
                    for part in (part for part in broker.directories if part.state == "requested"):
                        sizes[broker.broker_id, part.path] = part.total_bytes
                        bytes_left += part.total_bytes - part.checked_bytes
                line(f"Checking {bytes_bar(sum(sizes.values()) - bytes_left, sum(sizes.values()))}")
                last_ranges = None
                continue
            line(f"Repairing {counted(len(damage), 'range')}" if damage else "Checking has ended.")
            if (ranges := [*map(str, damage)]) != last_ranges:
                last_ranges, changed_at = ranges, time.monotonic()
            states = [part.state for part in damage]
            states += [
                "absent"
                for broker in statuses
                if not broker.directories and broker.broker_id not in not_started
            ]
            timeout_s = max((PATIENCE_SECONDS.get(state, 0) for state in states), default=0)
            if time.monotonic() - changed_at >= timeout_s:
                return statuses
    except KeyboardInterrupt:
        line.end()
        note("The scrub continues. 'ottla scrub stop' ends it.")
        raise
    finally:
        line.end()


def _damage_count(statuses: Sequence[ScrubStatus]) -> int:
    return sum(directory.damage_count for broker in statuses for directory in broker.directories)


def _report_change(
    statuses: Sequence[ScrubStatus], action: str, json_output: bool, executed: bool
) -> None:
    """Print on how many brokers `action` applies. Exit with 1 if a broker reports no directory."""
    if json_output:
        print_json({"brokers": [asdict(broker) for broker in statuses], "executed": executed})
    else:
        say(f"{action} {counted(sum(bool(broker.directories) for broker in statuses), 'broker')}.")
    _fail_if_errors(
        [
            f"broker {broker.broker_id}: {broker.error}"
            for broker in statuses
            if not broker.directories
        ]
    )


def _report_status(
    statuses: Sequence[ScrubStatus], json_output: bool, errors: Sequence[str] = ()
) -> None:
    """Print the statuses, and exit with 1 if damage remains or there is an error."""
    if json_output:
        print_json({"brokers": [asdict(broker) for broker in statuses]})
    else:
        columns = ["#broker", "directory", "scrub", "last finished", "#damage in 30 days"]
        print_table(columns, [*_directory_rows(statuses)])
        for broker in statuses:
            for problem in damage_problems(broker.damage):
                suggest(visible(f"broker {broker.broker_id}: {problem}"))
    errors = [*errors] + [
        f"broker {broker.broker_id} is not fully checked: {error}"
        for broker in statuses
        for error in (broker.error, *(part.error for part in broker.directories))
        if error
    ]
    if ranges := {str(part) for broker in statuses for part in broker.damage}:
        errors.append(f"damage remains in {counted(len(ranges), 'range')}")
    _fail_if_errors(errors)


def _directory_rows(statuses: Sequence[ScrubStatus]) -> Iterator[list[str]]:
    for broker in statuses:
        for directory in broker.directories:
            state = directory.state
            if directory.total_bytes:
                state += (
                    f", {bytes_text(directory.checked_bytes)} of "
                    f"{bytes_text(directory.total_bytes)}"
                )
            last_finished = (
                "never" if directory.age_ms is None else f"{time_text(directory.age_ms / 1000)} ago"
            )
            yield [
                str(broker.broker_id),
                directory.path,
                state,
                last_finished,
                str(directory.damage_count),
            ]


def _fail_if_errors(errors: Sequence[str]) -> None:
    if errors:
        fail(visible("; ".join(errors)))
        raise typer.Exit(1)
