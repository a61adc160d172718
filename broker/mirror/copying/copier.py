"""Copies the mirrored partitions that this broker leads, for all links.

Each copy has a `PartitionCopy`, and each link has a `SourceLeaderRouter` that fetches for its
copies.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from broker.control.commands import await_controller
from broker.mirror.copying.partition_copy import (
    MISSED_TOMBSTONES_TEXT,
    PartitionCopy,
    PartitionCopyProgress,
)
from broker.mirror.copying.routing import SourceLeaderRouter
from broker.mirror.source import Source
from broker.mirror.source_network import slow_response_bytes
from broker.replication.leader.record_deletion import (
    advance_log_start_offset,
    needs_start_offset_in_metadata,
)
from broker.replication.throttle import UNLIMITED_RATE
from controller.metadata.mirror_state import MirroredTopic, MirrorLink, MirrorState
from ottla.core.errors import ProtocolError
from storage.process.slicing import for_each_in_slices
lazy from broker.mirror.context import MirrorContext
lazy from broker.replication.partition import Partition
lazy from ottla.core.identifiers import Uuid

logger = logging.getLogger(__name__)

TICK_MS: Final = 250
_DEBOUNCE_MS: Final = 50
_COMMAND_MS_MAX: Final = 5_000


class Copier:
    """Starts and stops copies as the metadata and the leaderships change.

    When a topic cannot be copied any further, the copier stores the reason in the metadata. When
    the source deletes old records, the copier raises the copy's log start offset to match.
    """

    def __init__(
        self, context: MirrorContext, open_source: Callable[[MirrorLink], Source] = Source
    ) -> None:
        self._context = context
        self._open_source = open_source
        self._copies: dict[Partition, tuple[PartitionCopy, MirroredTopic]] = {}
        self._due_partitions: set[Partition] = set()
        """The partitions whose log start offset must rise, or whose stop reason must be stored."""
        self._routers: dict[str, tuple[SourceLeaderRouter, asyncio.Task[None]]] = {}
        self._ended_copies_bytes: Counter[str] = Counter()
        self._has_changed = asyncio.Event()
        context.replicas.add_leadership_listener(lambda _: self._has_changed.set())

    def reports(self, link: str) -> list[PartitionCopyProgress]:
        """Return a report for each partition that this broker leads, unless its topic is
        promoted.
        """
        arriving_bytes = slow_response_bytes(link)
        return [
            copy.report(arriving_bytes)
            for copy in self._copies_of_link(link)
            if copy.partition.is_leader
        ]

    async def confirm(self, link: str) -> str:
        """Check with the source's brokers that the link fetches from the current leaders.

        Return why the check failed, or "".
        """
        return await self._routers[link][0].confirm() if link in self._routers else ""

    def copied_bytes(self, link: str) -> int:
        """Return how many bytes this process has appended for the link as a leader."""
        return self._ended_copies_bytes[link] + sum(
            copy.copied_bytes for copy in self._copies_of_link(link)
        )

    async def run(self) -> None:
        """Copy until cancelled."""
        unsubscribe = self._context.metadata.subscribe(lambda _: self._has_changed.set())
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._tick())
                while True:
                    self._has_changed.clear()
                    partitions = dict.fromkeys([*self._copies, *self._context.replicas.partitions])
                    await for_each_in_slices(partitions, self._update_copy)
                    self._assign_to_routers(group)
                    await asyncio.sleep(_DEBOUNCE_MS / 1000)
                    await self._has_changed.wait()
        except Exception:
            for copy, _ in self._copies.values():
                copy.interrupt("copying has failed; the log of its leader here has the details")
            raise
        finally:
            unsubscribe()
            self._routers.clear()

    def _copies_of_link(self, link: str) -> list[PartitionCopy]:
        return [copy for copy, topic in self._copies.values() if topic.link == link]

    def _may_copy(self, topic_id: Uuid, link_name: str) -> bool:
        state = self._context.state
        topic, link = state.mirrored_topics.get(topic_id), state.mirror_links.get(link_name)
        if topic is None or link is None or topic.link != link_name:
            return False
        return topic.state is MirrorState.MIRRORING and not link.is_paused

    def _update_copy(self, partition: Partition) -> None:
        """Create, keep or end the partition's copy, to match its leadership and the metadata."""
        state, topic = self._context.state, None
        if partition.is_leader and state.is_mirrored(partition.topic_id):
            topic = state.mirrored_topics[partition.topic_id]
        if partition in self._copies:
            copy, previous_topic = self._copies.pop(partition)
            if topic is not None and _source_identity(topic) == _source_identity(previous_topic):
                # The topic's mirror state has changed in the metadata.
                if topic.revision != previous_topic.revision:
                    # If the reason still applies, the next response sets it again.
                    copy.stop_reason = ""
                    if (
                        MISSED_TOMBSTONES_TEXT in previous_topic.reason
                        and topic.state is MirrorState.MIRRORING
                    ):
                        copy.lag.begin_initial_copy(self._context.clock.now_ms())
                self._copies[partition] = copy, topic
                return
            self._ended_copies_bytes[previous_topic.link] += copy.copied_bytes
            copy.interrupt()
        if topic is not None:
            may_copy = partial(self._may_copy, topic.topic_id, topic.link)
            since_ms = 0 if topic.is_adopted else topic.since_timestamp_ms
            copy = PartitionCopy(partition, may_copy, since_ms, self._due_partitions.add)
            self._copies[partition] = copy, topic

    def _assign_to_routers(self, group: asyncio.TaskGroup) -> None:
        """Give each link's router the copies that may run, and start or cancel routers
        as needed.
        """
        state = self._context.state
        copies_by_link: defaultdict[str, dict[PartitionCopy, bytes]] = defaultdict(dict)
        for copy, topic in self._copies.values():
            if copy.may_copy():
                copies_by_link[topic.link][copy] = topic.source_topic_id
        for name, (router, task) in [*self._routers.items()]:
            if name not in copies_by_link or not router.source.fits(state.mirror_links[name]):
                task.cancel()
                del self._routers[name]
        for name in self._ended_copies_bytes.keys() - state.mirror_links.keys():
            del self._ended_copies_bytes[name]
        for name, copies in copies_by_link.items():
            link = state.mirror_links[name]
            if name not in self._routers:
                router = SourceLeaderRouter(partial(self._open_source, link), self._context.clock)
                self._routers[name] = router, group.create_task(router.run())
            router, _ = self._routers[name]
            router.assign(copies)
            router.limits.throttle.set_rate(self._broker_bytes_per_second(link, len(copies)))

    def _broker_bytes_per_second(self, link: MirrorLink, partition_count: int) -> int:
        """Return this broker's share of the link's rate, in bytes per second.

        The share is proportional to the number of the link's partitions that the broker leads.
        """
        if not link.bytes_per_second:
            return UNLIMITED_RATE
        state = self._context.state
        total = sum(
            len(state.topics[topic.topic_id].partitions)
            for topic in state.topics_of_link(link.name)
            if topic.state is MirrorState.MIRRORING
        )
        return max(1, link.bytes_per_second * partition_count // max(total, partition_count))

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(TICK_MS / 1000)
            await for_each_in_slices([*self._due_partitions], self._clear_due_flag_if_done)
            if not self._due_partitions:
                continue
            for step in (self._advance_start_offsets, self._store_stop_reasons):
                with contextlib.suppress(ProtocolError):  # the next tick repeats the step
                    await step()

    def _clear_due_flag_if_done(self, partition: Partition) -> None:
        """Remove the partition from `_due_partitions` if no work is left for it."""
        if partition in self._copies:
            copy, topic = self._copies[partition]
            if copy.starts_below_source_log_start or (
                copy.stop_reason and topic.state is MirrorState.MIRRORING
            ):
                return
        self._due_partitions.discard(partition)

    def _due_copies(self) -> list[tuple[PartitionCopy, MirroredTopic]]:
        return [
            self._copies[partition]
            for partition in self._due_partitions
            if partition in self._copies
        ]

    async def _store_stop_reasons(self) -> None:
        stopped = {
            copy.partition.topic: replace(topic, state=MirrorState.STOPPED, reason=copy.stop_reason)
            for copy, topic in self._due_copies()
            if copy.stop_reason and topic.state is MirrorState.MIRRORING
        }
        if stopped:
            await await_controller(
                self._context.admin.change_topics([*stopped.values()]), _COMMAND_MS_MAX
            )
        for name, topic in stopped.items():
            logger.error("the mirror of topic '%s' stops: %s", name, topic.reason)

    async def _advance_start_offsets(self) -> None:
        """Delete from the due copies the records that the source has deleted."""
        metadata_start_offsets: dict[tuple[Uuid, int], int] = {}

        def follow(copy: PartitionCopy) -> None:
            if (offset := copy.start_offset_to_advance_to()) is None:
                return
            if needs_start_offset_in_metadata(
                partition := copy.partition
            ):  # the local start offset follows the one in the metadata
                metadata_start_offsets[partition.topic_id, partition.index] = offset
            if not partition.usable_log.config.is_tiered:
                advance_log_start_offset(partition, offset, "the mirror's source has deleted them")

        await for_each_in_slices((copy for copy, _ in self._due_copies()), follow)
        if metadata_start_offsets:
            archive = self._context.controller.archive
            await await_controller(
                archive.delete_before(metadata_start_offsets, _COMMAND_MS_MAX), _COMMAND_MS_MAX
            )


def _source_identity(topic: MirroredTopic) -> tuple[str, bytes, int]:
    """Return the fields whose change requires a new `PartitionCopy`."""
    return topic.link, topic.source_topic_id, topic.since_timestamp_ms
