"""Measures the lag of groups of any type, for the CLI, the web console and the HTTP API.

`positions_of` reads a group's members and offsets, with one *row* (`Progress`) for each partition.
`progress_of` and `lags_of` then compare the rows with the logs, and add the lag and its likely
*cause*.

In a partition without a commit, the lag counts from the start of the log. That applies if a member
owns the partition, or if the group has an offset in another partition of the topic. Otherwise a
consumer that is stuck or stopped before its first commit there would look up to date.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, Literal

from ottla.client.inspection.log_ends import Backlog, bounds_of, read_backlogs
from ottla.client.inspection.log_gaps import gaps_of
from ottla.client.model import GroupDescription, GroupListing
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.gaps import Gaps, count_offsets
from ottla.core.health.lag import EXACT_OFFSETS, lag_of
lazy from ottla.client.admin import Admin
lazy from ottla.client.connections.leaders import TopicPartition

Cause = Literal[
    "no leader",
    "outside the log",
    "no consumer",
    "open transaction",
    "no commit",
    "stuck",
    "not fetching",
]
CAUSES: Final[Mapping[Cause, str]] = {
    "no leader": "the partition has no leader that responds, so its lag is not known",
    "outside the log": "the offset is before the log's start or beyond its end. A consumer with "
    "default settings skips to the end, so reset the offset before you start one",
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
    is_implied: bool = False
    """Whether the row exists only because the group has an offset elsewhere in the topic."""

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
    is_excerpt: bool = False
    """Whether only these rows are wanted, and not the other partitions of their topics."""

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
    """Return the total lag, and whether it leaves out partitions in which records may wait.

    The total is None if no lag is known.
    """
    rows = list(rows)
    lags = [row.lag for row in rows if row.lag is not None]
    is_partial = any(
        row.cause == "no leader" or (row.lag is None and row.log_start != row.log_end)
        for row in rows
    )
    return sum(lags) if lags else None, is_partial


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
    groups = _with_other_partitions(admin, groups)
    logs, leaderless = bounds_of(
        admin.cluster, {row.key for positions in groups for row in positions.rows}
    )
    gaps = gaps_of(admin.cluster, {key: log.stop for key, log in logs.items()})
    # For each partition, the longest range of unread offsets whose batches must be fetched.
    unread: dict[TopicPartition, range] = {}
    for positions in groups:
        for row in positions.rows:
            log = logs.get(row.key)
            if log is None or (
                positions.is_share and not (finds_oldest and (row.lag or row.is_implied))
            ):
                continue
            offsets = range(max(row.offset or 0, log.start), log.stop)
            # A short range is fetched so that its transaction markers do not count as lag.
            is_needed = (
                finds_oldest
                or count_offsets(offsets.start, offsets.stop, gaps[row.key]) <= EXACT_OFFSETS
            )
            if (
                is_needed
                and len(offsets) > len(unread.get(row.key, ()))
                and row.topic in readable_topics
            ):
                unread[row.key] = offsets
    backlogs = read_backlogs(admin.cluster, unread, gaps)
    rows_by_group = []
    for positions in groups:
        rows = []
        for row in positions.rows:
            if row.key in logs:
                backlog = backlogs.get(row.key)
                measured = _add_lag_and_cause(
                    positions, row, logs[row.key], gaps[row.key], backlog, finds_oldest=finds_oldest
                )
                if measured.lag or not row.is_implied:
                    rows.append(measured)
            elif row.key in leaderless:
                rows.append(replace(row, lag=None, cause="no leader"))
            elif row.offset is not None or positions.group.type != "streams":
                # The partition does not exist. Keep its row, except in a streams group without an
                # offset for it: a task is listed for all its input topics, and some of them may
                # have fewer partitions.
                rows.append(row)
        rows_by_group.append(rows)
    return rows_by_group


def _with_other_partitions(admin: Admin, groups: Sequence[Positions]) -> list[Positions]:
    """Add a row for each missing partition of the topics in which a group has an offset."""
    cluster = admin.cluster
    topics = {row.topic for group in groups if not group.is_excerpt for row in group.rows}
    if topics:
        cluster.retry("looking up partitions", partial(cluster.refresh, topics))
    completed = []
    for positions in groups:
        rows = {row.key: row for row in positions.rows}
        names = {row.topic for row in positions.rows if row.offset is not None}
        for name in () if positions.is_excerpt else names & cluster.topics.keys():
            for index in range(len(cluster.topics[name].partitions)):
                if (name, index) not in rows:
                    rows[name, index] = Progress(name, index, None, is_implied=True)
        completed.append(replace(positions, rows=[rows[key] for key in sorted(rows)]))
    return completed


def _add_lag_and_cause(
    positions: Positions,
    row: Progress,
    log: range,
    gaps: Gaps,
    backlog: Backlog | None,
    *,
    finds_oldest: bool,
) -> Progress:
    """Return the row with its lag and cause.

    `log` is the log's range of offsets. `backlog` has the unread batches that were fetched, or is
    None if none were.
    """
    lag = row.lag
    if row.is_implied or not positions.is_share:
        skipped = 0 if backlog is None else backlog.skipped.before(log.stop, gaps)
        lag = lag_of(row.offset or 0, log.start, log.stop, skipped, gaps)
    oldest = backlog.oldest() if backlog and lag and finds_oldest else None
    offset, timestamp_ms = oldest or (None, None)
    last_stable_offset = None if backlog is None else backlog.last_stable_offset
    cause: Cause | None = None
    # A share group moves up to the log's start by itself, and skips nothing.
    lowest_offset = 0 if positions.is_share else log.start
    if row.offset is not None and not lowest_offset <= row.offset <= log.stop:
        cause = "outside the log"
    elif lag and not row.members:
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
