"""Promotes mirrored topics: makes them writable, but only if they equal an idle source cluster.

1. Sample the source twice, SAMPLE_INTERVAL_MS apart.
2. Wait until each copy has committed exactly the source's records.
3. Copy the settings, the ACLs and the offsets of groups a last time.
4. Stop the copying, and check both sides again: a part of a transaction may have just arrived.
5. Make all topics writable in one controller command.

No step writes to a log, so a promotion that ends before step 5 can return to mirroring.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from broker.mirror.calls import gather_or_cancel
from broker.mirror.differences import delete_groups_command, exclude_topics_command
from broker.mirror.source import Source, SourceError
from broker.mirror.switches.standstill import (
    SourceSample,
    consumers_text,
    grown_partitions,
    has_group_committed_to_end,
    sample_source,
    source_activity_obstacles,
)
from broker.mirror.switches.switch_state import (
    PROMOTION_NOTE_KEY,
    SwitchRefused,
    link_marked_promoted,
    refuse_if_obstacles,
    select_topics,
    store_switch_state,
    topics_in_state,
    with_promotion_note,
)
from broker.mirror.switches.tails import (
    LogEndState,
    LogEndStateReader,
    fault_sentences,
    min_isr_fault,
    uncommitted_fault,
)
from broker.mirror.syncing.clients import find_clients, find_consuming_groups
from broker.mirror.syncing.topics import is_recreated, is_selected, leader_epoch_above_source
from controller.metadata.mirror_state import MirroredTopic, MirrorState
from ottla.client.errors import sentence
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import named
from ottla.protocol.calls.mirror import PROBLEM, TOPICS, SourceClient
from ottla.protocol.calls.mirror_switch import PromotedTopic, SwitchReport, SwitchRequest
lazy from broker.mirror.context import MirrorContext
lazy from broker.mirror.syncing.runner import LinkRunner

SAMPLE_INTERVAL_MS: Final = 1_500
"""The time between two samples. It exceeds the pause of a client that writes or commits once a
second.
"""
CATCH_UP_STALL_MS_MAX: Final = 15_000
"""How long to wait for the copies while no records arrive. A dry run waits only this long."""
FINAL_SYNC_RETRY_MS_MAX: Final = 5_000
"""How long the final sync is retried, for example while a coordinator loads."""
_RETRY_MS: Final = 200


class Promotion:
    """One attempt at a promotion.

    If `run` raises SwitchRefused or ProtocolError, `undo_promotion` must follow.

    `sources` are two clients of the source: one reads the logs, and the other reads the groups.
    `tails` asks the local leaders how their logs end.
    """

    def __init__(
        self,
        context: MirrorContext,
        tails: LogEndStateReader,
        runner: LinkRunner,
        sources: tuple[Source, Source],
        request: SwitchRequest,
    ) -> None:
        self._context = context
        self._tails = tails
        self._runner = runner
        self._source, self._group_source = sources
        self._request = request
        self._link = context.link(request.name)
        self._copies: dict[str, MirroredTopic] = {}

    async def run(self, *, is_trial: bool) -> SwitchReport:
        """Run the five steps. A dry run (`is_trial`) ends after step 3."""
        first = await self._select_and_sample()
        if any(self._mismatch_obstacles(first)) and not is_trial:
            await self._sync((), ())
            first = await self._select_and_sample()
        refuse_if_obstacles(self._mismatch_obstacles(first))
        active_groups, _ = await gather_or_cancel(
            self._active_groups(), asyncio.sleep(SAMPLE_INTERVAL_MS / 1000)
        )
        obstacles: list[str] = []
        notes: list[str] = []

        @contextlib.contextmanager
        def collect_obstacles() -> Iterator[None]:
            """Let a dry run continue after an obstacle, so that it names the others too."""
            try:
                yield
            except SwitchRefused as refused:
                if not is_trial:
                    raise
                obstacles.extend(refused.args)

        with collect_obstacles():
            await self._check_source(first)
        is_idle = not obstacles
        with collect_obstacles():
            notes += self._check_members(first, active_groups)
        # The copies and the offsets of a source that still changes cannot be compared.
        if is_idle:
            with collect_obstacles():
                await self._check_copies(
                    partial(_lag_fault, self._link.name, first), while_copying=not is_trial
                )
                # A dry run synchronizes too. That is harmless, because the link's periodic
                # synchronization would make the same changes.
                locally_consumed_groups = await self._sync({*self._copies}, first.groups.offsets)
                notes += self._check_no_local_consumption(sorted(locally_consumed_groups))
        differences = tuple(self._runner.differences(is_final=True))
        if not self._request.topics:
            obstacles += (str(d) for d in differences if (d.kind, d.severity) == (TOPICS, PROBLEM))
        refuse_if_obstacles(obstacles)
        notes += self._excluded_topic_notes(first)
        topics = tuple(_promoted_topic(name, copy, first) for name, copy in self._copies.items())
        if not is_trial:
            await self._open_for_writes(first, topics)
        return SwitchReport(topics=topics, notes=tuple(notes), differences=differences)

    async def _select_and_sample(self) -> SourceSample:
        """Store the topics to promote in `_copies`, and take a sample of the source."""
        name = self._link.name
        if self._link.is_paused:
            raise SwitchRefused(f"the mirror is paused; run 'ottla mirror resume {name}' first")
        topics = select_topics(self._context.state, name, self._request.topics)
        refuse_if_obstacles(
            f"topic '{topic}' is {copy.state}: {copy.reason or 'its failover has not ended'}; "
            f"'ottla mirror failover {name} --topic {topic}' opens it as it is"
            for topic, copy in topics_in_state(
                topics, MirrorState.STOPPED, MirrorState.PROMOTING
            ).items()
        )
        self._copies = topics_in_state(topics, MirrorState.MIRRORING)
        return await sample_source(self._link, self._source, self._group_source, self._copies)

    def _mismatch_obstacles(self, sample: SourceSample) -> Iterator[str]:
        """Yield an obstacle for the topics and partitions that only one side has."""
        state, link = self._context.state, self._link
        for name, copy in self._copies.items():
            original, local = sample.topics.found.get(name), state.topics.get(copy.topic_id)
            if original is None or local is None or is_recreated(copy, original):
                yield (
                    f"topic '{name}' is deleted, recreated or hidden from the link's user; 'ottla "
                    f"mirror status {link.name}' shows what to do"
                )
            elif len(original.partitions) != len(local.partitions):
                yield (
                    f"topic '{name}' has {len(original.partitions)} partitions at the source and "
                    f"{len(local.partitions)} here; try again when the link has added them"
                )
        if self._request.topics or link.is_promoted:
            return
        copied_names = {
            *self._copies,
            *topics_in_state(select_topics(state, link.name), MirrorState.PROMOTED),
        }
        selected = {
            n for n, t in sample.topics.found.items() if is_selected(self._context, link, t)
        }
        selected.update(filter(link.selects_topic, (*sample.topics.errors, *self._runner.skipped)))
        for name in sorted(selected - copied_names):
            reason = self._runner.skipped.get(name, "it is new; try again in a few seconds")
            exclusion = exclude_topics_command(link, [name])
            yield f"the source's topic '{name}' has no copy: {reason}, or use {exclusion}"
        if not selected and not copied_names:
            yield "the link has no topic; check its patterns, and its user's rights at the source"

    async def _check_source(self, first: SourceSample) -> None:
        """Sample the source again, and refuse the promotion if it is not idle since the sample
        `first`.
        """
        latest = await sample_source(self._link, self._source, self._group_source, self._copies)
        refuse_if_obstacles(self._mismatch_obstacles(latest))
        if any(source_activity_obstacles(first, latest)):
            try:
                clients = await self._clients(first, latest)
            except SourceError:
                clients = ()
            refuse_if_obstacles(source_activity_obstacles(first, latest, clients))

    async def _active_groups(self) -> list[SourceClient]:
        if not self._link.syncs_groups:
            return []
        return await self._group_source.call(find_consuming_groups, {*self._copies})

    def _check_members(self, first: SourceSample, groups: list[SourceClient]) -> list[str]:
        """Refuse the promotion if members at the source may still commit. Returns notes.

        A consumer may commit less often than the source is sampled.
        """
        if not self._request.allows_members:
            refuse_if_obstacles(
                f"group '{group.name}' has members at the source that may still commit; stop "
                f"{consumers_text(group)}, or add --allow-members if they have ended without "
                "leaving"
                for group in groups
                if self._link.selects_group(group.name)
                and not has_group_committed_to_end(group, first)
            )
        names = [group.name for group in groups if group.topics]
        return [f"The source still has members of {named('group', names)}."] if names else []

    def _check_no_local_consumption(self, groups: list[str]) -> list[str]:
        """Refuse the promotion if groups have consumed in this cluster, unless the request keeps
        their offsets.

        If someone has test-read here with a group's id, the group's real consumers would skip those
        records. Returns notes for the report.
        """
        if not self._request.keeps_offsets:
            refuse_if_obstacles(
                f"group '{name}' has consumed here, and its offsets differ from the source's; "
                f"run {delete_groups_command([name])} here to copy them, or add --keep-offsets if "
                "its consumers have moved"
                for name in groups
            )
        return (
            [f"This cluster keeps its own offsets of {named('group', groups)}."] if groups else []
        )

    def _excluded_topic_notes(self, sample: SourceSample) -> Iterator[str]:
        """Yield a note about the source's topics that the link does not mirror."""
        context, link = self._context, self._link
        unfiltered = replace(link, topics=(), excluded_topics=(), syncs_schemas=True)
        names = {n for n, t in sample.topics.found.items() if is_selected(context, unfiltered, t)}
        if self._request.topics:
            return
        names = names - select_topics(context.state, link.name).keys()
        if names:
            yield f"The link leaves out the source's {named('topic', sorted(names))}."

    async def _clients(self, first: SourceSample, latest: SourceSample) -> tuple[SourceClient, ...]:
        return await self._source.call(
            find_clients,
            {*self._copies},
            grown=dict.fromkeys(grown_partitions(first, latest), 0),
            committed={},
            timestamp_ms=self._context.clock.timestamp_ms(),
        )

    async def _check_copies(
        self, fault_of: Callable[[LogEndState], str], *, while_copying: bool = False
    ) -> None:
        """Wait until `fault_of` finds no fault in any partition, or refuse the promotion."""
        _, faults = await self._tails.wait(
            self._link.name,
            self._copies,
            fault_of,
            CATCH_UP_STALL_MS_MAX,
            while_copying=while_copying,
        )
        refuse_if_obstacles(fault_sentences(faults))

    async def _sync(self, drained: Collection[str], group_ids: Collection[str]) -> set[str]:
        """Run step 3, with retries.

        `drained` are the topics whose records are all copied. Returns the groups that have consumed
        in this cluster and keep their own offsets.
        """
        clock = self._context.clock
        deadline_ms = clock.now_ms() + FINAL_SYNC_RETRY_MS_MAX
        while True:
            try:
                return await self._runner.final_sync(drained, group_ids)
            except ProtocolError as error:
                if error.code is ErrorCode.NOT_CONTROLLER:
                    raise
                if clock.now_ms() >= deadline_ms:
                    raise SwitchRefused(sentence(error)) from error
            await asyncio.sleep(_RETRY_MS / 1000)

    async def _open_for_writes(
        self, first: SourceSample, topics: tuple[PromotedTopic, ...]
    ) -> None:
        """Run steps 4 and 5: stop the copying, check both sides again, and make the topics
        writable.
        """
        context, name = self._context, self._link.name
        await store_switch_state(
            context, (replace(t, state=MirrorState.PROMOTING) for t in self._copies.values())
        )
        frozen = _topics_in_final_check(context, name)
        if self._copies.keys() - frozen.keys():
            raise ProtocolError(ErrorCode.NOT_CONTROLLER, "another broker runs the mirror")
        await self._check_source(first)
        await self._check_copies(partial(_mismatch_fault, first))
        originals = [first.topics.found[topic_name] for topic_name in self._copies]
        await store_switch_state(
            context,
            (
                with_promotion_note(frozen[topic.name], MirrorState.PROMOTED, topic)
                for topic in topics
            ),
            link=None if self._request.topics else link_marked_promoted(context.link(name)),
            leader_epoch_min=leader_epoch_above_source(originals),
        )


