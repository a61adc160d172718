"""Assigns the partitions of one link to the fetchers of their leaders at the source.

A copy's *route* is the source's leader, leader epoch and topic id for that partition.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Final

from broker.mirror.copying.cursor import RECOPY_REMEDY
from broker.mirror.copying.fetcher import Fetcher, LinkLimits, Route, describe_source_error
from broker.mirror.source import Source, SourceError, SourceTopics
from ottla.core.errors import ErrorCode
from storage.process.slicing import for_each_in_slices
lazy from broker.mirror.copying.partition_copy import PartitionCopy
lazy from ottla.core.clock import Clock

METADATA_REFRESH_MS_MIN: Final = 250
REFRESH_MS_MAX: Final = 5_000
"""The metadata is read this often even without an error, because a leader may not know that it was
replaced.
"""
LEADER_CHECK_TIMEOUT_MS: Final = 2_500


class SourceLeaderRouter:
    """Runs one fetcher for each broker of the source that leads one of the link's partitions."""

    def __init__(self, open_source: Callable[[], Source], clock: Clock) -> None:
        self.limits = LinkLimits()
        self.source = open_source()
        self._open_source = open_source
        self._clock = clock
        self._copies: dict[PartitionCopy, bytes] = {}
        self._fetchers: dict[int, Fetcher] = {}
        self._is_stale = asyncio.Event()
        self._confirmation: asyncio.Task[None] | None = None
        self._confirmation_error = ""

    def assign(self, copies: dict[PartitionCopy, bytes]) -> None:
        """Replace the partitions. `copies` maps each to its topic's id at the source, if known."""
        for copy in self._copies.keys() - copies.keys():
            self._remove(copy)
        for copy in copies.keys() - self._copies.keys():
            copy.interrupt(copy.problem)
            self._is_stale.set()
        self._copies = copies
        for fetcher in self._fetchers.values():
            fetcher.wake()

    async def run(self) -> None:
        """Refresh the routes and run the fetchers until cancelled."""
        tasks: dict[int, asyncio.Task[None]] = {}
        with contextlib.closing(self.source):
            async with asyncio.TaskGroup() as group:
                while True:
                    self._is_stale.clear()
                    is_reachable = await self._refresh()
                    for broker_id, fetcher in [*self._fetchers.items()]:
                        if broker_id not in tasks:
                            tasks[broker_id] = group.create_task(fetcher.run())
                        elif not fetcher.routes:
                            tasks.pop(broker_id).cancel()
                            del self._fetchers[broker_id]
                    self.limits.fetcher_count = max(1, len(tasks))
                    await asyncio.sleep(METADATA_REFRESH_MS_MIN / 1000 if is_reachable else 1)
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(REFRESH_MS_MAX / 1000):
                            await self._is_stale.wait()

    async def confirm(self) -> str:
        """Ask all brokers of the source for the current leaders, and update the routes.

        Returns why the leaders could not be confirmed, or "". If a copy's leader was replaced, the
        copy's lag is unknown afterwards. If the source takes longer than LEADER_CHECK_TIMEOUT_MS,
        the check continues in the background, and the result of the previous check is returned.
        """
        if self._confirmation is None or self._confirmation.done():
            self._confirmation = asyncio.create_task(self._confirm())
        await asyncio.wait([self._confirmation], timeout=LEADER_CHECK_TIMEOUT_MS / 1000)
        return self._confirmation_error

    async def _confirm(self) -> None:
        copies = [*self._copies]
        try:
            names = {copy.partition.topic for copy in copies}
            topics = await self.source.confirmed_topics(names, retries=False)
        except SourceError as error:
            self._confirmation_error = error.message
            return
        self._confirmation_error, previous_broker_ids = "", {*self._fetchers}
        await for_each_in_slices(copies, partial(self._route, topics))
        if self._fetchers.keys() - previous_broker_ids:
            self._is_stale.set()  # `run` starts the new fetchers

    async def _refresh(self) -> bool:
        """Read the source's metadata and update the routes. Return whether the source responded."""
        copies = [*self._copies]
        try:
            topics = await self.source.topics({copy.partition.topic for copy in copies})
        except SourceError as error:
            routed = {copy for fetcher in self._fetchers.values() for copy in fetcher.routes}
            for copy in self._copies.keys() - routed:
                copy.interrupt(error.message)
                self._is_stale.set()
            return False
        await for_each_in_slices(copies, partial(self._route, topics))
        return True

    def _route(self, topics: SourceTopics, copy: PartitionCopy) -> None:
        """Assign the copy to the fetcher of its leader at the source, or suspend or stop
        the copy.
        """
        if (source_topic_id := self._copies.get(copy)) is None:
            return
        name, index = copy.partition.topic, copy.partition.index
        topic = topics.found.get(name)
        ids = {source_topic_id, topic.topic_id} if topic else set()
        # The two topic ids differ, and neither is empty or all zeros.
        if len(ids) == 2 and all(map(any, ids)):
            self._remove(copy)
            copy.stop(
                "the topic was deleted and recreated at the source. The copy is unchanged. Fail "
                f"over to it, or {RECOPY_REMEDY}"
            )
        elif topic is None or index >= len(topic.partitions):
            self._suspend_copy(copy, topics.errors.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
        elif (leader_id := topic.partitions[index].leader_id) is None:
            self._suspend_copy(copy, ErrorCode.LEADER_NOT_AVAILABLE)
        else:
            route = Route(leader_id, topic.partitions[index].leader_epoch, topic.topic_id)
            if leader_id not in self._fetchers:
                self._fetchers[leader_id] = Fetcher(
                    self._open_source(), leader_id, self.limits, self._clock, self._is_stale.set
                )
            if (routes := self._fetchers[leader_id].routes).get(copy) != route:
                self._remove(copy)
                copy.interrupt(copy.problem)
                routes[copy] = route
                self._fetchers[leader_id].wake()

    def _suspend_copy(self, copy: PartitionCopy, code: ErrorCode) -> None:
        self._remove(copy)
        copy.interrupt(describe_source_error(code, copy.partition.topic))
        self._is_stale.set()

    def _remove(self, copy: PartitionCopy) -> None:
        for fetcher in self._fetchers.values():
            fetcher.routes.pop(copy, None)
