"""The HTTP API's operations that read a topic as a consumer group: poll, commit and leave.

Every poll starts at the group's committed offsets, so only a commit makes progress. A client that
fails before it commits receives the same records again.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal

from msgspec import UNSET, Meta, Struct, UnsetType, field

from broker.http.site.problems import Problem
from broker.web.api.consuming import (
    PARTITIONS_PER_READ_MAX,
    Partitions,
    held_back_notes,
    to_api_record,
)
from broker.web.api.membership import HttpGroupMember, refuse_share_group
from broker.web.api.models import (
    Format,
    Index,
    Isolation,
    Limit,
    Name,
    Offset,
    Record,
    Request,
    Wait,
)
from broker.web.api.operation import Operation, ValidatedApiRequest
from broker.web.records.reading import UserTopicReader
from broker.web.user_request import UserRequest
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.consuming.groups import read_committed_offsets
from ottla.client.model import ISOLATION_LEVELS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Operation as Right
from ottla.core.security.acls import ResourceType
from ottla.core.text import positions

_UNASSIGNED_WAIT_SECONDS: Final = 1.0
"""The longest wait in a poll of a member without partitions.

It is short because the member receives newly assigned partitions only in its next poll.
"""

MemberName = Annotated[
    Name | None,
    Meta(
        description="A name for this worker. Members share the partitions. Without it, the group "
        "must have no members."
    ),
]


class Poll(Request):
    """What to read."""

    topic: Annotated[Name, Meta(examples=["orders"])]
    member: MemberName = None
    partition: Partitions = ""
    start: Annotated[
        Literal["earliest", "latest"],
        Meta(description="Where a partition without an offset begins. `latest` is committed."),
    ] = field(name="from", default="earliest")
    limit: Limit = 100
    wait: Wait = 0
    format: Format = "text"
    isolation: Isolation = "read_committed"


class Position(Request):
    """The offset of the next record to read in a partition."""

    topic: Name
    partition: Index
    offset: Offset


class Commit(Request):
    """Offsets to commit."""

    offsets: Annotated[list[Position], Meta(max_length=1_000)]
    member: MemberName = None


class Polled(Struct):
    """Records, and the body of the commit that marks them as done."""

    records: list[Record]
    commit: Commit
    notes: Annotated[
        list[str] | UnsetType, Meta(description="Why records may be missing or repeated.")
    ] = UNSET


def poll(call: ValidatedApiRequest[None, Poll]) -> Polled:
    user, body, group_id = call.user, call.body, call.path["group"]
    user.require(Right.READ, ResourceType.GROUP, group_id)
    reader = UserTopicReader(user, body.topic, ISOLATION_LEVELS[body.isolation])
    indexes = _partitions_to_read(user, group_id, body, len(reader.partitions))
    if not indexes:
        user.pause(min(body.wait, _UNASSIGNED_WAIT_SECONDS))
        return Polled([], Commit([], body.member))
    committed = _fetch_committed_offsets(user, group_id, body, indexes)
    if not committed and body.member is None:
        refuse_share_group(user, group_id)
    ranges = reader.ranges(indexes)
    if any(committed[i] > ranges[i].stop for i in reader.missing_offsets(committed, ranges)):
        # A leader that was replaced reports an end that is too low.
        user.cluster.confirm([body.topic])
        ranges = reader.ranges(indexes)
    missing = reader.missing_offsets(committed, ranges)
    ends = {index: offsets.stop for index, offsets in ranges.items()}
    if body.start == "latest":
        # Commit the current end of each partition that has no offset yet. Otherwise the next poll
        # would start at a later end, and skip the records that arrived in between.
        initial_offsets = {index: end for index, end in ends.items() if index not in committed}
        _commit(
            user,
            group_id,
            body.member,
            {(body.topic, i): end for i, end in initial_offsets.items()},
        )
        committed |= initial_offsets
    # A partition without a valid offset is read from its oldest record.
    starts = {index: offset for index, offset in committed.items() if index not in missing}
    reader.assign(reader.positions(positions.Position("cursor", cursor=starts), ranges))
    records = reader.read_records(body.limit, ends, round(body.wait * 1000))
    offsets = [
        Position(body.topic, index, offset)
        for index, offset in sorted(reader.cursor().items())
        if offset != committed.get(index)
    ]
    api_records = [to_api_record(record, body.format) for record in records]
    notes = [f"{problem}; reading continues at its oldest record" for problem in missing.values()]
    notes += held_back_notes(reader)
    return Polled(api_records, Commit(offsets, body.member), notes or UNSET)


def commit(call: ValidatedApiRequest[None, Commit]) -> None:
    user, group_id = call.user, call.path["group"]
    user.require(Right.READ, ResourceType.GROUP, group_id)
    offsets = {
        (position.topic, position.partition): position.offset for position in call.body.offsets
    }
    for key in offsets:
        user.check_partition(*key)
    _commit(user, group_id, call.body.member, offsets)


def leave(call: ValidatedApiRequest[None, None]) -> None:
    HttpGroupMember(call.user, call.path["group"], call.path["member"]).leave()


def _commit(
    user: UserRequest, group_id: str, member: str | None, offsets: dict[tuple[str, int], int]
) -> None:
    if offsets and member is not None:
        HttpGroupMember(user, group_id, member).commit(offsets)
    elif offsets:
        try:
            user.admin.set_offsets(group_id, offsets)
        except ProtocolError as error:
            if error.code is ErrorCode.GROUP_ID_NOT_FOUND:
                refuse_share_group(user, group_id)
            raise


def _partitions_to_read(user: UserRequest, group_id: str, body: Poll, count: int) -> list[int]:
    if body.member is None:
        return positions.parse_partitions(
            body.partition, body.topic, count, PARTITIONS_PER_READ_MAX
        )
    if body.partition:
        raise Problem(422, "the group chooses the partitions of a member; leave out 'partition'")
    indexes = HttpGroupMember(user, group_id, body.member).assigned(body.topic)
    if len(indexes) > PARTITIONS_PER_READ_MAX:
        raise Problem(
            422, f"a member reads at most {PARTITIONS_PER_READ_MAX} partitions; add members"
        )
    return indexes


def _fetch_committed_offsets(
    user: UserRequest, group_id: str, body: Poll, indexes: list[int]
) -> dict[int, int]:
    link = GroupCoordinatorLink(user.cluster, group_id)
    keys = [(body.topic, index) for index in indexes]
    is_stable = body.isolation == "read_committed"
    committed = user.cluster.retry(
        f"reading the offsets of {link.subject}",
        lambda: read_committed_offsets(link, keys, require_stable=is_stable),
    )
    return {index: offset for (_, index), offset in committed.items()}


OPERATIONS: Final = (
    Operation(
        "pollGroup",
        "POST",
        "/v1/groups/{group}/poll",
        "Read the records after a group's committed offsets",
        poll,
        "Until their offsets are committed, later polls return the records again. A member has to "
        "poll within group.consumer.session.timeout.ms, 45 seconds by default.",
        body=Poll,
        response=Polled,
        reads_records=True,
    ),
    Operation(
        "commitOffsets",
        "POST",
        "/v1/groups/{group}/commit",
        "Commit offsets",
        commit,
        body=Commit,
        status=204,
    ),
    Operation(
        "leaveGroup",
        "DELETE",
        "/v1/groups/{group}/members/{member}",
        "Leave a group, so that other members get the partitions at once",
        leave,
        status=204,
    ),
)
