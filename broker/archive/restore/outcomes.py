"""Tells this broker's transaction coordinator how the old cluster's transactions ended.

A restore of a whole cluster does not copy `__transaction_state` like other topics. Instead, the
leader of each of its partitions adds the *outcomes*, which it derives from the backup: for each
transactional id, how its last transaction ended.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Protocol

from broker.archive.cuts import TRANSACTION_STATE_TOPIC
from broker.archive.notes import OperatorNotes
from broker.control.metadata_cache import MetadataCache
from ottla.core.backoff import Backoff
from ottla.core.errors import ProtocolError
from storage.archive.store import ArchiveError, Store
from storage.generated.archive_pb2 import Manifest

logger = logging.getLogger(__name__)


class Coordinators(Protocol):
    """The coordinators of this broker. The methods raise ProtocolError and ArchiveError."""

    async def groups_with_offsets(self, restored_topics: set[str]) -> list[str]:
        """Return the ids of the groups that have committed offsets.

        An offset of 0 in one of `restored_topics` is ignored, because the restore replaces that
        empty topic.
        """

    async def create_transaction_topic(self) -> None: ...

    def partitions_lacking_outcomes(self, manifest_key: str) -> list[int]:
        """Return the partitions of __transaction_state that this broker leads and that lack
        outcomes.
        """

    async def add_transaction_outcomes(self, store: Store, manifest_key: str) -> None:
        """Add the outcomes to each partition that `partitions_lacking_outcomes` returns, if the
        coordinator has loaded that partition.
        """


class TransactionOutcomeRestorer:
    """Adds the outcomes of restored transactions to this broker's coordinators.

    It checks for missing outcomes after each change of the metadata, until an operator ends the
    restore with `ottla backup release`. If a partition gets a new leader, that leader therefore
    continues the work.
    """

    def __init__(self, store: Store, metadata: MetadataCache, coordinators: Coordinators) -> None:
        self.coordinators = coordinators
        self._store = store
        self._metadata = metadata
        self._backoff = Backoff(first_ms=50, max_ms=15_000)
        self._changed = asyncio.Event()
        metadata.subscribe(lambda _: self._changed.set())

    @property
    def delays_restore(self) -> bool:
        """Whether a restore must wait for outcomes.

        A restore waits until the back-off reaches its limit, which takes about 30 s.
        """
        return not self._backoff.is_at_max and self._pending_manifest_key() is not None

    async def prepare(self, manifest: Manifest, notes: OperatorNotes, *, is_dry_run: bool) -> None:
        """Create the transaction topic if the restore needs it, and add notes about transactional
        ids.

        Call this method before the restored topics are created.
        """
        has_ids = any(topic.name == TRANSACTION_STATE_TOPIC for topic in manifest.topics)
        if has_ids or not manifest.HasField("topic_defaults"):  # release 0.3.0 stored neither
            notes.add("Transactional producers of the old cluster are fenced: start them again.")
            if not is_dry_run:
                # On failure, the first producer creates the topic.
                with contextlib.suppress(ProtocolError):
                    await self.coordinators.create_transaction_topic()

    async def run(self) -> None:
        """Add missing outcomes after each change of the metadata, until cancelled."""
        while True:
            self._changed.clear()
            self._backoff.reset()
            while (key := self._pending_manifest_key()) is not None:
                try:
                    await self.coordinators.add_transaction_outcomes(self._store, key)
                except (ArchiveError, ProtocolError) as error:
                    logger.warning("transactional ids are not restored yet: %s", error)
                await asyncio.sleep(self._backoff.delay_ms / 1000)
                # Raise the delay only after the sleep, so that `delays_restore` stays true during
                # the last sleep below the limit.
                self._backoff.next_delay_ms()
            await self._changed.wait()

    def _pending_manifest_key(self) -> str | None:
        """Return the key of the backup's manifest if this broker still has outcomes to add from it,
        and otherwise None.
        """
        state = self._metadata.state
        # Only a restore of a whole cluster keeps the ids of its topics.
        cluster_restores = (
            restore
            for restore in state.restores.values()
            if restore.topic_id == restore.source_topic_id
        )
        key = max((restore.manifest_key for restore in cluster_restores), default=None)
        if key is None or not self.coordinators.partitions_lacking_outcomes(key):
            return None
        return key
