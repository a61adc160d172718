"""When a request may begin, if earlier requests of its connection have no response yet.

The requests of a connection take effect in their order (Kafka's protocol guide, "Network"), and
clients rely on that. For example, Java's consumer keeps the end offset of the later response, so a
ListOffsets must not be computed while an earlier Fetch waits.

A request therefore begins only after all earlier responses are complete. `OVERLAPS` lists the
exceptions (tests/SAFETY.md, rule 55).
"""

from __future__ import annotations

from typing import Final

from ottla.protocol.api import ApiKey

OVERLAPS: Final = frozenset(
    {
        # The earlier request has appended its batches, and waits for their replication. A
        # transaction's first batch in a partition may still wait for its coordinator. Later batches
        # of the same producer and partition then wait behind it.
        (ApiKey.PRODUCE, ApiKey.PRODUCE),
        # The coordinator decides a group's commits in order. Only their replication overlaps.
        (ApiKey.OFFSET_COMMIT, ApiKey.OFFSET_COMMIT),
        # A member that closes during a rebalance sends LeaveGroup while its JoinGroup or SyncGroup
        # still waits. The earlier request was already applied, and the LeaveGroup ends its wait.
        (ApiKey.JOIN_GROUP, ApiKey.LEAVE_GROUP),
        (ApiKey.SYNC_GROUP, ApiKey.LEAVE_GROUP),
        # A share session applies its requests in order, and each ends the wait of an earlier fetch.
        (ApiKey.SHARE_FETCH, ApiKey.SHARE_FETCH),
        (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE),
        (ApiKey.SHARE_ACKNOWLEDGE, ApiKey.SHARE_FETCH),
        (ApiKey.SHARE_ACKNOWLEDGE, ApiKey.SHARE_ACKNOWLEDGE),
    }
)
"""Pairs of an earlier and a later request. The relation is transitive, so a connection compares a
request only with the one before it."""


def may_run_concurrently(earlier: int, later: int) -> bool:
    """Return whether a request with the API key `later` may begin while one with
    `earlier` waits.
    """
    return (earlier, later) in OVERLAPS


def ends_earlier_long_poll(earlier: int, later: int) -> bool:
    """Return whether the earlier request stops waiting for records, so that the later one can
    begin.

    A later Fetch does not end the wait of an earlier Fetch. Otherwise two consumers that share a
    connection would end each other's long polls in a busy loop.
    """
    return earlier == ApiKey.FETCH and later != ApiKey.FETCH
