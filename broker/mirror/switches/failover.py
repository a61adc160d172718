"""Fails over: makes mirrored topics writable without waiting for the source cluster.

switch_state.py describes the stored states.

A failover aborts the open transactions. It stores their list and the end offsets before it writes
any abort marker, so the report is the same after a crash at any step. A topic whose partitions are
unavailable delays the other topics only briefly.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final

from broker.mirror.source import Source, SourceError
from broker.mirror.switches.late_writes import read_offset_ranges
from broker.mirror.switches.switch_state import (
    PROMOTION_NOTE_KEY,
    link_marked_promoted,
    read_promotion_note,
    select_topics,
    stop_cause,
    store_switch_state,
    topics_in_state,
    with_promotion_note,
)
from broker.mirror.switches.tails import (
    LISTED_TRANSACTIONS_MAX,
    LogEndState,
    LogEndStateReader,
    NotReadyReasons,
    fault_sentences,
    uncommitted_fault,
)
from broker.mirror.syncing.topics import local_defaults
from controller.metadata.mirror_state import MirroredTopic, MirrorState
from controller.metadata.state import TOPIC
from ottla.client.connections.leaders import TopicPartition
from ottla.core.health.problems import named
from ottla.protocol.calls.mirror import Difference
from ottla.protocol.calls.mirror_switch import PromotedTopic, SwitchReport, SwitchRequest
from storage.config import LogConfig
from storage.process.slicing import paced
lazy from broker.mirror.context import MirrorContext

SOURCE_WAIT_MS_MAX: Final = 3_000
"""How long to wait for the source.

The time suffices to log in to a distant cluster, and is short because a lost source must not delay
a failover.
"""
LEADER_WAIT_MS_MAX: Final = 10_000
TRANSACTION_MARKER_SPREAD_MS: Final = 60_000
"""A source may write the markers of one transaction this far apart, as during an election."""


class Failover:
    """One failover of a link or some of its topics. Methods raise ProtocolError and may be
    repeated.
    """

    def __init__(
        self, context: MirrorContext, tails: LogEndStateReader, request: SwitchRequest
    ) -> None:
        self._context = context
        self._tails = tails
        self._request = request
        self._source_ends: dict[TopicPartition, int] = {}

    async def run(
        self, source: Source, differences: Sequence[Difference], *, is_trial: bool
    ) -> SwitchReport:
        """Fail over, or only report what that would do if `is_trial`.

        `differences` are stored in the link if the whole link fails over.
        """
        context, request = self._context, self._request
        notes = await self._read_source_ends(source)
        if is_trial:
            unfinished = self._initial_states() | self._unfinished_topics()
            measured, faults = await self._determine_end_offsets(unfinished, 0, is_final=False)
            topics = tuple(map(read_promotion_note, measured.values()))
            return SwitchReport(
                topics=topics, obstacles=tuple(fault_sentences(faults)), notes=notes
            )
        link = (
            None
            if request.topics
            else link_marked_promoted(context.link(request.name), differences)
        )
        await store_switch_state(context, self._initial_states().values(), link=link)
        obstacles = fault_sentences(await self.finish(LEADER_WAIT_MS_MAX))
        if waiting := [*self._unfinished_topics()]:
            obstacles.append(f"the cluster opens {named('topic', waiting)} as soon as it can")
        return SwitchReport(obstacles=tuple(obstacles), notes=notes)

    async def finish(self, wait_ms: int) -> NotReadyReasons:
        """Continue from the stored state. Return what the remaining topics wait for."""
        context = self._context
        if not (unfinished := self._unfinished_topics()):
            return {}
        measured, faults = await self._determine_end_offsets(unfinished, wait_ms, is_final=True)
        changed = [topic for name, topic in measured.items() if topic != unfinished[name]]
        # For outdated copies, deletion by age is switched off (see `_is_stopped_or_far_behind`).
        retained = [
            topic.topic_id
            for topic in paced(changed)
            if read_promotion_note(topic).former_retention_ms is not None
        ]
        await store_switch_state(context, changed, retained=retained)
        ready = {
            name: topic for name, topic in self._unfinished_topics().items() if name in measured
        }
        _, abort_faults = await self._tails.wait(
            self._request.name, ready, open_transaction_fault, wait_ms, aborting=ready.values()
        )
        done = ready.keys() - {name for name, _ in abort_faults}
        await store_switch_state(
            context, (replace(ready[name], state=MirrorState.PROMOTED) for name in done)
        )
        return faults | abort_faults

    def _topics(self, *states: MirrorState) -> dict[str, MirroredTopic]:
        request = self._request
        return topics_in_state(
            select_topics(self._context.state, request.name, request.topics), *states
        )

    def _unfinished_topics(self) -> dict[str, MirroredTopic]:
        """Return the topics whose failover has begun, but which are not writable yet."""
        return {
            n: topic
            for n, topic in self._topics(MirrorState.PROMOTING).items()
            if PROMOTION_NOTE_KEY in topic.notes
        }

    def _initial_states(self) -> dict[str, MirroredTopic]:
        """Return the first state to store for each topic whose failover has not begun."""
        begun = {}
        for name, topic in paced(self._topics(MirrorState.MIRRORING, MirrorState.STOPPED).items()):
            note = PromotedTopic(
                name=name,
                source_topic_id=topic.source_topic_id.hex(),
                is_failover=True,
                stop_reason=stop_cause(topic),
            )
            begun[name] = with_promotion_note(topic, MirrorState.PROMOTING, note)
        return begun

    async def _read_source_ends(self, source: Source) -> tuple[str, ...]:
        """Read the source's end offsets for a more exact report, if it responds. Returns notes."""
        with contextlib.suppress(SourceError, TimeoutError):
            async with asyncio.timeout(SOURCE_WAIT_MS_MAX / 1000):
                _, logs = await source.call(read_offset_ranges, [*self._topics(*MirrorState)])
            self._source_ends = {key: log.stop for key, log in logs.items()}
        if not self._source_ends:
            return ()
        return ("The source still responds. Stop its clients, or both clusters accept writes.",)

    async def _determine_end_offsets(
        self, topics: Mapping[str, MirroredTopic], wait_ms: int, *, is_final: bool
    ) -> tuple[dict[str, MirroredTopic], NotReadyReasons]:
        """Return the topics whose ends are known, with the ends in their notes, and the faults."""
        measured = {
            name: topic
            for name, topic in paced(topics.items())
            if read_promotion_note(topic).end_offsets
        }
        names = topics.keys() - measured.keys()
        fault_of = uncommitted_fault if is_final else lambda tail: ""
        tails, faults = await self._tails.wait(self._request.name, names, fault_of, wait_ms)
        by_topic: dict[str, list[LogEndState]] = defaultdict(list)
        for key, tail in paced(sorted(tails.items())):
            source_end = self._source_ends.get(key, tail.source_end_offset)
            by_topic[tail.topic].append(replace(tail, source_end_offset=source_end))
        covers_whole_link = not faults and len(names) == len(
            select_topics(self._context.state, self._request.name)
        )
        doubtful_ms = (
            _last_caught_up_timestamp_ms(tails.values()) - TRANSACTION_MARKER_SPREAD_MS
            if covers_whole_link
            else 0
        )
        context = self._context
        defaults, timestamp_ms = local_defaults(context), context.clock.timestamp_ms()
        for name in paced(names - {name for name, _ in faults}):
            note = with_log_ends_and_transactions(
                read_promotion_note(topics[name]), by_topic[name], doubtful_ms
            )
            topic_configs = context.state.configs.get((TOPIC, name), {})
            config = LogConfig.from_topic_configs({**defaults, **topic_configs})
            if _is_stopped_or_far_behind(note, by_topic[name], config, timestamp_ms):
                note = replace(note, former_retention_ms=config.retention_ms)
            measured[name] = with_promotion_note(topics[name], MirrorState.PROMOTING, note)
        return measured, faults


