"""Chooses a leader by the logs that replicas have reported (SAFETY.md, rule 68). Pure.

The log of a last-known member had all committed records, and can only have lost its tail. So it
either is a prefix of the committed records or contains them all. Among the members, the highest
(last epoch, log end offset) therefore has every committed record that any of them still has.

That order proves nothing about an *outsider*, which is any other replica. A record keeps its old
epoch when a later leader commits it. A former leader can thus have an uncommitted record of a
higher epoch in the place of a committed one (figure 8 of the Raft paper). But an outsider can also
have committed records that all members have lost. It wins only if its log extends the best
member's.

After `ottla recover`, the election waits for every replica, so all are in `last_known_elr`.
`PartitionMetadata.outsiders` then names those that are not members.
"""

from __future__ import annotations

from collections.abc import Sequence

from controller.metadata.state import LogEnd, PartitionMetadata


def longest_log(partition: PartitionMetadata, log_ends: Sequence[LogEnd]) -> LogEnd:
    """Return the log that should lead. `log_ends` must not be empty."""
    # A member without its directory may report an old copy of its log.
    outsider_ids = partition.replicas_missing_directory.union(partition.outsiders)
    member_ids = set(partition.last_known_elr) - outsider_ids
    members = [end for end in log_ends if end.broker_id in member_ids]
    if not members:
        return _furthest(partition, log_ends)
    best = _furthest(partition, members)
    longer = [end for end in log_ends if end not in members and _extends(end, best)]
    return _furthest(partition, longer) if longer else best


def highest_epoch_and_end(partition: PartitionMetadata, log_ends: Sequence[LogEnd]) -> LogEnd:
    """Return the log with the highest (last epoch, log end offset).

    Among equal logs, the last leader wins as in Kafka, unless its directory is missing.
    """
    favoured = {partition.last_leader_id} - partition.replicas_missing_directory
    return max(
        log_ends,
        key=lambda end: (
            end.last_epoch,
            end.log_end_offset,
            end.broker_id in favoured,
            -partition.replicas.index(end.broker_id),
        ),
    )


def _furthest(partition: PartitionMetadata, log_ends: Sequence[LogEnd]) -> LogEnd:
    """Return the log with the highest (last epoch, log end offset), unless an emptied log is ahead.

    An emptied log may have no epoch. All records below its start were committed and then deleted,
    so it beats every log that ends at or below that offset.
    """
    emptied = [end for end in log_ends if end.last_epoch < 0]
    deleted_below = max((end.log_start_offset for end in emptied), default=0)
    ahead = [end for end in log_ends if end.log_end_offset > deleted_below]
    return highest_epoch_and_end(partition, ahead or (emptied if deleted_below else log_ends))


def _extends(outsider: LogEnd, member: LogEnd) -> bool:
    """Return whether the outsider's log is longer, and lacks no undeleted record of the member."""
    if outsider.log_end_offset <= member.log_end_offset or outsider.last_epoch < member.last_epoch:
        return False
    if member.last_epoch < 0 or member.log_end_offset <= outsider.log_start_offset:
        return True
    # Only one leader writes in an epoch. Two logs with the same epoch at an offset are therefore
    # equal up to that offset.
    if outsider.last_epoch == member.last_epoch:
        return True
    begun = [epoch for epoch, start in outsider.epoch_starts if start < member.log_end_offset]
    return bool(begun) and begun[-1] == member.last_epoch