async def undo_promotion(context: MirrorContext, link_name: str) -> None:
    """Let the topics of a refused or interrupted promotion mirror again."""
    frozen = _topics_in_final_check(context, link_name).values()
    await store_switch_state(
        context, (replace(topic, state=MirrorState.MIRRORING) for topic in frozen)
    )


def _topics_in_final_check(context: MirrorContext, link_name: str) -> dict[str, MirroredTopic]:
    """Return the topics that a promotion has stopped in step 4.

    Those of a failover have a note instead.
    """
    promoting = topics_in_state(select_topics(context.state, link_name), MirrorState.PROMOTING)
    return {
        name: topic for name, topic in promoting.items() if PROMOTION_NOTE_KEY not in topic.notes
    }


def _lag_fault(link_name: str, first: SourceSample, tail: LogEndState) -> str:
    """Return why a partition has not caught up with the sample `first`, or ""."""
    end_offset = first.end_offsets.get((tail.topic, tail.index), 0)
    if not tail.is_verified or tail.end_offset < end_offset:
        return (
            tail.problem
            or f"the copy is behind; run 'ottla mirror status {link_name} --wait' first"
        )
    # A copy that is longer than the first sample means that the source has grown. The next sample
    # detects that, and reports the producer.
    return _mismatch_fault(first, tail) if tail.end_offset == end_offset else ""


def _mismatch_fault(first: SourceSample, tail: LogEndState) -> str:
    """Return why a partition is not a committed, exact copy as of the sample `first`, or ""."""
    if tail.end_offset != first.end_offsets.get((tail.topic, tail.index)):
        return "the copy does not end where the source does; try again"
    if tail.open_count:
        return "the copy has an open transaction, which only a failover aborts"
    return min_isr_fault(tail) or uncommitted_fault(tail)


def _promoted_topic(name: str, copy: MirroredTopic, sample: SourceSample) -> PromotedTopic:
    ends = tuple(
        sample.end_offsets[name, i] for i in range(len(sample.topics.found[name].partitions))
    )
    return PromotedTopic(
        name=name,
        source_topic_id=copy.source_topic_id.hex(),
        end_offsets=ends,
        source_end_offsets=ends,
    )
