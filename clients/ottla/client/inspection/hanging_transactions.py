"""Finds the transactions that no coordinator will end, however recently they were written."""

from __future__ import annotations

from collections.abc import Collection

from ottla.client.connections.leaders import TopicPartition
from ottla.client.consuming.offsets import list_offsets
from ottla.client.model import IsolationLevel, OffsetSpec
lazy from ottla.client.admin import Admin
lazy from ottla.client.transactions import ActiveProducer


def hanging_transactions(
    admin: Admin, partitions: Collection[TopicPartition]
) -> list[ActiveProducer]:
    """Return the producers whose transaction hangs in one of these partitions, which need leaders.

    The result also has the open transactions of ids that the user may not describe. Use
    `has_hidden_owner` to recognize them.
    """
    # Most partitions have no open transaction, and a list of their producers can be long.
    wanted = dict.fromkeys(partitions, OffsetSpec.LATEST)
    stable, latest = (
        list_offsets(admin.cluster, wanted, isolation, may_be_unknown=True)
        for isolation in (IsolationLevel.READ_COMMITTED, IsolationLevel.READ_UNCOMMITTED)
    )
    blocked = [key for key in partitions if stable[key].offset != latest[key].offset]
    if not blocked:
        return []
    return admin.find_hanging_transactions(admin.describe_producers(blocked), 0)
