"""Periodically copies topics, ACLs, settings and group offsets from a link's source.

Each round compares both clusters afresh. A new runner therefore needs no state except what is
stored in the link (link_notes.py). Group offsets have their own rounds and connections, because a
failover needs recent offsets even if a round of topics takes long.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection, Coroutine, Iterator
from typing import Any, Final

from broker.mirror.calls import gather_or_cancel
from broker.mirror.differences import Differences
from broker.mirror.source import Source, read_topics
from broker.mirror.syncing.client_settings import ClientSettingsSync
from broker.mirror.syncing.clients import ChangeTracker, find_clients
from broker.mirror.syncing.findings import (
    STILL_COPYING_TEXT,
    SYNC_STATE_UNKNOWN_TEXT,
    SyncRoundResults,
)
from broker.mirror.syncing.groups import GroupCopyRoundResult, GroupOffsetCopier
from broker.mirror.syncing.hidden import find_topics_and_groups_hidden_at_source
from broker.mirror.syncing.link_notes import findings_note, store_notes, stored_findings
from broker.mirror.syncing.local_groups import read_local_groups, register_offset_count_handler
from broker.mirror.syncing.rights import report_acls_exposing_renamed_copies, sync_acls
from broker.mirror.syncing.scope import LinkTopicScope
from broker.mirror.syncing.source_groups import hidden_groups_notes, read_groups
from broker.mirror.syncing.topics import TopicSync, mirroring_topics
from controller.metadata.mirror_state import MirrorLink
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition
from ottla.client.errors import sentence
from ottla.client.inspection.log_ends import bounds_of
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.text.units import time_text
from ottla.protocol.calls.mirror import (
    LINK,
    OFFSETS,
    PROBLEM,
    RIGHTS,
    SETTINGS,
    TOPICS,
    Difference,
    SourceClient,
)
from storage.process.slicing import run_coroutine
lazy from broker.mirror.context import MirrorContext

logger = logging.getLogger(__name__)

TOPICS_INTERVAL_MS: Final = 3_000
GROUPS_INTERVAL_MS: Final = 1_000
SETTINGS_INTERVAL_MS: Final = 5_000
LOCAL_GROUPS_INTERVAL_MS: Final = 10_000
END_OFFSETS_INTERVAL_MS: Final = 10_000
PAUSE_MS_PER_TOPIC: Final = 10
PAUSE_MS_PER_GROUP: Final = 50
PAUSE_MS_PER_PARTITION: Final = 2
PAUSE_MS_PER_OFFSET: Final = 0.1
PAUSE_MS_MAX: Final = 30_000
"""The longest pause between rounds. The pause grows with a round's size, not with its duration,
which is mostly waiting for the source.
"""
CLIENT_SEARCH_WAIT_SECONDS: Final = 4.0
"""How long `clients` waits for the search for applications that still use the source."""
CLIENT_LIST_AGE_MS_MAX: Final = 30_000


class LinkRunnerRegistry:
    """The `LinkRunner` of each link that this broker runs."""

    def __init__(self, context: MirrorContext) -> None:
        self._context = context
        self._groups = GroupOffsetCopier(context)
        register_offset_count_handler(context)
        self.running: dict[str, LinkRunner] = {}

    def of(self, name: str) -> LinkRunner:
        """Return the link's runner.

        Raises RESOURCE_NOT_FOUND, or NOT_CONTROLLER if this broker does not run the link yet.
        """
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
    """Runs the periodic sync rounds of one link, and keeps their latest findings."""

    def __init__(self, context: MirrorContext, name: str, copier: GroupOffsetCopier) -> None:
        self._context = context
        self._name = name
        self._copier = copier
        self._topics = TopicSync(context)
        self._sources: dict[str, Source] = {}
        self._is_closed = False
        # Each lock is held from reading to writing, so that an older state never replaces a newer
        # one.
        self._topics_lock, self._groups_lock = asyncio.Lock(), asyncio.Lock()
        self._settings_lock = asyncio.Lock()
        self._findings = SyncRoundResults()
        if (link := context.state.mirror_links.get(name)) is not None:
            self._findings.rights = stored_findings(link, RIGHTS)
            self._findings.settings = stored_findings(link, SETTINGS)
        self.groups = GroupCopyRoundResult()
        self._synced_ms: dict[str, int] = {}
        """When a round of each kind last succeeded."""
        self._local_groups_read_ms = -LOCAL_GROUPS_INTERVAL_MS
        self._settings_pause_ms = SETTINGS_INTERVAL_MS
        self._end_offset_changes: ChangeTracker[TopicPartition] = ChangeTracker()
        self._ends_generation = 0
        self._commit_changes: ChangeTracker[tuple[str, str]] = ChangeTracker()
        self._late_commits: ChangeTracker[tuple[str, str]] = ChangeTracker()
        self._clients: tuple[SourceClient, ...] | None = None
        self._clients_ms = 0
        self._client_search: asyncio.Task[None] | None = None

    @property
    def error(self) -> str | None:
        """Why the latest round of topics failed, for example an unreachable source.

        None if it did not fail.
        """
        return self._findings.faults.get(TOPICS)

    @property
    def is_syncing(self) -> bool:
        """Whether the first rounds are pending, or a topic's group offsets are not yet copied."""
        link, copies = self._context.link(self._name), mirroring_topics(self._context, self._name)
        if link.is_paused or link.is_promoted:
            return False
        awaited = copies.keys() - self.groups.topics.keys() - self.topic_errors.keys()
        has_begun = self._synced_ms.keys() >= {TOPICS, SETTINGS}
        return not has_begun or (link.syncs_groups and bool(awaited))

    @property
    def skipped(self) -> dict[str, str]:
        """Why each selected topic without a copy is left out, by name."""
        return self._findings.plan.skipped

    @property
    def topic_errors(self) -> dict[str, str]:
        return self._findings.plan.errors

    def differences(self, *, is_final: bool = False) -> list[Difference]:
        """Return all differences except those of records. Set `is_final` after a successful
        `final_sync`.
        """
        link, general = self._context.link(self._name), Differences(LINK)
        if link.is_promoted:
            return []
        if self.is_syncing and not (is_final or self._findings.faults):
            general.add(STILL_COPYING_TEXT)
        if (self.error or link.is_paused) and not self._findings.succeeded_round_kinds >= {
            RIGHTS,
            SETTINGS,
        }:
            general.add(SYNC_STATE_UNKNOWN_TEXT)
        if link.is_paused:
            remedy = f"'ottla mirror resume {link.name}' continues it."
            general.add("The link is paused.", remedy=remedy)
        for kind in self._findings.faults.keys() & self._synced_ms.keys():
            age = time_text((self._context.clock.now_ms() - self._synced_ms[kind]) // 1000)
            general.add("These were last copied some time ago: {}.", f"{kind} ({age})")
        return [*self._findings.differences(link, self._context.schemas_topic), *general]

    async def run(self) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._repeat(self._sync_topics, self._topics_pause_ms))
                tasks.create_task(self._repeat(self._sync_groups, self._groups_pause_ms))
                tasks.create_task(
                    self._repeat(self._sync_settings, lambda: self._settings_pause_ms)
                )
                tasks.create_task(self._repeat(self._watch_end_offsets, self._end_offsets_pause_ms))
                tasks.create_task(self._watch_uncopied_topic_commits())
        finally:
            self._is_closed = True
            if self._client_search is not None:
                self._client_search.cancel()
            for source in self._sources.values():
                source.close()

    async def final_sync(self, topics: Collection[str], group_ids: Collection[str]) -> set[str]:
        """Copy everything except records, for mirroring topics that have caught up.

        Returns the groups that have consumed in this cluster and keep their own offsets. Raises
        ProtocolError if anything could not be copied.
        """
        counts_before = self._partition_counts(topics)
        sources = map(self._source, ("topics", "groups", "settings"))
        await gather_or_cancel(*(source.confirmed_topics(topics) for source in sources))
        results = await gather_or_cancel(
            self._final_group_sync(topics),
            self._sync_topics(topics),
            self._sync_settings(group_ids),
        )
        groups: GroupCopyRoundResult = results[0]
        faults = [
            f"topic '{name}': {why}" for name, why in self.topic_errors.items() if name in topics
        ]
        if self._context.has_authorizer:
            rights = (difference for difference in self.differences() if difference.kind == RIGHTS)
            faults += [str(difference) for difference in rights if difference.severity == PROBLEM]
        if self._partition_counts(topics) != counts_before:
            faults.append("a topic has just changed at the source; try again")
        faults += [f"group offsets are not copied: {fault}" for fault in groups.faults]
        if faults:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, faults[0])
        return groups.kept

    async def _final_group_sync(self, topics: Collection[str]) -> GroupCopyRoundResult:
        async with self._groups_lock:
            link = self._context.link(self._name)
            if not (link.syncs_groups and topics):
                return GroupCopyRoundResult()
            groups = await self._copier.copy(link, self._source("groups"), topics)
            # The coordinators may now differ from what `self.groups` remembers.
            self.groups.next_full_round_ms = 0
            if mirroring_topics(self._context, link.name).keys() <= {*topics}:
                await self._update_group_findings(groups, counts=True)
            return groups

    async def clients(self) -> tuple[SourceClient, ...] | None:
        """Return the source's clients, or None if they are unknown.

        If the search takes long, the result comes from a recent search.
        """
        if self._client_search is None or self._client_search.done():
            self._client_search = asyncio.create_task(self._find_clients())
        await asyncio.wait(
            [self._client_search], timeout=0 if self.error else CLIENT_SEARCH_WAIT_SECONDS
        )
        is_old = self._context.clock.now_ms() - self._clients_ms > CLIENT_LIST_AGE_MS_MAX
        return None if self.error or is_old else self._clients

    async def _repeat(
        self, step: Callable[[], Coroutine[Any, Any, None]], interval_ms: Callable[[], float]
    ) -> None:
        """Run `step` repeatedly, unless the link is paused or promoted.

        A change of the link ends the wait.
        """
        context = self._context
        while (link := context.state.mirror_links.get(self._name)) is not None:
            if link.is_paused or link.is_promoted:
                if link.is_promoted:
                    self._findings = SyncRoundResults()
                self._findings.faults.clear()
                self._synced_ms.clear()
                self.groups = GroupCopyRoundResult()
            else:
                with contextlib.suppress(ProtocolError):  # the step has reported the error
                    await run_coroutine(step())
            due_ms = context.clock.now_ms() + min(round(interval_ms()), PAUSE_MS_MAX)
            while (left_ms := due_ms - context.clock.now_ms()) > 0:
                if context.state.mirror_links.get(self._name) is not link:
                    break
                await context.changed(left_ms)

    def _topics_pause_ms(self) -> float:
        counts = self._partition_counts(self._topic_names()).values()
        interval_ms = len(counts) * PAUSE_MS_PER_TOPIC + sum(counts) * PAUSE_MS_PER_PARTITION
        return max(TOPICS_INTERVAL_MS, 0 if self.error else interval_ms)

    def _groups_pause_ms(self) -> float:
        count = sum(map(len, self.groups.found.offsets.values()))
        return max(GROUPS_INTERVAL_MS, count * PAUSE_MS_PER_OFFSET)

    def _end_offsets_pause_ms(self) -> float:
        return END_OFFSETS_INTERVAL_MS * self._topics_pause_ms() / TOPICS_INTERVAL_MS

    async def _sync_topics(self, drained: Collection[str] = ()) -> None:
        """Run a round of topics and ACLs. `drained` are topics whose records are all copied."""
        async with self._topics_lock:
            link, source = self._context.link(self._name), self._source("topics")
            with self._record_outcome(TOPICS):
                plan = await self._topics.sync(
                    link, source, drained, before_creation=self._sync_acls
                )
                names = [*mirroring_topics(self._context, link.name)]
                self._findings.hidden_at_source = await source.call(
                    find_topics_and_groups_hidden_at_source, link, names
                )
            for name in plan.skipped.keys() - self.skipped.keys():
                logger.warning("mirror %s leaves out %r: %s", link.name, name, plan.skipped[name])
            self._findings.plan = plan

    async def _sync_acls(self, new_topics: Collection[str]) -> None:
        """Copy the ACLs. This runs before `new_topics` are created.

        Otherwise a local wildcard or prefix ACL would grant access to a new topic until the next
        round.
        """
        context, link, source = (
            self._context,
            self._context.link(self._name),
            self._source("topics"),
        )
        scope = LinkTopicScope.of(
            context, link, new_topics=new_topics, groups=self.groups.found.offsets
        )
        with contextlib.suppress(ProtocolError), self._record_outcome(RIGHTS):
            differences = await sync_acls(context, link, source, scope, is_trial=False)
            self._findings.update_acl_differences(
                [*differences, *await report_acls_exposing_renamed_copies(context)]
            )
            await store_notes(context, link, findings_note(RIGHTS, self._findings.rights))

    async def _sync_settings(self, group_ids: Collection[str] = ()) -> None:
        async with self._settings_lock:
            link, source = self._context.link(self._name), self._source("settings")
            scope = LinkTopicScope.of(
                self._context, link, groups={*self.groups.found.offsets, *group_ids}
            )
            settings = ClientSettingsSync(self._context, link, scope, is_trial=False)
            with self._record_outcome(SETTINGS):
                self._findings.settings = await settings.sync(source)
                note = findings_note(SETTINGS, self._findings.settings)
                await store_notes(self._context, link, settings.notes() | note)
            self._settings_pause_ms = max(
                SETTINGS_INTERVAL_MS, settings.group_count * PAUSE_MS_PER_GROUP
            )

    async def _sync_groups(self) -> None:
        async with self._groups_lock:
            link, clock = self._context.link(self._name), self._context.clock
            with self._record_outcome(OFFSETS):
                if not link.syncs_groups:
                    self.groups = GroupCopyRoundResult()
                    return
                self.groups = await self._copier.copy(
                    link, self._source("groups"), previous=self.groups
                )
                self._commit_changes.note(self.groups.found.offset_sums(), clock.now_ms())
                is_due = clock.now_ms() - self._local_groups_read_ms >= LOCAL_GROUPS_INTERVAL_MS
                await self._update_group_findings(self.groups, counts=is_due)
                if failures := self.groups.failures:
                    raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, failures[0])

    async def _update_group_findings(self, groups: GroupCopyRoundResult, *, counts: bool) -> None:
        """Store a round's findings.

        With `counts`, also count the offsets at the local coordinators.
        """
        self._findings.update_groups(groups)
        if counts and not groups.failures:
            local = await read_local_groups(self._context, groups.names)
            self._findings.update_local_groups(local, groups)
            if self._findings.extra_groups:
                notes = await self._source("groups").call(hidden_groups_notes)
                self._findings.source_may_hide_groups = bool(notes)
            self._local_groups_read_ms = (
                self._context.clock.now_ms() if groups.names else self._local_groups_read_ms
            )

    async def _watch_end_offsets(self) -> None:
        """Sample the source's end offsets, whose growth reveals producers."""
        names = self._topic_names()
        generation = self._context.link(self._name).generation
        # After a reversal, earlier growth of the source's logs came from mirroring, not from
        # producers.
        if generation != self._ends_generation:
            self._end_offset_changes, self._ends_generation = ChangeTracker(), generation

        def read(cluster: Cluster) -> None:
            topics = read_topics(cluster, names).found.values()
            logs, _ = bounds_of(cluster, [(t.name, p.index) for t in topics for p in t.partitions])
            ends = {key: log.stop for key, log in logs.items()}
            self._end_offset_changes.note(ends, self._context.clock.now_ms())

        await self._source("clients").call(read)

    async def _watch_uncopied_topic_commits(self) -> None:
        """Watch the source's commits in topics that are not copied, which the group rounds omit."""

        def read(cluster: Cluster, link: MirrorLink, names: set[str]) -> None:
            source_groups = read_groups(
                cluster, link.selects_group, names.__contains__, checks_coordinators=False
            )
            self._late_commits.note(source_groups.offset_sums(), self._context.clock.now_ms())

        while (link := self._context.state.mirror_links.get(self._name)) is not None:
            names = self._topic_names() - mirroring_topics(self._context, link.name).keys()
            if names and link.syncs_groups and not link.is_paused:
                with contextlib.suppress(ProtocolError):  # the source may be gone
                    await self._source("clients").call(read, link, names)
            await asyncio.sleep(END_OFFSETS_INTERVAL_MS / 1000)

    async def _find_clients(self) -> None:
        clock = self._context.clock
        try:
            await self._watch_end_offsets()
            self._clients = await self._source("clients").call(
                find_clients,
                self._topic_names(),
                grown=self._end_offset_changes.recent(clock.now_ms()),
                committed=self._commit_changes.recent(clock.now_ms())
                | self._late_commits.recent(clock.now_ms()),
                timestamp_ms=clock.timestamp_ms(),
            )
            self._clients_ms = clock.now_ms()
        except ProtocolError:
            self._clients = None

    @contextlib.contextmanager
    def _record_outcome(self, part: str) -> Iterator[None]:
        """Record and log whether a round of this kind succeeds or raises ProtocolError."""
        try:
            yield
        except ProtocolError as error:
            if part not in self._findings.faults:
                logger.warning("mirror %s cannot copy %s: %s", self._name, part, sentence(error))
            self._findings.faults[part] = sentence(error)
            raise
        self._findings.succeeded_round_kinds.add(part)
        self._synced_ms[part] = self._context.clock.now_ms()
        if self._findings.faults.pop(part, None) is not None:
            logger.info("mirror %s copies %s again", self._name, part)

    def _source(self, purpose: str) -> Source:
        """Return the source's client for this purpose.

        A new address or credential replaces the client.
        """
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
        return {state.topics[topic.topic_id].name for topic in state.topics_of_link(self._name)}

    def _partition_counts(self, names: Collection[str]) -> dict[str, int]:
        copies, topics = mirroring_topics(self._context, self._name), self._context.state.topics
        return {
            name: len(topics[copies[name].topic_id].partitions) for name in copies.keys() & names
        }
