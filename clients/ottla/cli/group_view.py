"""`ottla group describe`: the members of a group of any type, and its progress."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from ottla.cli import common
from ottla.cli.common import BootstrapOption, JsonOption
from ottla.cli.group_offsets import GroupArgument, number
from ottla.cli.output import note, print_json, print_table, say
from ottla.client.group_lag import existing, logs_of
from ottla.core.errors import ErrorCode, ProtocolError

if TYPE_CHECKING:
    from ottla.client.admin import Admin
    from ottla.client.model import GroupDescription, GroupMember

Row = dict[str, Any]
"""One partition, as --json prints it."""

_TITLES: Final = {"share": "Share group", "streams": "Streams group"}


def describe(
    group_id: GroupArgument,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the state, the members and the lag of a group.

    For a streams group, the command also shows the tasks of each member. For a share group, 'In
    flight' counts the records that are locked for a member. 'Deliveries' counts the unfinished
    records by how often they were delivered: '3x:2' means two records with three deliveries each.
    Apache Kafka reports neither.

    Examples:

      ottla group describe payments

      ottla group describe payments --json
    """
    with common.admin(bootstrap) as admin:
        found = admin.describe_group(group_id)
        is_share = found.type == "share"
        rows = _share_rows(admin, found) if is_share else _committed_rows(admin, found)
    if json_output:
        print_json(
            {
                "group": found.group_id,
                "type": found.type,
                "state": found.state,
                "protocol_type": found.protocol_type,
                "protocol": found.protocol,
                "coordinator": found.coordinator_id,
                "members": [_member_json(member) for member in found.members],
                "offsets": rows,
            }
        )
        return
    total = sum(row["lag"] or 0 for row in rows)
    say(
        f"{_TITLES.get(found.type, 'Group')} {found.group_id} is {found.state}"
        + (f", protocol {found.protocol}" if found.protocol else "")
        + f"; broker {found.coordinator_id} is the coordinator; total lag {total}."
    )
    if found.members:
        _print_members(found)
    if is_share:
        _print_share_rows(rows)
    else:
        _print_committed_rows(rows)


# ---- groups that commit offsets


def _committed_rows(admin: Admin, found: GroupDescription) -> list[Row]:
    committed = admin.committed_offsets(found.group_id)
    owners = {p: member.member_id for member in found.members for p in member.partitions}
    partitions = sorted({*committed, *owners})
    logs = logs_of(admin, existing(admin, partitions))
    if found.type == "streams":
        # The topics of one task may differ in their number of partitions.
        partitions = [p for p in partitions if p in committed or p in logs.ends]
    return [
        {
            "topic": p[0],
            "partition": p[1],
            "committed": committed.get(p),
            "log_start": logs.starts.get(p),
            "log_end": logs.ends.get(p),
            "lag": logs.lag(p, committed.get(p)),
            "member": owners.get(p),
        }
        for p in partitions
    ]


def _print_committed_rows(rows: list[Row]) -> None:
    numbers = ("partition", "committed", "log_end", "lag")
    print_table(
        ["Topic", "#Partition", "#Committed", "#Log end", "#Lag", "Member"],
        [[r["topic"], *(number(r[key]) for key in numbers), r["member"] or ""] for r in rows],
    )


# ---- share groups


def _share_rows(admin: Admin, found: GroupDescription) -> list[Row]:
    offsets = admin.share_offsets(found.group_id)
    members = Counter(p for member in found.members for p in member.partitions)
    partitions = sorted({*offsets, *members})
    logs = logs_of(admin, existing(admin, partitions))
    try:
        in_flight = admin.records_in_flight(found.group_id, [*logs.ends])
    except ProtocolError as error:
        if error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
            raise
        note(f"To see records in flight, you need describe-configs on group:{found.group_id}.")
        in_flight = {}
    return [
        {
            "topic": p[0],
            "partition": p[1],
            "start_offset": offsets[p].start_offset if p in offsets else None,
            "log_start": logs.starts.get(p),
            "log_end": logs.ends.get(p),
            "lag": offsets[p].lag if p in offsets else None,
            "member_count": members[p],
            "in_flight": in_flight[p].acquired if p in in_flight else None,
            "delivery_counts": in_flight[p].delivery_counts if p in in_flight else None,
        }
        for p in partitions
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
    print_table(
        ["Topic", *numbers, "Deliveries"],
        [
            [
                row["topic"],
                *(number(row[key]) for key in numbers.values()),
                _deliveries(row["delivery_counts"]),
            ]
            for row in rows
        ],
    )


def _deliveries(counts: Mapping[int, int] | None) -> str:
    if counts is None:
        return "-"
    return " ".join(f"{times}x:{records}" for times, records in sorted(counts.items()))


# ---- members


def _print_members(found: GroupDescription) -> None:
    last = ["Active tasks", "Standby", "Warm-up"] if found.type == "streams" else ["#Partitions"]
    print_table(
        ["Member", "Instance", "Client", "Host", *last],
        [
            [m.member_id, m.instance_id or "", m.client_id, m.client_host, *_assigned(m)]
            for m in found.members
        ],
    )


def _assigned(member: GroupMember) -> list[str]:
    tasks = member.tasks
    if tasks is None:
        return [str(len(member.partitions))]
    return [" ".join(_task_names(some)) for some in (tasks.active, tasks.standby, tasks.warmup)]


def _task_names(tasks: Iterable[tuple[str, int]]) -> list[str]:
    """As Kafka Streams writes them in its log and in the names of its folders."""
    return [f"{subtopology}_{index}" for subtopology, index in tasks]


def _member_json(member: GroupMember) -> dict[str, Any]:
    shown: dict[str, Any] = {
        "member": member.member_id,
        "instance": member.instance_id,
        "client": member.client_id,
        "host": member.client_host,
        "partitions": [{"topic": t, "partition": p} for t, p in member.partitions],
    }
    if member.tasks is not None:
        shown["process"] = member.tasks.process_id
        shown["tasks"] = {
            "active": _task_names(member.tasks.active),
            "standby": _task_names(member.tasks.standby),
            "warmup": _task_names(member.tasks.warmup),
        }
    return shown
