"""A broker's copy of the committed archive manifest.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records. An archive
manifest is *committed* once the cluster's metadata stores its key. The cluster *owns* the archive
while it may write there, which membership.py checks.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from ottla.core.backoff import Backoff
from ottla.core.errors import ProtocolError
from ottla.core.identifiers import Uuid
from storage.archive.manifests import read_message
from storage.archive.store import ArchiveError, Store
from storage.generated.archive_pb2 import Manifest, RestorePoint, Topic

logger = logging.getLogger(__name__)

RETRY_MS_MIN: Final = 200
RETRY_MS_MAX: Final = 15_000


class KeyedManifest(NamedTuple):
    """An archive manifest, with the key under which it is stored."""

    key: str
    manifest: Manifest


class CommittedManifestCache:
    """Keeps an in-memory copy of the committed manifest.

    The copy may be outdated. It is replaced by newer manifests, and never modified. `committed_key`
    returns the key of the committed manifest, or None before the first commit.
    """

    def __init__(self, store: Store, committed_key: Callable[[], str | None]) -> None:
        self.store = store
        self.key: str | None = None
        self.manifest: Manifest | None = None
        """The copy of the manifest. It is None before the first commit, and after a start until the
        store has responded.
        """
        self.error: ArchiveError | None = None
        """Why the copy is out of date."""
        self.refusal: ArchiveError | None = None
        """Why this cluster may not write to the archive."""
        self.is_owned = True
        """Whether a check has confirmed that this cluster may write to the archive."""
        self.proposed: KeyedManifest | None = None
        """The key and the manifest that this broker is committing. If the commit succeeds, the
        manifest need not be read from the store.
        """
        self._committed_key = committed_key
        self._refused_key: str | None = None
        self._topics: dict[bytes, Topic] = {}
        self._listeners: list[Callable[[], object]] = []
        self._changed = asyncio.Event()

    @property
    def is_current(self) -> bool:
        """Whether the copy is the manifest that this broker's metadata lists as committed."""
        return self.key == self._committed_key()

    @property
    def newest_complete_point(self) -> RestorePoint | None:
        """The newest restore point in which no partition is incomplete, or None."""
        points = () if self.manifest is None else reversed(self.manifest.points)
        return next((point for point in points if not point.lacks), None)

    def topic(self, topic_id: Uuid) -> Topic | None:
        return self._topics.get(topic_id)

    def subscribe(self, listener: Callable[[], object]) -> None:
        """Call `listener` after each new manifest."""
        self._listeners.append(listener)

    def note_metadata(self) -> None:
        """Wake `run` if the metadata lists another manifest than the copy."""
        if not self.is_current:
            self._changed.set()

    def install(self, key: str, manifest: Manifest) -> None:
        """Replace the copy with a committed manifest, unless the copy is at least as new."""
        if self.manifest is None or manifest.generation > self.manifest.generation:
            if self.manifest is not None or (self.refusal is not None and key != self._refused_key):
                self.is_owned, self.refusal = True, None  # its writer checked the ownership
            self.key, self.manifest, self.error = key, manifest, None
            self._topics = {topic.topic_id: topic for topic in manifest.topics}
            for listener in self._listeners:
                listener()

    def refuse(self, error: ArchiveError) -> None:
        """Record that this cluster may not write to the archive, and why."""
        self.is_owned, self.refusal, self._refused_key = False, error, self._committed_key()

    async def watch(self, check_owner: Callable[[], Awaitable[object]], interval_ms: int) -> None:
        """Check the ownership at the start, and in each interval without a new manifest, until
        cancelled.

        A new manifest needs no check, because the coordinator checks the ownership before each
        commit.
        """
        backoff, checked_key = Backoff(RETRY_MS_MIN, RETRY_MS_MAX), self.key
        while True:
            if not self.is_owned or checked_key == self.key:
                with contextlib.suppress(ArchiveError, ProtocolError):
                    key = self._committed_key()
                    await check_owner()
                    if key == self._committed_key():  # else the check used stale metadata
                        self.is_owned, self.refusal = True, None
            is_known, checked_key = self.is_owned or self.refusal is not None, self.key
            retry_ms = min(backoff.next_delay_ms(), interval_ms)
            await asyncio.sleep((interval_ms if is_known else retry_ms) / 1000)

    async def run(self) -> None:
        """Read each newly committed manifest from the store, until cancelled."""
        backoff = Backoff(RETRY_MS_MIN, RETRY_MS_MAX)
        while True:
            self._changed.clear()
            key = self._committed_key()
            try:
                if self.proposed is not None and key == self.proposed.key:
                    self.install(*self.proposed)
                elif key is not None and key != self.key:
                    self.install(key, await read_message(self.store, Manifest, key))
            except ArchiveError as error:
                if self.error is None:
                    logger.warning("cannot read the archive's manifest: %s", error)
                self.error = error
                await asyncio.sleep(backoff.next_delay_seconds())
            else:
                backoff.reset()
                await self._changed.wait()
