"""Keeps the clients of a lost cluster from spoiling its restore.

These clients reconnect as soon as an empty cluster has the old addresses, perhaps before the
restore. A cluster that has not written a backup yet therefore reads the other clusters' backups
(their *histories*) in its archive once. It reserves two things:

- The names of their topics. Such a topic is not created automatically, but CreateTopics can still
  create it.
- Their producer ids. If an old and a new producer shared an id, a log could discard the batch of
  one as a retry of the other.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Collection, Iterator
from typing import Final

from broker.control.client import ControllerClient
from broker.control.metadata_cache import MetadataCache
from broker.control.producer_ranges import range_start_after_restore
from ottla.core.backoff import Backoff
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.steps import Action, command_step, manual_step
from storage.archive.manifests import cluster_ids, latest_manifest
from storage.archive.store import ArchiveError, Store
from storage.generated.archive_pb2 import Manifest

logger = logging.getLogger(__name__)

RESERVE_ALL_AFTER_START_MS: Final = 30_000
"""For this long after its start, a broker that cannot read the archive treats all topic names and
producer ids as reserved.
"""
RESERVE_AFTER_JOIN_MS: Final = 10_000
"""How long names stay reserved after this cluster's first archive manifest.

A restore may write that manifest before it creates its topics.
"""
WAIT_MS_MAX: Final = 1_000
"""How long a request waits until the broker has read the archive."""
METADATA_CATCH_UP_MS: Final = 10_000


class RestoreReservations:
    """Reserves the topic names and producer ids of other histories. Each broker with an archive has
    one instance.
    """

    def __init__(
        self, store: Store, metadata: MetadataCache, controller: ControllerClient, clock: Clock
    ) -> None:
        self._store = store
        self._metadata = metadata
        self._controller = controller
        self._clock = clock
        self._reserve_all_until_ms = clock.now_ms() + RESERVE_ALL_AFTER_START_MS
        # When this broker first saw a committed manifest (`archive_head`) of its own cluster.
        self._joined_ms: int | None = None
        self._archive_read = asyncio.Event()
        self._names: set[str] = set()
        self._topic_ids: set[bytes] = set()
        self._refused_names: set[str] = set()
        metadata.subscribe(self._on_metadata)

    @property
    def is_restore_drill(self) -> bool:
        """Whether this cluster is a restore *drill*: it has restored another cluster's topics, but
        has written no backup itself.
        """
        state = self._metadata.state
        has_restored = bool(state.restores) or not self._topic_ids.isdisjoint(state.topics)
        return state.archive_head is None and has_restored

    async def names_among(self, names: Collection[str]) -> Collection[str]:
        """Return the topics among `names` that must not be created on first use."""
        if await self._must_reserve_all():
            return names
        reserved = self._reserved_names().intersection(names)
        self._refused_names |= reserved
        return reserved

    async def check_producer_ids(self) -> None:
        """Raise a retriable error if the cluster's first block of producer ids has to wait."""
        if not self._metadata.state.next_producer_id and await self._must_reserve_all():
            raise ProtocolError(
                ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the archive is not read yet"
            )

    def problems(self) -> Iterator[Problem]:
        existing_topics = self._metadata.state.topic_ids
        if names := sorted(
            name
            for name in self._refused_names & self._reserved_names()
            if name not in existing_topics
        ):
            yield Problem.with_steps(
                ProblemKind.ARCHIVE_FOREIGN,
                f"clients wait for {named('topic', names)}: a topic is not created automatically "
                f"while the archive {self._store.url} has a backup of it",
                command_step("run {}", "restore"),
                manual_step(Action.CHANGE_CLIENTS, "create the topic explicitly").only_if(
                    "to begin with an empty topic instead"
                ),
            )

    async def run(self) -> None:
        """Read the other histories in the archive once, retrying after errors, and then return."""
        backoff = Backoff(first_ms=200, max_ms=5_000)
        while self._metadata.state.archive_head is None:
            try:
                await self._read_other_histories()
                break
            except (ArchiveError, ProtocolError) as error:
                logger.debug("cannot look for other clusters in the archive: %s", error)
            await asyncio.sleep(backoff.next_delay_seconds())
        self._archive_read.set()

    async def _read_other_histories(self) -> None:
        names: dict[bytes, str] = {}
        next_producer_id = 0
        for cluster_id in await cluster_ids(self._store):
            _, manifest = await latest_manifest(self._store, cluster_id) or ("", Manifest())
            names |= {topic.topic_id: topic.name for topic in manifest.topics if topic.is_backed_up}
            next_producer_id = max(next_producer_id, manifest.next_producer_id)
        if not names:
            return
        await self._controller.catch_up.wait(
            METADATA_CATCH_UP_MS
        )  # the manifest may be this cluster's
        if self._metadata.state.archive_head is None:
            self._names, self._topic_ids = set(names.values()), set(names)
            self._on_metadata(None)
            # Without topics, this call only raises the cluster's next producer id.
            await self._controller.archive.restore_topics(
                [], range_start_after_restore(next_producer_id)
            )

    async def _must_reserve_all(self) -> bool:
        """Return whether all names and producer ids count as reserved because the archive is not
        read yet. Waits up to WAIT_MS_MAX for that read.
        """
        if self._metadata.state.archive_head or self._clock.now_ms() >= self._reserve_all_until_ms:
            return False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_MS_MAX / 1000):
                await self._archive_read.wait()
        return not self._archive_read.is_set()

    def _on_metadata(self, _delta: object) -> None:
        """Note this cluster's first manifest, and free the names once the restore is finished."""
        if not self._reserved_names():
            return
        state = self._metadata.state
        if self._joined_ms is None and state.archive_head is not None:
            self._joined_ms = self._clock.now_ms()
        is_restored = not self._topic_ids.isdisjoint(state.topics)
        if is_restored and all(restore.is_finished for restore in state.restores.values()):
            self._names.clear()

    def _reserved_names(self) -> set[str]:
        if (
            self._joined_ms is not None
            and self._clock.now_ms() > self._joined_ms + RESERVE_AFTER_JOIN_MS
        ):
            self._names.clear()
        return self._names
