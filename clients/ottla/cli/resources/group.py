"""`ottla group list | describe | export-offsets | reset-offsets | delete-offsets | delete`.

The commands work with consumer groups, share groups and streams groups. `describe` is implemented
in group_view.py, `export-offsets` in group_export.py, and the commands that change offsets in
group_offsets.py.
"""

from __future__ import annotations

from collections import defaultdict
from enum import StrEnum
from typing import Annotated, Final

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    is_executed,
    report_expected_refusal,
)
from ottla.cli.resources.group_export import export_offsets
from ottla.cli.resources.group_offsets import delete_offsets, reset_offsets, why_in_use
from ottla.cli.resources.group_view import describe, lag_text
from ottla.cli.resources.offset_sources import offsets_of
from ottla.cli.terminal.output import print_json, print_table, say
lazy from ottla.client.inspection.group_progress import lags_of, positions_of_all, total_lag

app = typer.Typer(no_args_is_help=True)


STATES: Final = (
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "Stable",
    "NotReady",
    "Dead",
)
"""The states of all types of groups, with Kafka's names."""


class GroupType(StrEnum):
    """The protocol of a group's members (KIP-848, KIP-932, KIP-1071)."""

    CLASSIC = "classic"
    CONSUMER = "consumer"
    SHARE = "share"
    STREAMS = "streams"


@app.callback()
def group() -> None:
    """Show, reset and delete consumer groups, share groups and streams groups.

    'ottla config' with --group shows and changes the settings of a group.
    """


@app.command(name="list")
def list_(
    state: Annotated[
        list[str] | None,
        typer.Option(
            "--state",
            metavar="STATE[,STATE…]",
            help=f"Only groups in these states: {', '.join(STATES)}. Repeatable.",
        ),
    ] = None,
    kind: Annotated[
        list[GroupType] | None,
        typer.Option("--type", case_sensitive=False, help="Only groups of this type. Repeatable."),
    ] = None,
    topic: Annotated[
        str | None,
        typer.Option(
            "--topic",
            metavar="TOPIC",
            help="Only groups that read this topic, and their lag in it.",
        ),
    ] = None,
    no_lag: Annotated[
        bool, typer.Option("--no-lag", help="Leave out the lag: faster with thousands of groups.")
    ] = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List all groups with their lag.

    Examples:

      ottla group list

      ottla group list --state Empty --json

      ottla group list --type share

      ottla group list --topic orders
    """
    states = _parse_states(state or [])
    kinds = set(kind or ())
    with common.admin(bootstrap) as admin:
        groups = [
            listing
            for listing in admin.list_groups()
            if (not states or listing.state in states)
            and (not kinds or listing.type.lower() in kinds)
        ]
        if topic is not None:
            admin.describe_topic(topic)
        no_lag = no_lag or names_only
        positions = [] if no_lag and topic is None else positions_of_all(admin, groups, topic)
        if topic is not None:
            reading_group_ids = {position.group.group_id for position in positions if position.rows}
            groups = [listing for listing in groups if listing.group_id in reading_group_ids]
        if names_only:
            print_names((listing.group_id for listing in groups), json_output=json_output)
            return
        # For each group: (total lag, whether that total lacks some partitions).
        lags: dict[str, tuple[int | None, bool]] = defaultdict(lambda: (None, False))
        if not no_lag:
            for position, rows in zip(positions, lags_of(admin, positions), strict=True):
                lags[position.group.group_id] = total_lag(rows)
    if json_output:
        print_json(
            [
                {
                    "group": listing.group_id,
                    "type": listing.type,
                    "protocol_type": listing.protocol_type,
                    "state": listing.state,
                    "lag": lags[listing.group_id][0],
                    "is_lag_partial": lags[listing.group_id][1],
                }
                for listing in groups
            ]
        )
        return
    columns = ["Group", "Type", "Protocol type", "State"]
    table = [
        [listing.group_id, listing.type, listing.protocol_type, listing.state] for listing in groups
    ]
    if not no_lag:
        columns.append("#Lag")
        for row in table:
            total, is_partial = lags[row[0]]
            row.append(lag_text(total, is_partial=is_partial))
    print_table(columns, table)


def _parse_states(given: list[str]) -> set[str]:
    """Return the given states in Kafka's spelling. Letter case does not matter."""
    state_by_lower_name = {state.lower(): state for state in STATES}
    names = [name.strip() for text in given for name in text.split(",")]
    for name in names:
        if name.lower() not in state_by_lower_name:
            raise typer.BadParameter(
                f"'{name}' is not a group state; use one of {', '.join(STATES)}"
            )
    return {state_by_lower_name[name.lower()] for name in names}


app.command()(describe)
app.command(name="export-offsets")(export_offsets)
app.command(name="reset-offsets")(reset_offsets)
app.command(name="delete-offsets")(delete_offsets)


@app.command()
def delete(
    group_ids: Annotated[list[str], typer.Argument(metavar="GROUP…", help="Ids of groups.")],
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Delete groups without members, with their offsets.

    Without --execute, the command only shows them. The internal topics of a streams group stay.

    Example:

      ottla group delete payments --execute
    """
    execute = is_executed(dry_run, execute, by_default=False)
    rows = []
    with common.admin(bootstrap) as admin:
        for group_id in group_ids:
            description = admin.describe_group(group_id)
            if not execute and (reason := why_in_use(description)):
                report_expected_refusal(reason, dry_run=dry_run)
            offsets = offsets_of(admin, group_id, is_share=description.type == "share")
            rows.append((group_id, description.state, len(description.members), len(offsets)))
        if execute:
            admin.delete_groups(group_ids)
    if json_output:
        print_json(
            [
                {
                    "group": name,
                    "state": state,
                    "members": member_count,
                    "offsets": offset_count,
                    "deleted": execute,
                }
                for name, state, member_count, offset_count in rows
            ]
        )
        return
    print_table(
        ["Group", "State", "#Members", "#Offsets"],
        [
            [name, state, str(member_count), str(offset_count)]
            for name, state, member_count, offset_count in rows
        ],
    )
    say("Deleted." if execute else "Nothing is deleted yet: add --execute to do it.")
