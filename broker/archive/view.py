"""A broker's copy of the committed manifest."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from ottla.core.identifiers import Uuid
from storage.archive.manifests import read_message
from storage.archive.store import ArchiveError, Store
from storage.generated.archive_pb2 import Manifest, Topic

logger = logging.getLogger(__name__)

RETRY_MS_MIN: Final = 200
RETRY_MS_MAX: Final = 15_000


class ArchiveView:
    """Follows the manifest that the metadata names. The copy may be older, and is never changed.

    `committed_key` returns the key of that manifest, or None before the first.
    """

    def __init__(self, store: Store, committed_key: Callable[[], str | None]) -> None:
        self.store = store
        self.key: str | None = None
        self.manifest: Manifest | None = None
        """None before the first manifest, and after a start until the store has responded."""
        self.error: ArchiveError | None = None
        """Why the copy is out of date."""
        self.proposed: tuple[str, Manifest] | None = None
        """What this broker is committing. If that succeeds, it need not be read."""
        self._committed_key = committed_key
        self._topics: dict[bytes, Topic] = {}
        self._listeners: list[Callable[[], object]] = []
        self._changed = asyncio.Event()

    @property
    def is_current(self) -> bool:
        return self.key == self._committed_key()

    def topic(self, topic_id: Uuid) -> Topic | None:
        return self._topics.get(topic_id)

    def subscribe(self, listener: Callable[[], object]) -> None:
        """`listener` is called after each new manifest."""
        self._listeners.append(listener)

    def note_metadata(self) -> None:
        if not self.is_current:
            self._changed.set()

    def install(self, key: str, manifest: Manifest) -> None:
        """Use a committed manifest, unless the copy is newer."""
        if self.manifest is None or manifest.generation > self.manifest.generation:
            self.key, self.manifest, self.error = key, manifest, None
            self._topics = {topic.topic_id: topic for topic in manifest.topics}
            for listener in self._listeners:
                listener()

    async def run(self) -> None:
        """Runs until cancelled."""
        pause_ms = RETRY_MS_MIN
        while True:
            self._changed.clear()
            key = self._committed_key()
            try:
                if self.proposed is not None and key == self.proposed[0]:
                    self.install(*self.proposed)
                elif key is not None and key != self.key:
                    self.install(key, await read_message(self.store, Manifest, key))
            except ArchiveError as error:
                if self.error is None:
                    logger.warning("cannot read the archive's manifest: %s", error)
                self.error = error
                await asyncio.sleep(pause_ms / 1000)
                pause_ms = min(2 * pause_ms, RETRY_MS_MAX)
            else:
                pause_ms = RETRY_MS_MIN
                await self._changed.wait()
