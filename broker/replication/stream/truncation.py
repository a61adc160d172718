"""Finds where a follower's log diverges from the leader's (KIP-101, KIP-279). No I/O.

If leader epoch E ends at offset N in two logs, the logs are identical below N, because only one
leader writes in an epoch (SAFETY rule 1). Logs are therefore compared by their ascending (leader
epoch, start offset) entries, never by high watermark.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from broker.replication.stream.frames import SUBSCRIBE_EPOCHS_MAX, Subscribe

EpochEntry: TypeAlias = tuple[int, int]
"""An entry of a log's epoch history: (leader epoch, start offset)."""


@dataclass(frozen=True, slots=True)
class FollowerLogMatches:
    """The follower's log is a prefix of the leader's."""


@dataclass(frozen=True, slots=True)
class Diverging:
    """The follower's log has records that the leader's lacks, so the follower must truncate.

    The fields match Kafka's OffsetForLeaderEpoch response. `leader_epoch` is the newest epoch in
    the leader's log that is at most the epoch of the follower's last record. `end_offset` is where
    `leader_epoch` ends in the leader's log, exclusive.
    """

    leader_epoch: int
    end_offset: int


SET_ASIDE_LOG_EPOCH: Final = -1
"""As the `leader_epoch` of Diverging: the follower must keep its log in a renamed folder, and start
an empty one. Release 0.4.0 reads it as "no epoch in common", and keeps the log if its high
watermark shows a committed record."""


@dataclass(frozen=True, slots=True)
class ResetTo:
    """The follower must empty its log and restart at the leader's log start offset."""

    log_start_offset: int


LogComparison: TypeAlias = FollowerLogMatches | Diverging | ResetTo


def end_offset_for(
    entries: Sequence[EpochEntry], leader_epoch: int, log_end_offset: int
) -> EpochEntry | None:
    """Return (epoch, exclusive end offset) for the log's newest epoch that is at most
    `leader_epoch`, or None if there is no such epoch."""
    end = log_end_offset
    for epoch, start in reversed(entries):
        if epoch <= leader_epoch:
            return epoch, end
        end = min(end, start)
    return None


def last_record_epoch(entries: Sequence[EpochEntry], log_start: int, log_end: int) -> int | None:
    """Return the leader epoch of the last record, or None for an empty log."""
    if log_start >= log_end:
        return None
    for epoch, start in reversed(entries):
        if start < log_end:
            return epoch
    return None


def compare_logs(
    subscribe: Subscribe, entries: Sequence[EpochEntry], log_start_offset: int, log_end_offset: int
) -> LogComparison:
    """Decide on the leader whether a follower continues, truncates or starts empty. `subscribe`
    describes the follower's log, and the other arguments describe the leader's."""
    if subscribe.last_epoch is None:
        if log_start_offset <= subscribe.log_end_offset <= log_end_offset:
            return FollowerLogMatches()
        return ResetTo(log_start_offset)
    if subscribe.log_end_offset < log_start_offset:
        return ResetTo(log_start_offset)
    epoch_and_end = end_offset_for(entries, subscribe.last_epoch, log_end_offset)
    if epoch_and_end is None:
        return ResetTo(log_start_offset)
    leader_epoch, end_offset = epoch_and_end
    if leader_epoch == subscribe.last_epoch and subscribe.log_end_offset <= end_offset:
        return FollowerLogMatches()
    return Diverging(leader_epoch, end_offset)


def extends_log(subscribe: Subscribe, last_epoch: int | None, log_end_offset: int) -> bool | None:
    """Return whether the follower's log continues a shorter log, whose last record has the leader
    epoch `last_epoch` and ends at `log_end_offset`. Returns None if `subscribe` does not show that.
    """
    if not subscribe.epochs:
        return None
    for leader_epoch, start_offset in reversed(subscribe.epochs):
        if start_offset < log_end_offset:
            return last_epoch in (None, leader_epoch)
    # If these are all of its epochs, the follower has deleted the earlier records.
    is_complete = len(subscribe.epochs) < SUBSCRIBE_EPOCHS_MAX or not log_end_offset
    return True if is_complete else None


def leader_may_have_lost_records(
    subscribe: Subscribe, deleted_below: int, log_start_offset: int
) -> bool:
    """Whether the follower may have records that the leader lacks although nobody deleted them.
    These are the offsets [deleted_below, log_start_offset) of the leader."""
    first = max(subscribe.log_start_offset, deleted_below)
    return subscribe.last_epoch is not None and first < min(
        subscribe.log_end_offset, log_start_offset
    )


def decide_truncation(
    diverging: Diverging, entries: Sequence[EpochEntry], log_start_offset: int, log_end_offset: int
) -> int:
    """Return the offset to which the follower truncates before it subscribes again.

    `diverging` is the leader's response, and the other arguments describe the follower's log.

    Several rounds may be needed. Each truncation drops at least one record or empties the log, so
    the logs eventually match. If the result is below `log_start_offset`, the log restarts empty at
    the returned offset.
    """
    follower_entry = end_offset_for(entries, diverging.leader_epoch, log_end_offset)
    if follower_entry is None:
        # All of the follower's records are from epochs after `diverging.leader_epoch`.
        return min(diverging.end_offset, log_start_offset)
    follower_epoch, follower_end = follower_entry
    if follower_epoch == diverging.leader_epoch:
        return min(follower_end, diverging.end_offset)
    return follower_end
