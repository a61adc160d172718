"""`ottla group describe`: prints a group's members, and its offset and lag in each partition.

It works with consumer groups, share groups and streams groups. A `Progress` is the group's position
in one partition. A member is *stalled* if it has partitions with lag, but has stopped fetching
them.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.resources.group_offsets import GroupArgument, number
from ottla.cli.terminal.next_steps import command
from ottla.cli.terminal.output import note, print_json, print_table, say, visible
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.lag import age_text
lazy from ottla.client.admin import Admin
lazy from ottla.client.inspection.group_progress import (
    CAUSES,
    Progress,
    positions_of,
    progress_of,
    total_lag,
)
lazy from ottla.client.inspection.stalled_members import REMEDY, stalled_members
lazy from ottla.client.model import GroupDescription, GroupMember

Row = dict[str, Any]
"""One partition, as --json prints it."""

_TITLE_BY_GROUP_TYPE: Final = {"share": "Share group", "streams": "Streams group"}


def describe(
    group_id: GroupArgument,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the state, the members and the lag of a group.

    'Oldest' is the age of the oldest unread record, and 'Cause' says why a partition lags. A
    partition without a commit counts from the start of its log. The command names each member that
    holds partitions with lag, and has not fetched them for two minutes.

    For a streams group, the command also shows the tasks of each member. For a share group, 'In
    flight' counts the records that are locked for a member. 'Deliveries' counts the unfinished
    records by how often they were delivered: '3x:2' means two records with three deliveries each.
    Apache Kafka reports neither.

    Examples:

      ottla group describe payments

      ottla group describe payments --json
    """
    with common.admin(bootstrap) as admin:
        group = admin.describe_group(group_id)
        is_share = group.type == "share"
        progress = progress_of(admin, positions_of(admin, group))
        stalled = stalled_members(admin.cluster, [(group, progress)])
        stalled_partitions = {key for stall in stalled for key in stall.partitions}
        progress = [
            replace(row, cause="not fetching") if row.key in stalled_partitions else row
            for row in progress
        ]
        rows = _share_rows(admin, group, progress) if is_share else _committed_rows(progress)
    total, is_partial = total_lag(progress)
    if json_output:
        print_json(
            {
                "group": group.group_id,
                "type": group.type,
                "state": group.state,
                "protocol_type": group.protocol_type,
                "protocol": group.protocol,
                "coordinator": group.coordinator_id,
                "lag": total,
                "is_lag_partial": is_partial,
                "members": [_member_json(member) for member in group.members],
                "stalled_members": [
                    {"member": stall.member.member_id, "silent_ms": stall.silent_ms}
                    for stall in stalled
                ],
                "offsets": rows,
            }
        )
        return
    lag = "unknown" if total is None else lag_text(total, is_partial=is_partial)
    no_offsets = "it has no start offsets" if is_share else "it has committed no offsets"
    summary = f"total lag {lag}" if progress else f"{no_offsets}, so its lag is unknown"
    say(
        f"{_TITLE_BY_GROUP_TYPE.get(group.type, 'Group')} {visible(group.group_id)} is "
        f"{group.state}"
        + (f", protocol {visible(group.protocol)}" if group.protocol else "")
        + f"; broker {group.coordinator_id} is the coordinator; {summary}."
    )
    if group.members:
        _print_members(group)
    if is_share:
        _print_share_rows(rows)
    elif rows:
        _print_committed_rows(rows)
    _explain_lag(progress)
    for stall in stalled:
        note(visible(f"The {stall}; {REMEDY}."))


def lag_text(total: int | None, *, is_partial: bool) -> str:
    return f"at least {total}" if is_partial and total is not None else number(total)


def _explain_lag(progress: Sequence[Progress]) -> None:
    """Print what each cause of lag means, and a command that shows the oldest unread record."""
    for cause, meaning in CAUSES.items():
        if any(row.cause == cause for row in progress):
            note(f"{cause.capitalize()}: {meaning}.")
    unread_rows = [row for row in progress if row.oldest_timestamp_ms is not None]
    if unread_rows:
        row = min(unread_rows, key=lambda row: row.oldest_timestamp_ms or 0)
        record_options = ("--partition", str(row.partition), "--offset", str(row.oldest_offset))
        note(
            f"The oldest unread record: {command('consume', row.topic, *record_options, '-n', '1')}"
        )


def _common_fields(row: Progress) -> Row:
    return {
        "log_start": row.log_start,
        "log_end": row.log_end,
        "lag": row.lag,
        "oldest_offset": row.oldest_offset,
        "oldest_timestamp": row.oldest_timestamp_ms,
        "cause": row.cause,
    }


