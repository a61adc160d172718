"""Compares a link's topics with the source. The client holds the position, and each call is short.

Both sides are read anew, so the result does not depend on what the link believes it has copied.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from broker.archive.notes import Notes, listed
from broker.coordinators.groups.requests import FetchRequest as OffsetsRequest
from broker.mirror.long_calls import long_action
from broker.mirror.reporting.monitor import no_such_topic
from broker.mirror.reporting.verify_records import Range, compare_records
from broker.mirror.source import Source, SourceError
from broker.mirror.syncing import topics
from broker.mirror.syncing.preview import compare_clients
from broker.mirror.syncing.source_groups import note_hidden_groups, read_groups, why_forbidden
from controller.metadata.mirror_state import MirroredTopic, MirrorLink, MirrorState, is_followed
from controller.metadata.state import TOPIC
from ottla.client.connections.leaders import TopicPartition
from ottla.client.model import OffsetSpec, TopicDescription
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls.mirror import (
    NOTE,
    Action,
    Comparison,
    RecordComparison,
    RecordRange,
    RecordRanges,
    Selection,
)
from storage.process.slicing import paced, run_coroutine

if TYPE_CHECKING:
    from broker.mirror.calls import AdminCall
    from broker.mirror.context import MirrorContext

Offsets: TypeAlias = dict[tuple[str, str, int], int]
"""Committed offsets, by group, topic and partition."""

CALLS_MAX: Final = 2
GROUPS_AT_ONCE: Final = 50
GROUP_ROUND_SECONDS: Final = 2.0
"""The link usually copies a commit within this time."""
_GROUPS: Final = "verify.groups"
_OFFSETS: Final = "verify.offsets"


class Verifier:
    def __init__(self, context: MirrorContext) -> None:
        self._context = context
        self._calls = asyncio.Semaphore(CALLS_MAX)
        context.actions[Action.VERIFY] = long_action(
            lambda call: run_coroutine(self._compare(call)), Selection
        )
        context.actions[Action.VERIFY_RECORDS] = long_action(self._compare_range, RecordRange)
        context.actions[Action.VERIFY_RANGES] = long_action(self._compare_ranges, RecordRanges)
        context.serve(_GROUPS, self._groups)
        context.serve(_OFFSETS, self._of_group)

    @contextlib.asynccontextmanager
    async def _opened(self, link: MirrorLink) -> AsyncIterator[Source]:
        async with self._calls:
            with contextlib.closing(Source(link)) as source:
                yield source

    def _copy(self, link: MirrorLink, name: str) -> MirroredTopic:
        state = self._context.state
        copy = state.mirrored_topics.get(state.topic_ids[name]) if name in state.topic_ids else None
        if copy is None or copy.link != link.name:
            raise no_such_topic(link.name, name)
        return copy

    async def _compare_range(self, call: AdminCall) -> RecordComparison:
        part = call.arguments(RecordRange)
        return (await self._compare_records(part.name, [part]))[0]

    async def _compare_ranges(self, call: AdminCall) -> list[RecordComparison]:
        wanted = call.arguments(RecordRanges)
        return await self._compare_records(wanted.name, wanted.ranges)

    async def _compare_records(
        self, name: str, parts: Sequence[RecordRange]
    ) -> list[RecordComparison]:
        link, ranges = self._context.link(name), []
        for part in parts:
            is_promoted = self._copy(link, part.topic).state is MirrorState.PROMOTED
            partition = self._context.replicas.partition(part.topic, part.partition)
            ranges.append(Range(partition, part, is_promoted=is_promoted))
        async with self._opened(link) as source:
            return await compare_records(source, ranges, link.bytes_per_second, self._context.clock)

    async def _compare(self, call: AdminCall) -> Comparison:
        wanted = call.arguments(Selection)
        link, notes = self._context.link(wanted.name), Notes()
        differences: list[str] = []
        keys: list[TopicPartition] = []
        async with self._opened(link) as source:
            theirs = (await source.confirmed_topics(wanted.topics or None)).found
            if not wanted.topics:
                return await self._compare_lists(link, source)
            settings = await source.call(topics.read_settings, [*theirs])
            for name in paced(wanted.topics):
                copy = self._copy(link, name)
                if name not in theirs or topics.is_recreated(copy, theirs[name]):
                    differences.append(f"{name}: the source has deleted it, or hides it")
                    continue
                found = self._differences(copy, theirs[name], settings[name], notes)
                differences += [f"{name}: {one}" for one in found]
                count = len(self._context.state.topics[copy.topic_id].partitions)
                keys += [(name, one.index) for one in theirs[name].partitions[:count]]
            starts = await source.offsets(keys, OffsetSpec.EARLIEST)
            ends = await source.offsets(keys)
            groups = Comparison(notes=("The link copies no offsets of groups.",))
            if link.syncs_groups:
                groups = await self._compare_groups(link, source, keys)
        return replace(
            groups,
            ranges=tuple(
                RecordRange(
                    name=link.name,
                    topic=key[0],
                    partition=key[1],
                    start_offset=starts[key],
                    end_offset=ends[key],
                )
                for key in paced(keys)
            ),
            differences=(*differences, *groups.differences),
            notes=(*notes.sentences(), *groups.notes),
        )

    async def _compare_lists(self, link: MirrorLink, source: Source) -> Comparison:
        found = await topics.TopicSync(self._context).list_topics(link, source)
        state = self._context.state
        selected = {
            name
            for name, topic in paced(found.found.items())
            if topics.is_selected(self._context, link, topic)
        } | {
            name
            for name, code in found.errors.items()
            if link.selects_topic(name) and code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        }
        copies = {state.topics[one.topic_id].name for one in state.topics_of_link(link.name)}
        missing = [
            f"{name}: the link selects it, but has no copy" for name in sorted(selected - copies)
        ]
        others = (
            [] if link.is_promoted else await compare_clients(self._context, link, source, copies)
        )
        return Comparison(
            differences=(*missing, *(str(one) for one in others if one.severity != NOTE)),
            notes=tuple(str(one) for one in others if one.severity == NOTE),
        )

    def _differences(
        self,
        copy: MirroredTopic,
        theirs: TopicDescription,
        settings: topics.SourceSettings | str,
        notes: Notes,
    ) -> Iterator[str]:
        state, is_promoted = self._context.state, copy.state is MirrorState.PROMOTED
        here, there = len(state.topics[copy.topic_id].partitions), len(theirs.partitions)
        if here < there or (here > there and not is_promoted):
            yield f"the number of partitions is {there} at the source, and {here} here"
        if is_promoted:
            notes.add("The settings of promoted topics are not compared: {}.", theirs.name)
        elif isinstance(settings, str):
            yield settings
        else:
            defaults = topics.local_defaults(self._context)
            due = topics.followed_settings(theirs.name, settings, defaults, notes)
            own = state.configs.get((TOPIC, theirs.name), {})
            for key in sorted(filter(is_followed, {*due, *own})):
                if due.get(key) != own.get(key):
                    values = due.get(key, "not set"), own.get(key, "not set")
                    yield f"{key} is {values[0]} at the source, and {values[1]} here"

    async def _compare_groups(
        self, link: MirrorLink, source: Source, keys: list[TopicPartition]
    ) -> Comparison:
        """Compare the offsets of groups.

        One that differs is read again, to see if it still moves.
        """
        names = {name for name, _ in keys}
        promoted = {one for one in names if self._copy(link, one).state is MirrorState.PROMOTED}
        first, ours, forbidden = await self._both_sides(link, source, keys)
        unequal = [key for key in first if ours.get(key) != first[key]]
        equal, theirs = len(first) - len(unequal), first
        if unequal:
            await asyncio.sleep(GROUP_ROUND_SECONDS)
            theirs, ours, forbidden = await self._both_sides(link, source, keys)
        moving, differences = set(), {}
        for key in paced(filter(theirs.__contains__, unequal)):
            group_id, topic, index = key
            here, there = ours.get(key), theirs[key]
            if here in (first[key], there):
                equal += 1
                continue
            if here is None:
                is_moving = False
            elif topic in promoted:
                is_moving = here > there
            else:
                is_moving = first[key] < there and here < there
            if is_moving:
                moving.add(group_id)
            else:
                differences[group_id, topic] = (
                    f"{topic}-{index}: the offset of group '{group_id}' is {there} at the source, "
                    f"and {'missing' if here is None else here} here"
                )
        notes = await source.call(note_hidden_groups)
        may_hide = bool(notes)
        if moving:
            notes.append(
                "These groups are consuming at the source, or have read further here: "
                f"{listed(sorted(moving))}."
            )
        copies = names - promoted
        unpaired = {group_id for group_id, name, _ in ours.keys() - theirs if name in copies}
        hidden = {one for one in unpaired if may_hide and link.selects_group(one)}
        if extra := unpaired - hidden - forbidden:
            notes.append(
                "These groups have offsets here that the link excludes, or that the source lacks: "
                f"{listed(sorted(extra))}. Delete a group here if it must not continue from them."
            )
        return Comparison(
            equal_group_offsets=equal,
            differences=(*differences.values(), *map(why_forbidden, sorted(forbidden))),
            notes=tuple(notes),
        )

    async def _both_sides(
        self, link: MirrorLink, source: Source, keys: list[TopicPartition]
    ) -> tuple[Offsets, Offsets, set[str]]:
        """Return the source's offsets, this cluster's offsets, and the forbidden groups.

        The source's offsets are capped at the ends of its logs.
        """
        context, names = self._context, {name for name, _ in keys}
        found = await source.call(read_groups, link.selects_group, names.__contains__)
        if failures := {*found.faults}.difference(map(why_forbidden, found.forbidden)):
            raise SourceError(ErrorCode.COORDINATOR_NOT_AVAILABLE, min(failures))
        ends = await source.offsets(keys)
        theirs: Offsets = {}
        ours: Offsets = {}
        for group_id, commits in found.offsets.items():
            for key in paced(commits.keys() & ends.keys()):
                theirs[group_id, key[0], key[1]] = min(commits[key][0], ends[key])
        are_shares: dict[str, bool] = {}
        for broker_id in [i for i, broker in context.state.brokers.items() if broker.active]:
            are_shares |= await context.call(broker_id, _GROUPS)
        are_shares |= {group_id: group_id in found.shares for group_id in found.offsets}

        async def read(group_id: str) -> None:
            if (owner := context.groups.partition_of(group_id)) is None:
                return
            if owner.leader_id is None:
                raise ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "a coordinator is down")
            rows = await context.call(owner.leader_id, _OFFSETS, (group_id, are_shares[group_id]))
            ours.update({(group_id, topic, index): offset for topic, index, offset in rows})

        group_ids = [*are_shares]
        for at in range(0, len(group_ids), GROUPS_AT_ONCE):
            await asyncio.gather(*map(read, group_ids[at : at + GROUPS_AT_ONCE]))
        return theirs, ours, found.forbidden

    async def _groups(self, _: Any) -> dict[str, bool]:
        """Return for each group of this coordinator whether it is a share group."""
        groups = await self._context.groups.list_groups()
        return {one.group_id: one.protocol_type == "share" for one in groups}

    async def _of_group(self, arguments: Any) -> list[tuple[str, int, int]]:
        """Return a group's offsets as (topic, partition, offset).

        Runs on the group's coordinator.
        """
        (group_id, is_share), context = arguments, self._context
        try:
            if is_share:
                states = await context.share_groups.open().read_states(group_id, lambda *_: True)
                return [
                    (topic.name, key.index, one.start_offset)
                    for key, one in states.items()
                    if (topic := context.state.topics.get(key.topic_id))
                    and one.start_offset is not None
                ]
            offsets = await context.groups.fetch(OffsetsRequest(group_id, None))
        except ProtocolError as error:
            if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                raise
            return []
        current = filter(context.groups.is_current, offsets)
        return [
            (one.topic, one.partition, one.committed.offset) for one in current if one.committed
        ]
