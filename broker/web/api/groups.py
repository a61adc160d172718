"""The HTTP API's operations that list, describe, delete and reset groups.

They work for classic, consumer, share and streams groups. The docstrings of the models appear in
the OpenAPI document.
"""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, Struct

from broker.web.api.models import After, Index, Limit, Name, Request
from broker.web.api.operation import Operation, ValidatedApiRequest
from broker.web.groups import GroupWithOffsets
from ottla.client.inspection.group_progress import Cause, Progress, total_lag


class ListGroupsQuery(Request):
    after: After = ""
    limit: Limit = 1_000


class Reset(Request):
    """New offsets for a group without members."""

    to: Annotated[
        str,
        Meta(
            description="`earliest`, `latest`, an offset, a shift such as `-100`, a cursor such "
            "as `0:17,1:4`, or a time: ISO 8601 (UTC without a zone), milliseconds since 1970, "
            "`yesterday` or `-2h`.",
            examples=["earliest"],
        ),
    ]
    topic: Annotated[Name | None, Meta(description="The default is all topics of the group.")] = (
        None
    )
    partition: Annotated[
        Index | str, Meta(description="Of `topic`: `3`, or `0,2,10-19`. The default is all.")
    ] = ""
    execute: Annotated[bool, Meta(description="Without it, only the plan is returned.")] = False


class GroupSummary(Struct):
    """A group in a list."""

    group: str
    type: Annotated[str, Meta(description="classic, consumer, share or streams")]
    state: str


class Groups(Struct):
    """The groups that the user may describe, by name."""

    groups: list[GroupSummary]
    next: Annotated[str | None, Meta(description="For `after`. Null: the list is complete.")]


class Member(Struct):
    """A member of a group."""

    member: str
    client_id: str
    host: str


class GroupOffset(Struct, gc=False):
    """A partition of a group. `offset` is the committed one, or the start of a share group."""

    topic: str
    partition: int
    offset: int | None
    end_offset: int | None
    lag: int | None
    members: tuple[str, ...]
    oldest_offset: Annotated[int | None, Meta(description="Of the oldest unread record.")]
    oldest_timestamp: Annotated[int | None, Meta(description="Its time in ms since 1970.")]
    cause: Annotated[Cause | None, Meta(description="Why the partition lags.")]


class Group(GroupSummary):
    """A group with its members and its progress."""

    lag: Annotated[int | None, Meta(description="The total. Null: no lag is known.")]
    is_lag_partial: Annotated[bool, Meta(description="`lag` lacks partitions without a leader.")]
    members: list[Member]
    offsets: list[GroupOffset]


class ResetOffset(Struct, gc=False):
    """A partition in the plan of a reset."""

    topic: str
    partition: int
    offset: int | None
    new_offset: int
    new_lag: int


class ResetPlan(Struct):
    """What a reset changes."""

    executed: bool
    offsets: list[ResetOffset]
    note: Annotated[
        str | None, Meta(description="How a time was read, or that an offset is outside the log.")
    ]


def list_groups(call: ValidatedApiRequest[ListGroupsQuery, None]) -> Groups:
    query = call.query
    remaining_groups = [
        group for group in call.user.admin.list_groups() if group.group_id > query.after
    ]
    summaries = [
        GroupSummary(g.group_id, g.type.lower(), g.state) for g in remaining_groups[: query.limit]
    ]
    return Groups(summaries, summaries[-1].group if len(remaining_groups) > query.limit else None)


def describe(call: ValidatedApiRequest[None, None]) -> Group:
    view = GroupWithOffsets(call.user, call.path["group"])
    group, rows = view.group, view.progress()
    return Group(
        group.group_id,
        group.type,
        group.state,
        *total_lag(rows),
        [Member(m.member_id, m.client_id, m.client_host.lstrip("/")) for m in group.members],
        [_group_offset(row) for row in rows],
    )


def _group_offset(row: Progress) -> GroupOffset:
    oldest = (row.oldest_offset, row.oldest_timestamp_ms)
    return GroupOffset(*row.key, row.offset, row.log_end, row.lag, row.members, *oldest, row.cause)


def delete(call: ValidatedApiRequest[None, None]) -> None:
    call.user.admin.delete_groups([call.path["group"]])


def reset(call: ValidatedApiRequest[None, Reset]) -> ResetPlan:
    view = GroupWithOffsets(call.user, call.path["group"])
    plan = view.plan_reset(call.body.to, call.body.topic, str(call.body.partition))
    applied = view.apply_reset(plan.basis, "send the request again") if call.body.execute else {}
    offsets = []
    for step in plan.steps:
        new_offset = applied.get((step.topic, step.partition), step.new_offset)
        offsets.append(
            ResetOffset(step.topic, step.partition, step.offset, new_offset, step.new_lag)
        )
    return ResetPlan(call.body.execute, offsets, plan.note or plan.warning)


_GROUP_PATH: Final = "/v1/groups/{group}"
OPERATIONS: Final = (
    Operation(
        "listGroups",
        "GET",
        "/v1/groups",
        "List groups",
        list_groups,
        query=ListGroupsQuery,
        response=Groups,
    ),
    Operation("describeGroup", "GET", _GROUP_PATH, "Describe a group", describe, response=Group),
    Operation(
        "deleteGroup",
        "DELETE",
        _GROUP_PATH,
        "Delete a group without members",
        delete,
        status=204,
    ),
    Operation(
        "resetGroup",
        "POST",
        _GROUP_PATH + "/reset",
        "Plan or execute a reset of a group's offsets",
        reset,
        body=Reset,
        response=ResetPlan,
    ),
)
