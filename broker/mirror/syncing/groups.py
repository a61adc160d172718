"""Copies the committed offsets of a mirrored cluster's groups to their coordinators in this
cluster.

A round sends the groups whose offsets have changed, and all groups every FULL_ROUND_INTERVAL_MS. A
coordinator writes only what differs, and does not overwrite offsets that local consumers have
committed (broker/coordinators/groups/mirrored_offsets.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from broker.coordinators.groups.mirrored_offsets import MirroredOffsetUpdate
from broker.mirror.source import Source
from broker.mirror.syncing.source_groups import (
    Commits,
    SourceGroupOffsets,
    forbidden_group_text,
    read_groups,
)
from broker.mirror.syncing.topics import is_recreated, mirroring_topics
from broker.replication.remote_ends import QUERIED_PARTITIONS_MAX
from broker.shares.state.interfaces import SharePartitionKey, ShareState
from controller.metadata.mirror_state import MirroredTopic, MirrorLink
from ottla.client.connections.leaders import TopicPartition
from ottla.client.errors import sentence
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced
lazy from broker.mirror.context import MirrorContext

OFFSETS_PER_CALL: Final = 500
GROUPS_PER_CALL: Final = 50
METADATA_LENGTH_PER_CALL: Final = 64 * 1024
CALLS_IN_FLIGHT_MAX: Final = 10
"""The most concurrent calls to one coordinator."""
STORE_SECONDS_MAX: Final = 8.0
FULL_ROUND_INTERVAL_MS: Final = 10_000
_STORE_CALL: Final = "groups.store"
_CONFIRM_CALL: Final = "groups.confirm"


class GroupOffsetsToCopy(NamedTuple):
    """The offsets of one group, as they are sent to its coordinator."""

    group_id: str
    is_share: bool
    offsets: list[MirroredOffsetUpdate]


@dataclass(slots=True)
class GroupCopyRoundResult:
    """The result of one round of copying group offsets."""

    found: SourceGroupOffsets = field(default_factory=SourceGroupOffsets)
    """The groups and offsets that were read at the source."""
    names: Collection[str] = ()
    """The topics that were read."""
    kept: set[str] = field(default_factory=set)
    """The groups that consume here, and whose offsets differ from the source's."""
    faults: list[str] = field(default_factory=list)
    topics: dict[str, MirroredTopic] = field(default_factory=dict)
    """The topics in which all offsets are stored."""
    groups_ahead_of_copied_records: set[str] = field(default_factory=set)
    """The groups with an offset beyond the end of a copy."""
    next_full_round_ms: int = 0
    """When all groups are sent again."""

    @property
    def failures(self) -> list[str]:
        """The faults other than forbidden groups."""
        refusals = {*map(forbidden_group_text, self.found.forbidden)}
        return [fault for fault in self.faults if fault not in refusals]

    def has_stored(self, group_id: str, commits: Commits) -> bool:
        """Return whether this round has stored exactly these offsets for the group."""
        is_exact = group_id not in self.kept and group_id not in self.groups_ahead_of_copied_records
        return is_exact and self.found.offsets.get(group_id) == commits


