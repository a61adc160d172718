"""Finds the consumer groups that have left a record unread for long, for `ottla doctor`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from ottla.client.inspection.group_progress import Positions, Progress, lags_of, progress_of
from ottla.core.health.lag import LONG_WAIT_MS, age_text
from ottla.core.identifiers import RETRY_GROUP_PREFIX
lazy from ottla.client.admin import Admin

GROUPS_SHOWN_MAX: Final = 10
GROUPS_READ_MAX: Final = 50
"""The most groups whose oldest unread records are fetched."""


class WaitingRecord(NamedTuple):
    """The oldest unread record of a group. Its age counts from its timestamp."""

    group_id: str
    row: Progress
    age_ms: int

    def __str__(self) -> str:
        cause = f" ({self.row.cause})" if self.row.cause else ""
        return (
            f"the oldest unread record of group {self.group_id}, in {self.row.topic}-"
            f"{self.row.partition}, is {age_text(self.age_ms)} old{cause}"
        )


def waiting_records(
    admin: Admin, groups: Sequence[Positions], timestamp_ms: int
) -> list[WaitingRecord]:
    """Return up to GROUPS_SHOWN_MAX groups with an unread record of at least LONG_WAIT_MS.

    The rows of `groups` must have their lags. A group without lag costs no fetch. Partitions
    without a commit, and topics that the user may not read, are left out. So are the groups that
    only mark retried dead letters: if one is deleted as unused, its letters wait again.
    """
    lagging = [
        replace(
            group,
            rows=[row for row in group.rows if row.lag and row.offset is not None],
            is_excerpt=True,
        )
        for group in groups
        if not group.is_share and not group.group.group_id.startswith(RETRY_GROUP_PREFIX)
    ]
    since_ms = timestamp_ms - LONG_WAIT_MS
    first_recent = admin.list_offsets({row.key: since_ms for g in lagging for row in g.rows})

    def is_before_recent_records(row: Progress) -> bool:
        recent_offset = first_recent[row.key].offset
        return recent_offset is None or max(row.offset or 0, row.log_start or 0) < recent_offset

    # Fetch the short backlogs, since they may consist of transaction markers.
    confirmed = [
        replace(group, rows=unread)
        for group, rows in zip(lagging, lags_of(admin, lagging), strict=True)
        if (unread := [row for row in rows if row.lag])
    ]
    # An old record can follow a recent one, so the lookup by time only decides the order.
    confirmed.sort(key=lambda group: not any(map(is_before_recent_records, group.rows)))
    found = []
    for group in confirmed[:GROUPS_READ_MAX]:
        records = [
            WaitingRecord(group.group.group_id, row, timestamp_ms - row.oldest_timestamp_ms)
            for row in progress_of(admin, group)
            if row.oldest_timestamp_ms is not None and row.oldest_timestamp_ms <= since_ms
        ]
        if records:
            found.append(max(records, key=lambda record: record.age_ms))
        if len(found) == GROUPS_SHOWN_MAX:
            break
    return found