def _print_rows(columns: list[str], cells: list[list[str]], rows: list[Row]) -> None:
    """Print a table of `cells`, and add the columns 'Oldest' and 'Cause' from `rows`.

    Either of these columns is left out if it would be empty.
    """
    now_ms = round(time.time() * 1000)
    oldest_timestamps = [row["oldest_timestamp"] for row in rows]
    extra_columns = {
        "#Oldest": [
            "" if timestamp_ms is None else age_text(now_ms - timestamp_ms)
            for timestamp_ms in oldest_timestamps
        ],
        "Cause": [row["cause"] or "" for row in rows],
    }
    extra_columns = {name: texts for name, texts in extra_columns.items() if any(texts)}
    table: list[list[str]] = []
    for index, first_cells in enumerate(cells):
        more_cells = [texts[index] for texts in extra_columns.values()]
        table.append(first_cells + more_cells)
    print_table([*columns, *extra_columns], table)


# ---- groups that commit offsets


def _committed_rows(progress: Sequence[Progress]) -> list[Row]:
    return [
        {
            "topic": row.topic,
            "partition": row.partition,
            "committed": row.offset,
            **_common_fields(row),
            "member": row.members[-1] if row.members else None,
        }
        for row in progress
    ]


def _print_committed_rows(rows: list[Row]) -> None:
    numbers = ("partition", "committed", "log_end", "lag")
    _print_rows(
        ["Topic", "#Partition", "#Committed", "#Log end", "#Lag", "Member"],
        [[r["topic"], *(number(r[key]) for key in numbers), r["member"] or ""] for r in rows],
        rows,
    )


# ---- share groups


def _share_rows(admin: Admin, group: GroupDescription, progress: Sequence[Progress]) -> list[Row]:
    partitions_with_leader = [row.key for row in progress if row.log_end is not None]
    try:
        in_flight = admin.records_in_flight(group.group_id, partitions_with_leader)
    except ProtocolError as error:
        if error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
            raise
        name = visible(group.group_id)
        note(f"To see records in flight, you need describe-configs on group:{name}.")
        in_flight = {}
    return [
        {
            "topic": row.topic,
            "partition": row.partition,
            "start_offset": row.offset,
            **_common_fields(row),
            "member_count": len(row.members),
            "in_flight": in_flight[row.key].acquired if row.key in in_flight else None,
            "delivery_counts": in_flight[row.key].delivery_counts if row.key in in_flight else None,
        }
        for row in progress
    ]


def _print_share_rows(rows: list[Row]) -> None:
    numbers = {
        "#Partition": "partition",
        "#Start offset": "start_offset",
        "#Log end": "log_end",
        "#Lag": "lag",
        "#Members": "member_count",
        "#In flight": "in_flight",
    }
    _print_rows(
        ["Topic", *numbers, "Deliveries"],
        [
            [
                row["topic"],
                *(number(row[key]) for key in numbers.values()),
                _delivery_counts_text(row["delivery_counts"]),
            ]
            for row in rows
        ],
        rows,
    )


def _delivery_counts_text(counts: Mapping[int, int] | None) -> str:
    if counts is None:
        return "-"
    return " ".join(f"{times}x:{records}" for times, records in sorted(counts.items()))


# ---- members


def _print_members(group: GroupDescription) -> None:
    assignment_columns = (
        ["Active tasks", "Standby", "Warm-up"] if group.type == "streams" else ["#Partitions"]
    )
    print_table(
        ["Member", "Instance", "Client", "Host", *assignment_columns],
        [
            [m.member_id, m.instance_id or "", m.client_id, m.client_host, *_assignment_cells(m)]
            for m in group.members
        ],
    )


def _assignment_cells(member: GroupMember) -> list[str]:
    tasks = member.tasks
    if tasks is None:
        return [str(len(member.partitions))]
    return [
        " ".join(_task_names(task_set)) for task_set in (tasks.active, tasks.standby, tasks.warmup)
    ]


def _task_names(tasks: Iterable[tuple[str, int]]) -> list[str]:
    """Return the names of tasks as Kafka Streams writes them in its log and its folders."""
    return [f"{subtopology}_{index}" for subtopology, index in tasks]


def _member_json(member: GroupMember) -> dict[str, Any]:
    fields: dict[str, Any] = {
        "member": member.member_id,
        "instance": member.instance_id,
        "client": member.client_id,
        "host": member.client_host,
        "partitions": [{"topic": t, "partition": p} for t, p in member.partitions],
    }
    if member.tasks is not None:
        fields["process"] = member.tasks.process_id
        fields["tasks"] = {
            "active": _task_names(member.tasks.active),
            "standby": _task_names(member.tasks.standby),
            "warmup": _task_names(member.tasks.warmup),
        }
    return fields