class GroupOffsetCopier:
    """Copies group offsets.

    Each broker has one: the runner calls `copy`, and all serve its calls.
    """

    def __init__(self, context: MirrorContext) -> None:
        self._context = context
        context.serve(_STORE_CALL, self._store)
        context.serve(_CONFIRM_CALL, self._confirm)

    async def copy(
        self,
        link: MirrorLink,
        source: Source,
        drained: Collection[str] | None = None,
        *,
        previous: GroupCopyRoundResult | None = None,
    ) -> GroupCopyRoundResult:
        """Copy the group offsets in all topics, or only in `drained`, whose records are all copied.

        Raises ProtocolError. Call this under `run_coroutine`, so that its long loops yield to the
        event loop.
        """
        context, is_final = self._context, drained is not None
        copies = mirroring_topics(context, link.name)
        names = copies.keys() & (copies if drained is None else drained)
        if not names:
            return GroupCopyRoundResult()
        now_ms = context.clock.now_ms()
        if previous is None or previous.topics != copies or now_ms >= previous.next_full_round_ms:
            previous = GroupCopyRoundResult(next_full_round_ms=now_ms + FULL_ROUND_INTERVAL_MS)
        is_full = not previous.topics
        source_groups = await source.call(
            read_groups,
            link.selects_group,
            names.__contains__,
            require_stable=is_final,
            checks_coordinators=is_full,
        )
        changed_groups = {
            group_id: commits
            for group_id, commits in paced(source_groups.offsets.items())
            if not previous.has_stored(group_id, commits)
        }
        result = GroupCopyRoundResult(
            source_groups,
            names,
            faults=[*source_groups.faults],
            next_full_round_ms=previous.next_full_round_ms,
        )
        if not is_full:
            names = {name for commits in changed_groups.values() for name, _ in paced(commits)}
        # List the topics after reading the offsets, so that no offset of a recreated topic reaches
        # the copy of the former topic.
        listed = (await source.topics(names)).found if names else {}
        valid_topics = {
            name for name in names & listed.keys() if not is_recreated(copies[name], listed[name])
        }
        if is_final:
            result.faults += [
                f"the source does not report topic '{name}'" for name in names - valid_topics
            ]
        partitions = {
            (name, index)
            for commits in changed_groups.values()
            for name, index in paced(commits)
            if name in valid_topics and index < len(listed[name].partitions)
        }
        ends = await (source.offsets(partitions) if is_final else self._high_watermarks(partitions))
        if ends:
            await context.groups.topic.ensure()
        by_broker: dict[int | None, list[GroupOffsetsToCopy]] = defaultdict(list)
        for group_id, commits in changed_groups.items():
            offsets = [
                MirroredOffsetUpdate(*key, copies[key[0]].since_timestamp_ms, *commit, ends[key])
                for key, commit in paced(commits.items())
                if key in ends
            ]
            if any(offset.offset > offset.end_offset for offset in offsets):
                result.groups_ahead_of_copied_records.add(group_id)
            if offsets and (owner := context.groups.partition_of(group_id)) is not None:
                group = GroupOffsetsToCopy(group_id, group_id in source_groups.shares, offsets)
                by_broker[owner.leader_id].append(group)
        await asyncio.gather(*(self._send(link, *item, result) for item in by_broker.items()))
        if not result.faults and not is_final:
            incomplete = (names - valid_topics) | {name for name, _ in partitions - ends.keys()}
            result.topics = {name: copies[name] for name in copies.keys() - incomplete}
            if is_full:
                await self._announce_offsets_up_to_date(result.topics)
        return result

    async def _high_watermarks(
        self, partitions: Collection[TopicPartition]
    ) -> dict[TopicPartition, int]:
        """Return the high watermarks of the copies whose leaders respond."""
        ends, remote = {}, []
        for key in paced(partitions):
            local = self._context.replicas.maybe_partition(*key)
            if local is not None and local.is_leader:
                ends[key] = local.high_watermark
            else:
                remote.append(key)
        for start in range(0, len(remote), QUERIED_PARTITIONS_MAX):
            reports = await self._context.remote_ends.ask(
                remote[start : start + QUERIED_PARTITIONS_MAX]
            )
            ends.update((key, report.high_watermark) for key, report in reports.items())
        return ends

    async def _send(
        self,
        link: MirrorLink,
        broker_id: int | None,
        groups: list[GroupOffsetsToCopy],
        result: GroupCopyRoundResult,
    ) -> None:
        """Send the groups to their coordinator, and add its faults and kept groups to `result`."""
        if broker_id is None:
            result.faults.append("some groups have no coordinator here; run 'ottla doctor'")
            return
        parts = split_into_calls(groups)

        async def send() -> None:
            try:
                for part in parts:
                    text = json.dumps(part)  # many times faster than the call's stepwise encoder
                    stored = await self._context.call(broker_id, _STORE_CALL, (link.name, text))
                    result.kept.update(stored["kept"])
                    result.faults += stored["faults"]
            except ProtocolError as error:
                result.faults.append(f"broker {broker_id} does not store them: {sentence(error)}")

        async with asyncio.TaskGroup() as senders:
            for _ in range(CALLS_IN_FLIGHT_MAX):
                senders.create_task(send())
                await asyncio.sleep(0)  # start one sender in each iteration of the event loop

    async def _announce_offsets_up_to_date(self, topics: Collection[str]) -> None:
        """Tell all coordinators that the group offsets in these topics are up to date."""

        async def send(broker_id: int) -> None:
            # Without the confirmation, that broker does not expire the copied offsets.
            with contextlib.suppress(ProtocolError):
                await self._context.call(broker_id, _CONFIRM_CALL, [*topics], timeout_ms=1_000)

        brokers = self._context.state.brokers
        await asyncio.gather(*(send(i) for i, broker in brokers.items() if broker.active))

    # ---- on the coordinator

    async def _confirm(self, topics: Any) -> None:
        self._context.groups.confirm_mirrored_offsets(topics)

    async def _store(self, arguments: Any) -> Mapping[str, list[str]]:
        """Store the received offsets.

        Return the faults, and the groups that keep their own offsets.
        """
        link = self._context.link(arguments[0])
        result: dict[str, list[str]] = {"kept": [], "faults": []}

        async def store(group_id: str, is_share: bool, rows: list[Any]) -> None:
            offsets = [MirroredOffsetUpdate(*row) for row in rows]
            try:
                async with asyncio.timeout(STORE_SECONDS_MAX):
                    if is_share:
                        is_equal = await self._store_share_group_offsets(link, group_id, offsets)
                    else:
                        is_equal = await self._context.groups.store_mirrored_offsets(
                            group_id, offsets
                        )
            except (ProtocolError, TimeoutError) as error:
                result["faults"].append(f"group '{group_id}' is not stored: {sentence(error)}")
            else:
                if not is_equal:
                    result["kept"].append(group_id)

        await asyncio.gather(*(store(*group) for group in json.loads(arguments[1])))
        return result

    async def _store_share_group_offsets(
        self, link: MirrorLink, group_id: str, offsets: Sequence[MirroredOffsetUpdate]
    ) -> bool:
        """Store a share group's start offsets.

        Return False if the group keeps offsets of its own.
        """
        shares = self._context.share_groups.open()
        wanted = {(copy.topic, copy.partition) for copy in offsets}
        states = await shares.read_states(group_id, lambda *key: key in wanted)
        view = self._context.groups.topics_view()
        changes, is_equal = {}, True
        for copy in offsets:
            # A `period` is the time at which the mirroring of the topic began.
            if view.mirror_period_by_topic.get(copy.topic) != copy.period:
                raise ProtocolError(ErrorCode.NOT_COORDINATOR, "a mirrored topic has changed")
            key = SharePartitionKey(group_id, view.topics[copy.topic][0], copy.partition)
            state = states.get(key, ShareState(0, None))
            if (offset := copy.capped_offset(state.start_offset)) == state.start_offset:
                continue
            # A leader epoch shows that records were delivered here, possibly before a reversal.
            if state.leader_epoch is None or (
                link.generation and offset > (state.start_offset or 0)
            ):
                changes[key] = offset
            else:
                is_equal = False
        try:
            if changes:
                await shares.reset(group_id, changes)
        except ProtocolError as error:
            if error.code not in (ErrorCode.NON_EMPTY_GROUP, ErrorCode.GROUP_ID_NOT_FOUND):
                raise
            return False
        return is_equal


def split_into_calls(groups: Sequence[GroupOffsetsToCopy]) -> Iterator[list[GroupOffsetsToCopy]]:
    """Split the groups into parts that each fit one call. A large group spans several parts."""
    part: list[GroupOffsetsToCopy] = []
    count = length = 0
    for group in groups:
        for offset in group.offsets:
            starts_new_group = not part or part[-1].group_id != group.group_id
            is_full = count == OFFSETS_PER_CALL or length >= METADATA_LENGTH_PER_CALL
            if is_full or (starts_new_group and len(part) == GROUPS_PER_CALL):
                yield part
                part, count, length = [], 0, 0
            if starts_new_group or not part:
                part.append(group._replace(offsets=[]))
            part[-1].offsets.append(offset)
            count, length = count + 1, length + len(offset.metadata)
    if part:
        yield part
