"""Asks this cluster's group coordinators which groups have offsets in mirrored topics.

Such an offset was either copied from the mirrored cluster, or committed by a local consumer. The
coordinators store which is the case. A failover can therefore warn about groups that have consumed
locally, even after a restart and without reaching the mirrored cluster.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import batched
from typing import Any, Final

from broker.coordinators.groups.requests import FetchRequest
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced, run_coroutine
lazy from broker.mirror.context import MirrorContext

CALL_MS_MAX: Final = 3_000
GROUPS_AT_ONCE: Final = 50
_COUNT_OFFSETS_CALL: Final = "groups.count"


@dataclass(slots=True)
class LocalGroups:
    """The groups of this cluster that have offsets in mirrored topics."""

    counts: dict[str, int] = field(default_factory=dict)
    """The number of offsets of each group."""
    consumed_locally: set[str] = field(default_factory=set)
    """The groups that have consumed here."""
    is_complete: bool = True
    """Whether all live brokers have responded."""


async def read_local_groups(context: MirrorContext, topics: Collection[str]) -> LocalGroups:
    local_groups = LocalGroups()

    async def read_from_broker(broker_id: int) -> None:
        try:
            counts, consumed_locally = await context.call(
                broker_id, _COUNT_OFFSETS_CALL, [*topics], CALL_MS_MAX
            )
        # The broker is down, is loading its groups, or has an earlier release.
        except ProtocolError:
            local_groups.is_complete = False
        else:
            local_groups.counts.update(counts)
            local_groups.consumed_locally.update(consumed_locally)

    await asyncio.gather(
        *(read_from_broker(i) for i, broker in context.state.brokers.items() if not broker.fenced)
    )
    return local_groups


def register_offset_count_handler(context: MirrorContext) -> None:
    context.serve(
        _COUNT_OFFSETS_CALL, lambda topics: run_coroutine(_count_offsets(context, {*topics}))
    )


async def _count_offsets(
    context: MirrorContext, topics: set[str]
) -> tuple[Counter[str], list[str]]:
    """Return each group's number of offsets in `topics`, and the groups that have consumed here."""
    listed = await context.groups.list_groups()
    counts, consumed_locally = Counter[str](), []
    for chunk in batched(listed, GROUPS_AT_ONCE):
        results = await asyncio.gather(
            *(_locally_moved_flags(context, group, topics) for group in chunk)
        )
        for group, moved_flags in paced(zip(chunk, results, strict=True)):
            counts[group.group_id] = len(moved_flags)
            if any(moved_flags):
                consumed_locally.append(group.group_id)
    return +counts, consumed_locally


async def _locally_moved_flags(context: MirrorContext, group: Any, topics: set[str]) -> list[bool]:
    """Return for each offset of the group whether a local client may have moved it."""
    try:
        if group.protocol_type == "share":
            shares = context.share_groups.open()
            states = await shares.read_states(group.group_id, lambda name, _: name in topics)
            started = (state for state in states.values() if state.start_offset is not None)
            return [state.leader_epoch is not None for state in started]
        offsets = await context.groups.fetch(FetchRequest(group.group_id, None))
    except ProtocolError as error:
        if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        return []
    periods = context.groups.topics_view().mirror_period_by_topic
    return [
        fetched.committed.mirror_period == periods.get(fetched.topic, -1)
        for fetched in filter(context.groups.is_current, offsets)
        if fetched.committed is not None and fetched.topic in topics
    ]
