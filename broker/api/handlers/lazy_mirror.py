"""Imports and starts the mirror service (`broker.mirror`) only when it is needed.

The service copies topics from other clusters, through one link for each source cluster. It is
needed once the cluster has a link, or an admin request for mirrors arrives.
"""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Callable, Collection, Iterator

lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.mirror.service import MirrorService
lazy from ottla.core.health.problems import Problem


class LazyMirror:
    """A proxy that creates the mirror service when it is first needed."""

    def __init__(self, metadata: MetadataCache, create: Callable[[], MirrorService]) -> None:
        self.service: MirrorService | None = None
        self._metadata = metadata
        self._create = create
        self._is_needed = asyncio.Event()

    async def load(self) -> MirrorService:
        """Return the mirror service, after importing and creating it if necessary."""
        if self.service is None:
            await asyncio.to_thread(importlib.import_module, "broker.mirror.service")
        if self.service is None:  # another task may have created it during the import
            self.service = self._create()
            self._is_needed.set()
        return self.service

    async def run(self) -> None:
        """Wait until the mirror service is needed, then run it until cancelled."""
        unsubscribe = self._metadata.subscribe(self._note_metadata)
        self._note_metadata(None)
        try:
            await self._is_needed.wait()
        finally:
            unsubscribe()
        await (await self.load()).run()

    async def serve(self, request: bytes) -> bytes:
        return await (await self.load()).context.respond(request)

    async def reserved_topic_names(self, names: Collection[str]) -> Collection[str]:
        if not self._metadata.state.mirror_links:
            return ()
        return await (await self.load()).reservations.names_among(names)

    def problems(self) -> Iterator[Problem]:
        return iter(()) if self.service is None else self.service.problems()

    def _note_metadata(self, _delta: object) -> None:
        if self._metadata.state.mirror_links:
            self._is_needed.set()