def with_log_ends_and_transactions(
    note: PromotedTopic, tails: Sequence[LogEndState], doubtful_ms: int
) -> PromotedTopic:
    """Return the note with the ends and the transactions of the topic's partitions.

    A transaction that ended after `doubtful_ms` is listed as doubtful: its records or markers in
    other partitions may never have been copied.
    """
    ended = sorted((transaction for tail in tails for transaction in tail.ended), reverse=True)
    doubtful = {producer_id: None for seen_ms, producer_id in ended if seen_ms >= doubtful_ms}
    return replace(
        note,
        end_offsets=tuple(tail.end_offset for tail in tails),
        source_end_offsets=tuple(tail.source_end_offset for tail in tails),
        complete_timestamp_ms=_last_caught_up_timestamp_ms(tails) or None,
        aborted_count=sum(tail.open_count for tail in tails),
        aborted=tuple(transaction for tail in tails for transaction in tail.open)[
            :LISTED_TRANSACTIONS_MAX
        ],
        doubtful_producer_ids=tuple(doubtful)[:LISTED_TRANSACTIONS_MAX],
    )


def open_transaction_fault(tail: LogEndState) -> str:
    """Return why the log is not final: an open transaction or uncommitted records, or ""."""
    return "a transaction is still open" if tail.open_count else uncommitted_fault(tail)


def _is_stopped_or_far_behind(
    note: PromotedTopic, tails: Sequence[LogEndState], config: LogConfig, timestamp_ms: int
) -> bool:
    """Return whether the copy has stopped, or has been behind for half of its retention.

    Deletion by age resumes when the topic becomes writable. In an outdated copy, it could delete
    most records before a consumer reads them, and the source's records may be lost too.
    """
    times = [tail.complete_timestamp_ms for tail in tails if tail.start_offset < tail.end_offset]
    if not times or not config.deletes or config.retention_ms is None:
        return False
    return bool(note.stop_reason) or timestamp_ms - max(times) > config.retention_ms / 2


def _last_caught_up_timestamp_ms(tails: Collection[LogEndState]) -> int:
    return min((tail.complete_timestamp_ms for tail in tails), default=0)
