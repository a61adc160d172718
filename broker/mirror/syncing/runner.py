"""Keeps everything but the records in step with a link's source. One broker runs all links.

A round compares both sides, so a new runner needs nothing from its predecessor. Groups have their
own rounds and connections: a failover needs recent offsets, however long the topics take.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection, Coroutine, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from broker.archive.notes import Notes, listed
from broker.mirror.source import Source, lacks_right, read_topics
from broker.mirror.syncing.clients import Movements, find_clients
from broker.mirror.syncing.groups import CopiedGroups, GroupCopier
from broker.mirror.syncing.rights import sync_rights
from broker.mirror.syncing.source_groups import note_hidden_groups, read_groups
from broker.mirror.syncing.topics import TopicPlan, TopicSync, mirroring, unreadable
from controller.metadata.mirror_state import MirrorLink
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition
from ottla.client.errors import ConnectionLostError, sentence
from ottla.client.inspection.log_ends import bounds_of
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.mirror import SourceClient
from ottla.core.slicing import run_coroutine

if TYPE_CHECKING:
    from broker.mirror.context import MirrorContext

logger = logging.getLogger(__name__)

TOPICS_INTERVAL_MS: Final = 3_000
GROUPS_INTERVAL_MS: Final = 1_000
ENDS_INTERVAL_MS: Final = 10_000
REST_MS_PER_TOPIC: Final = 10
REST_MS_PER_PARTITION: Final = 2
REST_MS_PER_OFFSET: Final = 0.1
REST_MS_MAX: Final = 30_000
"""A large round is followed by a longer rest. Its duration does not count, since that is mostly
waiting for the source."""
CLIENTS_SECONDS_MAX: Final = 4.0
CLIENTS_AGE_MS_MAX: Final = 30_000


@dataclass(frozen=True, slots=True)
class Preview:
    cluster_id: str
    topics: dict[str, int]
    """The number of partitions of each topic that the link copies."""
    skipped: dict[str, str]
    """Why it does not copy other selected topics."""
    notes: list[str]


async def check_source(context: MirrorContext, link: MirrorLink) -> Preview:
    """What a link would do, even if it is not stored. Raises SourceError."""
    with contextlib.closing(Source(link)) as source:
        return await run_coroutine(_preview(context, link, source))


async def _preview(context: MirrorContext, link: MirrorLink, source: Source) -> Preview:
    sync = TopicSync(context)
    found = await sync.list_topics(link, source)
    notes = await source.call(_check_brokers)
    plan = await sync.plan(link, source, found)
    names = sorted(
        {one.name for one in plan.new} | mirroring(context, link.name).keys() & found.found.keys()
    )
    if forbidden := await source.call(unreadable, names):
        notes.append(f"Records cannot be copied: {lacks_right('Read', listed(forbidden))}.")
    if not found.found:
        notes.append("The source has no topic on which the link's user has the right Describe.")
    notes += [*plan.notes.sentences(), *plan.retention_notes.sentences()]
    if link.syncs_groups:
        notes += await source.call(note_hidden_groups)
        groups = await source.call(read_groups, link.selects_group, lambda topic: False)
        notes += [f"Some group offsets cannot be copied: {one}." for one in groups.faults[:1]]
    if link.syncs_rights:
        try:
            notes += (await sync_rights(context, link, source, is_trial=True)).sentences()
        except ProtocolError as error:
            notes.append(f"Rights cannot be copied: {sentence(error)}.")
    counts = {name: len(found.found[name].partitions) for name in names}
    return Preview(found.cluster_id, counts, plan.skipped, notes)


def _check_brokers(cluster: Cluster) -> list[str]:
    """A bootstrap address may work while the advertised ones do not."""
    try:
        cluster.for_brokers(sorted(cluster.brokers), cluster.connection)
    except ConnectionLostError as error:
        return [f"At the source, {error}. Check its advertised.listeners."]
    return []


class Runners:
    """The runners on this broker."""

    def __init__(self, context: MirrorContext) -> None:
        self._context = context
        self._groups = GroupCopier(context)
        self.running: dict[str, LinkRunner] = {}

    def of(self, name: str) -> LinkRunner:
        """Raises RESOURCE_NOT_FOUND, or NOT_CONTROLLER if this broker does not run the link yet."""
        self._context.link(name)
        if name not in self.running:
            raise ProtocolError(ErrorCode.NOT_CONTROLLER, f"the mirror '{name}' is starting")
        return self.running[name]

    async def run(self, name: str) -> None:
        runner = self.running[name] = LinkRunner(self._context, name, self._groups)
        try:
            await runner.run()
        finally:
            del self.running[name]


class LinkRunner:
    """The rounds of one link, and what the latest ones have found."""

    def __init__(self, context: MirrorContext, name: str, copier: GroupCopier) -> None:
        self._context = context
        self._name = name
        self._copier = copier
        self._topics = TopicSync(context)
        self._sources: dict[str, Source] = {}
        self._is_closed = False
        # From reading to writing, so that an older state never replaces a newer one.
        self._topics_lock, self._groups_lock = asyncio.Lock(), asyncio.Lock()
        self._plan = TopicPlan()
        self._rights_notes = Notes()
        self._faults: dict[str, str] = {}
        self.groups = CopiedGroups()
        self._has_listed = False
        self._ends: Movements[TopicPartition] = Movements()
        self._commits: Movements[tuple[str, str]] = Movements()
        self._late_commits: Movements[tuple[str, str]] = Movements()
        self._clients: tuple[SourceClient, ...] | None = None
        self._clients_ms = 0
        self._search: asyncio.Task[None] | None = None

    @property
    def error(self) -> str | None:
        """Why no topic can follow, such as an unreachable source."""
        return self._faults.get("topics")

    @property
    def problems(self) -> list[str]:
        if self.error is not None:
            return [self.error]
        return [f"{part} are not copied: {fault}" for part, fault in sorted(self._faults.items())]

    @property
    def is_syncing(self) -> bool:
        """Whether the first round of topics and rights, or a topic's group offsets, are to come."""
        link, copies = self._context.link(self._name), mirroring(self._context, self._name)
        if link.is_paused or link.is_promoted:
            return False
        awaited = copies.keys() - self.groups.topics.keys() - self.topic_errors.keys()
        return not self._has_listed or (link.syncs_groups and bool(awaited))

    @property
    def skipped(self) -> dict[str, str]:
        return self._plan.skipped

    @property
    def topic_errors(self) -> dict[str, str]:
        return self._plan.errors

    @property
    def notes(self) -> list[str]:
        remedy = "Before the promotion, delete a group here to have it follow the source again."
        kept = [f"{one} {remedy}" for one in _kept(self.groups)]
        return [*self._plan.notes.sentences(), *self._promotion_notes(), *kept]

    def _promotion_notes(self) -> list[str]:
        return [*self._plan.retention_notes.sentences(), *self._rights_notes.sentences()]

    async def run(self) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._repeat(self._sync_topics, self._topics_rest_ms))
                tasks.create_task(self._repeat(self._sync_groups, self._groups_rest_ms))
                tasks.create_task(self._repeat(self._watch_ends, self._ends_rest_ms))
                tasks.create_task(self._watch_late_commits())
        finally:
            self._is_closed = True
            if self._search is not None:
                self._search.cancel()
            for source in self._sources.values():
                source.close()

    async def final_sync(self, topics: Collection[str]) -> tuple[list[str], set[str]]:
        """Copy all but the records of mirroring topics that have caught up.

        Returns notes, and `CopiedGroups.kept`. Raises ProtocolError if anything is missing.
        """
        before = self._partition_counts(topics)
        await run_coroutine(self._sync_topics(topics))
        faults = [
            f"topic '{name}': {why}" for name, why in self.topic_errors.items() if name in topics
        ]
        if "rights" in self._faults and self._context.has_authorizer:
            faults.append(f"rights are not copied: {self._faults['rights']}")
        if self._partition_counts(topics) != before:
            faults.append("a topic has just changed at the source; try again")
        groups, link = CopiedGroups(), self._context.link(self._name)
        notes = self._promotion_notes()
        if link.syncs_groups and topics and not faults:
            async with self._groups_lock:
                notes += await self._source("groups").call(note_hidden_groups)
                groups = await run_coroutine(
                    self._copier.copy(link, self._source("groups"), topics)
                )
            faults += [f"group offsets are not copied: {fault}" for fault in groups.faults]
        if faults:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, faults[0])
        return notes, groups.kept

    async def clients(self) -> tuple[SourceClient, ...] | None:
        """None: unknown. If the search takes long, the result is that of a recent one."""
        if self._search is None or self._search.done():
            self._search = asyncio.create_task(self._find_clients())
        await asyncio.wait([self._search], timeout=0 if self.error else CLIENTS_SECONDS_MAX)
        is_old = self._context.clock.now_ms() - self._clients_ms > CLIENTS_AGE_MS_MAX
        return None if self.error or is_old else self._clients

    async def _repeat(
        self, step: Callable[[], Coroutine[Any, Any, None]], rest_ms: Callable[[], float]
    ) -> None:
        context = self._context
        while (link := context.state.mirror_links.get(self._name)) is not None:
            if link.is_paused or link.is_promoted:
                self._faults.clear()
                self._plan, self._has_listed = TopicPlan(), False
                self.groups = CopiedGroups(kept=set() if link.is_promoted else self.groups.kept)
            else:
                with contextlib.suppress(ProtocolError):  # the step has reported it
                    await run_coroutine(step())
            due_ms = context.clock.now_ms() + min(round(rest_ms()), REST_MS_MAX)
            while (left_ms := due_ms - context.clock.now_ms()) > 0:
                if context.state.mirror_links.get(self._name) is not link:
                    break
                await context.changed(left_ms)

    def _topics_rest_ms(self) -> float:
        counts = self._partition_counts(self._topic_names()).values()
        rest_ms = len(counts) * REST_MS_PER_TOPIC + sum(counts) * REST_MS_PER_PARTITION
        return max(TOPICS_INTERVAL_MS, 0 if self.error else rest_ms)

    def _groups_rest_ms(self) -> float:
        count = sum(map(len, self.groups.found.offsets.values()))
        return max(GROUPS_INTERVAL_MS, count * REST_MS_PER_OFFSET)

    def _ends_rest_ms(self) -> float:
        return ENDS_INTERVAL_MS * self._topics_rest_ms() / TOPICS_INTERVAL_MS

    async def _sync_topics(self, drained: Collection[str] = ()) -> None:
        async with self._topics_lock:
            link, source = self._context.link(self._name), self._source("topics")
            with self._reported("topics"):
                plan = await self._topics.sync(link, source, drained)
            for name in plan.skipped.keys() - self.skipped.keys():
                logger.warning("mirror %s leaves out %r: %s", link.name, name, plan.skipped[name])
            self._plan = plan
            with contextlib.suppress(ProtocolError), self._reported("rights"):
                self._rights_notes = (
                    await sync_rights(self._context, link, source) if link.syncs_rights else Notes()
                )
            self._has_listed = True

    async def _sync_groups(self) -> None:
        async with self._groups_lock:
            link, clock = self._context.link(self._name), self._context.clock
            with self._reported("group offsets"):
                if not link.syncs_groups:
                    self.groups = CopiedGroups()
                    return
                self.groups = await self._copier.copy(
                    link, self._source("groups"), previous=self.groups
                )
                self._commits.note(self.groups.found.sums(), clock.now_ms())
                if self.groups.faults:
                    raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, self.groups.faults[0])

    async def _watch_ends(self) -> None:
        names = self._topic_names()

        def read(cluster: Cluster) -> None:
            topics = read_topics(cluster, names).found.values()
            logs, _ = bounds_of(cluster, [(t.name, p.index) for t in topics for p in t.partitions])
            ends = {key: log.stop for key, log in logs.items()}
            self._ends.note(ends, self._context.clock.now_ms())

        await self._source("clients").call(read)

    async def _watch_late_commits(self) -> None:
        """The rounds of groups cover only the topics that are still copied."""

        def read(cluster: Cluster, link: MirrorLink, names: set[str]) -> None:
            found = read_groups(
                cluster, link.selects_group, names.__contains__, checks_coordinators=False
            )
            self._late_commits.note(found.sums(), self._context.clock.now_ms())

        while (link := self._context.state.mirror_links.get(self._name)) is not None:
            names = self._topic_names() - mirroring(self._context, link.name).keys()
            if names and link.syncs_groups and not link.is_paused:
                with contextlib.suppress(ProtocolError):  # the source may be gone
                    await self._source("clients").call(read, link, names)
            await asyncio.sleep(ENDS_INTERVAL_MS / 1000)

    async def _find_clients(self) -> None:
        clock = self._context.clock
        try:
            await self._watch_ends()
            self._clients = await self._source("clients").call(
                find_clients,
                self._topic_names(),
                grown=self._ends.recent(clock.now_ms()),
                committed=self._commits.recent(clock.now_ms())
                | self._late_commits.recent(clock.now_ms()),
                timestamp_ms=clock.timestamp_ms(),
            )
            self._clients_ms = clock.now_ms()
        except ProtocolError:
            self._clients = None

    @contextlib.contextmanager
    def _reported(self, part: str) -> Iterator[None]:
        try:
            yield
        except ProtocolError as error:
            if part not in self._faults:
                logger.warning("mirror %s cannot copy %s: %s", self._name, part, sentence(error))
            self._faults[part] = sentence(error)
            raise
        if self._faults.pop(part, None) is not None:
            logger.info("mirror %s copies %s again", self._name, part)

    def _source(self, purpose: str) -> Source:
        if self._is_closed:
            raise ProtocolError(ErrorCode.NOT_CONTROLLER, "another broker runs the mirror")
        link, source = self._context.link(self._name), self._sources.get(purpose)
        if source is None or not source.fits(link):
            if source is not None:
                source.close()
            source = self._sources[purpose] = Source(link)
        return source

    def _topic_names(self) -> set[str]:
        state = self._context.state
        return {state.topics[one.topic_id].name for one in state.topics_of_link(self._name)}

    def _partition_counts(self, names: Collection[str]) -> dict[str, int]:
        copies, topics = mirroring(self._context, self._name), self._context.state.topics
        return {
            name: len(topics[copies[name].topic_id].partitions) for name in copies.keys() & names
        }


def _kept(groups: CopiedGroups) -> list[str]:
    if not groups.kept:
        return []
    return [
        "These groups have read here, and keep offsets that differ from the source's: "
        f"{listed(sorted(groups.kept))}."
    ]
