"""Asks this cluster's coordinators which offsets they have in a link's copies.

They store which offsets a local client has moved. A failover therefore learns that also after a
restart, and without the source.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from broker.coordinators.groups.requests import FetchRequest
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced, run_coroutine

if TYPE_CHECKING:
    from broker.mirror.context import MirrorContext

CALL_MS_MAX: Final = 3_000
GROUPS_AT_ONCE: Final = 50
_COUNT: Final = "groups.count"


@dataclass(slots=True)
class LocalGroups:
    counts: dict[str, int] = field(default_factory=dict)
    """The number of offsets of each group."""
    moved: set[str] = field(default_factory=set)
    """The groups that have consumed here."""
    is_complete: bool = True


async def read_local_groups(context: MirrorContext, topics: Collection[str]) -> LocalGroups:
    found = LocalGroups()

    async def ask(broker_id: int) -> None:
        try:
            counts, moved = await context.call(broker_id, _COUNT, [*topics], CALL_MS_MAX)
        # The broker is down, is loading its groups, or has an earlier release.
        except ProtocolError:
            found.is_complete = False
        else:
            found.counts.update(counts)
            found.moved.update(moved)

    await asyncio.gather(*(ask(i) for i, one in context.state.brokers.items() if not one.fenced))
    return found


def serve_local_groups(context: MirrorContext) -> None:
    context.serve(_COUNT, lambda topics: run_coroutine(_count(context, {*topics})))


async def _count(context: MirrorContext, topics: set[str]) -> tuple[Counter[str], list[str]]:
    listed = await context.groups.list_groups()
    counts, moved = Counter[str](), []
    for at in range(0, len(listed), GROUPS_AT_ONCE):
        some = listed[at : at + GROUPS_AT_ONCE]
        results = await asyncio.gather(*(_moves(context, one, topics) for one in some))
        for group, moves in paced(zip(some, results, strict=True)):
            counts[group.group_id] = len(moves)
            if any(moves):
                moved.append(group.group_id)
    return +counts, moved


async def _moves(context: MirrorContext, group: Any, topics: set[str]) -> list[bool]:
    """Return for each offset of the group whether a local client may have moved it."""
    try:
        if group.protocol_type == "share":
            shares = context.share_groups.open()
            states = await shares.read_states(group.group_id, lambda name, _: name in topics)
            started = (one for one in states.values() if one.start_offset is not None)
            return [one.leader_epoch is not None for one in started]
        offsets = await context.groups.fetch(FetchRequest(group.group_id, None))
    except ProtocolError as error:
        if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        return []
    periods = context.groups.topics_view().mirror_periods
    return [
        one.committed.mirror_period == periods.get(one.topic, -1)
        for one in filter(context.groups.is_current, offsets)
        if one.committed is not None and one.topic in topics
    ]
