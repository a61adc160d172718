"""Serves `ottla mirror verify`, which compares the mirrored topics with the source cluster.

The client sends many short calls, and keeps track of how far the comparison has come. Both clusters
are read again, so the result does not depend on the link's own record of what it has copied.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import replace
from itertools import batched
from typing import Any, Final, TypeAlias

from broker.archive.notes import OperatorNotes, join_names
from broker.coordinators.groups.requests import FetchRequest as OffsetsRequest
from broker.mirror.long_calls import as_long_running_action
from broker.mirror.reporting.monitor import no_such_topic_error
from broker.mirror.reporting.verify_records import PartitionComparison, compare_records
from broker.mirror.source import Source, SourceError
from broker.mirror.syncing import topics
from broker.mirror.syncing.preview import compare_client_settings
from broker.mirror.syncing.source_groups import (
    forbidden_group_text,
    hidden_groups_notes,
    read_groups,
)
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
lazy from broker.mirror.calls import AdminCall
lazy from broker.mirror.context import MirrorContext

CommittedGroupOffsets: TypeAlias = dict[tuple[str, str, int], int]
"""Committed offsets, by group, topic and partition."""

CONCURRENT_VERIFY_CALLS_MAX: Final = 2
GROUPS_AT_ONCE: Final = 50
GROUP_OFFSET_SYNC_SECONDS: Final = 2.0
"""The link usually copies a commit within this time."""
_GROUPS_CALL: Final = "verify.groups"
_OFFSETS_CALL: Final = "verify.offsets"


class Verifier:
    """Serves `ottla mirror verify`, which compares topics, offsets and records with the source."""

    def __init__(self, context: MirrorContext) -> None:
        self._context = context
        self._calls = asyncio.Semaphore(CONCURRENT_VERIFY_CALLS_MAX)
        context.actions[Action.VERIFY] = as_long_running_action(
            lambda call: run_coroutine(self._compare(call)), Selection
        )
        context.actions[Action.VERIFY_RECORDS] = as_long_running_action(
            self._compare_range, RecordRange
        )
        context.actions[Action.VERIFY_RANGES] = as_long_running_action(
            self._compare_ranges, RecordRanges
        )
        context.serve(_GROUPS_CALL, self._list_groups)
        context.serve(_OFFSETS_CALL, self._group_offsets)

    @contextlib.asynccontextmanager
    async def _open_source(self, link: MirrorLink) -> AsyncIterator[Source]:
        async with self._calls:
            with contextlib.closing(Source(link)) as source:
                yield source

    def _mirrored_topic(self, link: MirrorLink, name: str) -> MirroredTopic:
        state = self._context.state
        copy = state.mirrored_topics.get(state.topic_ids[name]) if name in state.topic_ids else None
        if copy is None or copy.link != link.name:
            raise no_such_topic_error(link.name, name)
        return copy

    async def _compare_range(self, call: AdminCall) -> RecordComparison:
        part = call.arguments(RecordRange)
        return (await self._compare_records(part.name, [part]))[0]

    async def _compare_ranges(self, call: AdminCall) -> list[RecordComparison]:
        request = call.arguments(RecordRanges)
        return await self._compare_records(request.name, request.ranges)

    async def _compare_records(
        self, name: str, parts: Sequence[RecordRange]
    ) -> list[RecordComparison]:
        link, ranges = self._context.link(name), []
        for part in parts:
            is_promoted = self._mirrored_topic(link, part.topic).state is MirrorState.PROMOTED
            partition = self._context.replicas.partition(part.topic, part.partition)
            ranges.append(PartitionComparison(partition, part, is_promoted=is_promoted))
        async with self._open_source(link) as source:
            return await compare_records(source, ranges, link.bytes_per_second, self._context.clock)

    async def _compare(self, call: AdminCall) -> Comparison:
        """Compare the named topics' settings and group offsets, and return their offset ranges.

        The client compares the records of those ranges in later calls. If no topic is named, this
        compares the lists of topics.
        """
        selection = call.arguments(Selection)
        link, notes = self._context.link(selection.name), OperatorNotes()
        differences: list[str] = []
        keys: list[TopicPartition] = []
        async with self._open_source(link) as source:
            source_topics = (await source.confirmed_topics(selection.topics or None)).found
            if not selection.topics:
                return await self._compare_topic_lists(link, source)
            settings = await source.call(topics.read_settings, [*source_topics])
            for name in paced(selection.topics):
                copy = self._mirrored_topic(link, name)
                if name not in source_topics or topics.is_recreated(copy, source_topics[name]):
                    differences.append(f"{name}: the source has deleted it, or hides it")
                    continue
                topic_differences = self._differences(
                    copy, source_topics[name], settings[name], notes
                )
                differences += [f"{name}: {difference}" for difference in topic_differences]
                count = len(self._context.state.topics[copy.topic_id].partitions)
                keys += [
                    (name, partition.index) for partition in source_topics[name].partitions[:count]
                ]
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

    async def _compare_topic_lists(self, link: MirrorLink, source: Source) -> Comparison:
        """Report the selected topics without a copy, and differences in ACLs, quotas and group
        settings.
        """
        listing = await topics.TopicSync(self._context).list_topics(link, source)
        state = self._context.state
        selected = {
            name
            for name, topic in paced(listing.found.items())
            if topics.is_selected(self._context, link, topic)
        } | {
            name
            for name, code in listing.errors.items()
            if link.selects_topic(name) and code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        }
        copies = {state.topics[copy.topic_id].name for copy in state.topics_of_link(link.name)}
        missing = [
            f"{name}: the link selects it, but has no copy" for name in sorted(selected - copies)
        ]
        client_differences = (
            []
            if link.is_promoted
            else await compare_client_settings(self._context, link, source, copies)
        )
        return Comparison(
            differences=(
                *missing,
                *(
                    str(difference)
                    for difference in client_differences
                    if difference.severity != NOTE
                ),
            ),
            notes=tuple(
                str(difference) for difference in client_differences if difference.severity == NOTE
            ),
        )

    def _differences(
        self,
        copy: MirroredTopic,
        source_topic: TopicDescription,
        settings: topics.SourceTopicSettings | str,
        notes: OperatorNotes,
    ) -> Iterator[str]:
        """Yield the differences in partition count and settings.

        If `settings` is a string, it is the reason why the source's settings could not be read.
        """
        state, is_promoted = self._context.state, copy.state is MirrorState.PROMOTED
        local_count, source_count = (
            len(state.topics[copy.topic_id].partitions),
            len(source_topic.partitions),
        )
        if local_count < source_count or (local_count > source_count and not is_promoted):
            yield (
                f"the number of partitions is {source_count} at the source, and {local_count} here"
            )
        if is_promoted:
            notes.add("The settings of promoted topics are not compared: {}.", source_topic.name)
        elif isinstance(settings, str):
            yield settings
        else:
            defaults = topics.local_defaults(self._context)
            expected_configs = topics.settings_synced_from_source(
                source_topic.name, settings, defaults, notes
            )
            local_configs = state.configs.get((TOPIC, source_topic.name), {})
            for key in sorted(filter(is_followed, {*expected_configs, *local_configs})):
                if expected_configs.get(key) != local_configs.get(key):
                    values = expected_configs.get(key, "not set"), local_configs.get(key, "not set")
                    yield f"{key} is {values[0]} at the source, and {values[1]} here"

    async def _compare_groups(
        self, link: MirrorLink, source: Source, keys: list[TopicPartition]
    ) -> Comparison:
        """Compare the offsets of groups.

        An offset that differs is read again, to find out whether its group is still consuming.
        """
        names = {name for name, _ in keys}
        promoted = {
            name for name in names if self._mirrored_topic(link, name).state is MirrorState.PROMOTED
        }
        first_source_offsets, local_offsets, forbidden = await self._read_both_clusters_offsets(
            link, source, keys
        )
        unequal = [
            key
            for key in first_source_offsets
            if local_offsets.get(key) != first_source_offsets[key]
        ]
        equal_count, source_offsets = len(first_source_offsets) - len(unequal), first_source_offsets
        if unequal:
            await asyncio.sleep(GROUP_OFFSET_SYNC_SECONDS)
            source_offsets, local_offsets, forbidden = await self._read_both_clusters_offsets(
                link, source, keys
            )
        consuming_groups, differences = set(), {}
        for key in paced(filter(source_offsets.__contains__, unequal)):
            group_id, topic, index = key
            local_offset, source_offset = local_offsets.get(key), source_offsets[key]
            if local_offset in (first_source_offsets[key], source_offset):
                equal_count += 1
                continue
            if local_offset is None:
                is_consuming = False
            elif topic in promoted:
                is_consuming = local_offset > source_offset
            else:
                is_consuming = (
                    first_source_offsets[key] < source_offset and local_offset < source_offset
                )
            if is_consuming:
                consuming_groups.add(group_id)
            else:
                differences[group_id, topic] = (
                    f"{topic}-{index}: the offset of group '{group_id}' is {source_offset} "
                    f"at the source, and {'missing' if local_offset is None else local_offset} here"
                )
        notes = await source.call(hidden_groups_notes)
        may_hide = bool(notes)
        if consuming_groups:
            notes.append(
                "These groups are consuming at the source, or have read further here: "
                f"{join_names(sorted(consuming_groups))}."
            )
        copies = names - promoted
        local_only_groups = {
            group_id
            for group_id, name, _ in local_offsets.keys() - source_offsets
            if name in copies
        }
        hidden = {
            group_id for group_id in local_only_groups if may_hide and link.selects_group(group_id)
        }
        if extra := local_only_groups - hidden - forbidden:
            notes.append(
                "These groups have offsets here that the link excludes, or that the source lacks: "
                f"{join_names(sorted(extra))}. Delete a group here if it must not continue from "
                "them."
            )
        return Comparison(
            equal_group_offsets=equal_count,
            differences=(*differences.values(), *map(forbidden_group_text, sorted(forbidden))),
            notes=tuple(notes),
        )

    async def _read_both_clusters_offsets(
        self, link: MirrorLink, source: Source, keys: list[TopicPartition]
    ) -> tuple[CommittedGroupOffsets, CommittedGroupOffsets, set[str]]:
        """Return the source's offsets, this cluster's offsets, and the groups that the link's user
        may not read.

        The source's offsets are capped at the ends of its logs.
        """
        context, names = self._context, {name for name, _ in keys}
        source_groups = await source.call(read_groups, link.selects_group, names.__contains__)
        if failures := {*source_groups.faults}.difference(
            map(forbidden_group_text, source_groups.forbidden)
        ):
            raise SourceError(ErrorCode.COORDINATOR_NOT_AVAILABLE, min(failures))
        ends = await source.offsets(keys)
        source_offsets: CommittedGroupOffsets = {}
        local_offsets: CommittedGroupOffsets = {}
        for group_id, commits in source_groups.offsets.items():
            for key in paced(commits.keys() & ends.keys()):
                source_offsets[group_id, key[0], key[1]] = min(commits[key][0], ends[key])
        is_share_by_group: dict[str, bool] = {}
        for broker_id in [i for i, broker in context.state.brokers.items() if broker.active]:
            is_share_by_group |= await context.call(broker_id, _GROUPS_CALL)
        is_share_by_group |= {
            group_id: group_id in source_groups.shares for group_id in source_groups.offsets
        }

        async def read(group_id: str) -> None:
            if (owner := context.groups.partition_of(group_id)) is None:
                return
            if owner.leader_id is None:
                raise ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "a coordinator is down")
            rows = await context.call(
                owner.leader_id, _OFFSETS_CALL, (group_id, is_share_by_group[group_id])
            )
            local_offsets.update(
                {(group_id, topic, index): offset for topic, index, offset in rows}
            )

        group_ids = [*is_share_by_group]
        for chunk in batched(group_ids, GROUPS_AT_ONCE):
            await asyncio.gather(*map(read, chunk))
        return source_offsets, local_offsets, source_groups.forbidden

    async def _list_groups(self, _: Any) -> dict[str, bool]:
        """Return for each group of this coordinator whether it is a share group."""
        groups = await self._context.groups.list_groups()
        return {group.group_id: group.protocol_type == "share" for group in groups}

    async def _group_offsets(self, arguments: Any) -> list[tuple[str, int, int]]:
        """Return a group's offsets as (topic, partition, offset).

        Runs on the group's coordinator.
        """
        (group_id, is_share), context = arguments, self._context
        try:
            if is_share:
                states = await context.share_groups.open().read_states(group_id, lambda *_: True)
                return [
                    (topic.name, key.index, state.start_offset)
                    for key, state in states.items()
                    if (topic := context.state.topics.get(key.topic_id))
                    and state.start_offset is not None
                ]
            offsets = await context.groups.fetch(OffsetsRequest(group_id, None))
        except ProtocolError as error:
            if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                raise
            return []
        current = filter(context.groups.is_current, offsets)
        return [
            (fetched.topic, fetched.partition, fetched.committed.offset)
            for fetched in current
            if fetched.committed
        ]
