"""Measures the lag of groups of any type, for the CLI, the web console and the HTTP API.

`positions_of` reads a group's members and offsets, with one *row* (`Progress`) for each partition.
`progress_of` and `lags_of` then compare the rows with the logs, and add the lag and its likely
*cause*.

If a member owns a partition and the group has committed nothing for it, the lag counts from the
start of the log. Otherwise a consumer that is stuck before its first commit would look up to date.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, Literal

from ottla.client.inspection.log_ends import Backlog, bounds_of, read_backlogs
from ottla.client.model import GroupDescription, GroupListing
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.lag import EXACT_OFFSETS, lag_of

if TYPE_CHECKING:
    from ottla.client.admin import Admin
    from ottla.client.connections.leaders import TopicPartition

Cause = Literal[
    "no leader", "no consumer", "open transaction", "no commit", "stuck", "not fetching"
]
CAUSES: Final[Mapping[Cause, str]] = {
    "no leader": "the partition has no leader that responds, so its lag is not known",
    "no consumer": "records wait, and no member of the group has the partition",
    "open transaction": "consumers with read_committed wait until a producer ends its transaction",
    "no commit": "nothing is committed yet, so the whole log counts. The consumer is stuck, does "
    "not commit, or has begun at the end",
    "stuck": "records wait, and the offset does not move. Look at the oldest unread record, and at "
    "the consumer's log",
    "not fetching": "records wait, and the member that has the partition does not ask for them",
}
_MISSING_OR_FORBIDDEN_ERRORS: Final = (
    ErrorCode.GROUP_ID_NOT_FOUND,
    ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
)


@dataclass(frozen=True, slots=True)
class Progress:
    """The progress of a group in one partition.

    `offset` is the committed offset, or the start offset of a share group. The bounds of the log
    are None if the topic is deleted or has no leader.
    """

    topic: str
    partition: int
    offset: int | None
    members: tuple[str, ...] = ()
    lag: int | None = None
    log_start: int | None = None
    log_end: int | None = None
    oldest_offset: int | None = None
    """The offset of the oldest unread record. Only a user who may read the topic learns it."""
    oldest_timestamp_ms: int | None = None
    cause: Cause | None = None

    @property
    def key(self) -> TopicPartition:
        return self.topic, self.partition


@dataclass(frozen=True, slots=True)
class Positions:
    """The members and offsets of a group, as its coordinator reports them.

    The coordinator reports a lag only for share groups. For other groups, `progress_of` adds it.
    """

    group: GroupDescription
    rows: Sequence[Progress]

    @property
    def is_share(self) -> bool:
        return self.group.type == "share"


def positions_of(admin: Admin, group: GroupDescription) -> Positions:
    """Return the partitions for which the group has an offset or a member, in order."""
    members: dict[TopicPartition, list[str]] = {}
    for member in group.members:
        for key in member.partitions:
            members.setdefault(key, []).append(member.member_id)
    # The offset and the lag of each partition, as far as the coordinator reports them.
    offset_and_lag: dict[TopicPartition, tuple[int | None, int | None]] = dict.fromkeys(
        members, (None, None)
    )
    if group.type == "share":
        offset_and_lag |= {
            k: (o.start_offset, o.lag) for k, o in admin.share_offsets(group.group_id).items()
        }
    else:
        offset_and_lag |= {
            k: (offset, None) for k, offset in admin.committed_offsets(group.group_id).items()
        }
    rows = [
        Progress(*key, offset, tuple(members.get(key, ())), lag)
        for key, (offset, lag) in sorted(offset_and_lag.items())
    ]
    return Positions(group, rows)


def positions_of_all(
    admin: Admin, groups: Iterable[GroupListing], topic: str | None = None
) -> list[Positions]:
    """Return the positions of listed groups, in all topics or in one.

    A group is left out if it was deleted meanwhile, or if the user may not see its members' topics.
    """
    all_positions = []
    for listing in groups:
        try:
            if listing.state == "Empty":
                # An empty group has no members to describe, so no request is needed.
                kind = listing.type.lower() or "classic"
                group = GroupDescription(
                    listing.group_id, listing.state, listing.protocol_type, "", -1, (), kind
                )
            else:
                group = admin.describe_group(listing.group_id)
            rows = positions_of(admin, group).rows
        except ProtocolError as error:
            if error.code not in _MISSING_OR_FORBIDDEN_ERRORS:
                raise
        else:
            all_positions.append(
                Positions(group, [row for row in rows if topic in (None, row.topic)])
            )
    return all_positions


def progress_of(
    admin: Admin, positions: Positions, may_read: Callable[[str], bool] = lambda topic: True
) -> list[Progress]:
    """Return the rows of one group with their lags, oldest records and causes.

    `may_read` selects the topics whose records are fetched.
    """
    return _measure_lags(admin, [positions], may_read, finds_oldest=True)[0]


def lags_of(
    admin: Admin,
    groups: Sequence[Positions],
    may_read: Callable[[str], bool] = lambda topic: True,
) -> list[list[Progress]]:
    """Return the rows of each group, without oldest records. Each log is looked up once for all
    groups.
    """
    return _measure_lags(admin, groups, may_read, finds_oldest=False)


def total_lag(rows: Iterable[Progress]) -> tuple[int | None, bool]:
    """Return the total lag, and whether it leaves out partitions without a leader.

    The total is None if no lag is known.
    """
    rows = list(rows)
    lags = [row.lag for row in rows if row.lag is not None]
    return sum(lags) if lags else None, any(row.cause == "no leader" for row in rows)


def _measure_lags(
    admin: Admin,
    groups: Sequence[Positions],
    may_read: Callable[[str], bool],
    *,
    finds_oldest: bool,
) -> list[list[Progress]]:
    # Call `may_read` before looking up the leaders. In the web console, `may_read` checks
    # permissions, and that check may discard the cached leaders.
    readable_topics = set(
        filter(may_read, {row.topic for positions in groups for row in positions.rows})
    )
    logs, leaderless = bounds_of(
        admin.cluster, {row.key for positions in groups for row in positions.rows}
    )
    # For each partition, the longest range of unread offsets whose batches must be fetched.
    unread: dict[TopicPartition, range] = {}
    for positions in groups:
        for row in positions.rows:
            log = logs.get(row.key)
            if log is None or (positions.is_share and not (finds_oldest and row.lag)):
                continue
            offsets = range(max(row.offset or 0, log.start), log.stop)
            # A short range is fetched so that its transaction markers do not count as lag.
            is_needed = finds_oldest or len(offsets) <= EXACT_OFFSETS
            if (
                is_needed
                and len(offsets) > len(unread.get(row.key, ()))
                and row.topic in readable_topics
            ):
                unread[row.key] = offsets
    backlogs = read_backlogs(admin.cluster, unread)
    rows_by_group = []
    for positions in groups:
        rows = []
        for row in positions.rows:
            if row.key in logs:
                backlog = backlogs.get(row.key)
                rows.append(
                    _add_lag_and_cause(
                        positions, row, logs[row.key], backlog, finds_oldest=finds_oldest
                    )
                )
            elif row.key in leaderless:
                rows.append(replace(row, lag=None, cause="no leader"))
            elif row.offset is not None or positions.group.type != "streams":
                # The partition does not exist. Keep its row, except in a streams group without an
                # offset for it: a task is listed for all its input topics, and some of them may
                # have fewer partitions.
                rows.append(row)
        rows_by_group.append(rows)
    return rows_by_group


def _add_lag_and_cause(
    positions: Positions, row: Progress, log: range, backlog: Backlog | None, *, finds_oldest: bool
) -> Progress:
    """Return the row with its lag and cause.

    `log` is the log's range of offsets. `backlog` has the unread batches that were fetched, or is
    None if none were.
    """
    lag = row.lag
    if not positions.is_share:
        skipped = 0 if backlog is None else backlog.skipped.before(log.stop)
        lag = lag_of(row.offset or 0, log.start, log.stop, skipped)
    oldest = backlog.oldest() if backlog and lag and finds_oldest else None
    offset, timestamp_ms = oldest or (None, None)
    last_stable_offset = None if backlog is None else backlog.last_stable_offset
    cause: Cause | None = None
    if lag and not row.members:
        cause = "no consumer"
    elif offset is not None and last_stable_offset is not None and last_stable_offset <= offset:
        cause = "open transaction"
    elif lag and row.offset is None:
        cause = "no commit"
    return replace(
        row,
        lag=lag,
        log_start=log.start,
        log_end=log.stop,
        oldest_offset=offset,
        oldest_timestamp_ms=timestamp_ms,
        cause=cause,
    )
