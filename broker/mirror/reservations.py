"""Prevents the automatic creation of a topic that a mirror link is about to create.

If a client's request created the topic first, it would be an ordinary topic. The link would never
copy into it, and its clients would not see the source's records.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection
from typing import Final

from broker.mirror.context import MirrorContext
from broker.mirror.source import Source, SourceError
from controller.metadata.mirror_state import MirrorLink

TOPIC_LISTING_TIMEOUT_MS: Final = 3_000
LISTING_CACHE_MS: Final = 1_000
"""How long a listing is reused, since clients retry often."""


class TopicNameReservations:
    """Finds the topic names that links are about to create.

    If a source does not respond, its last known list of topics is used. An outage of the source
    must not block the creation of all topics.
    """

    def __init__(self, context: MirrorContext) -> None:
        self._context = context
        self._lock = asyncio.Lock()
        self._listings: dict[str, tuple[int, frozenset[str]]] = {}
        """When each link's source was last listed, and the source's topics, by link name."""

    async def names_among(self, names: Collection[str]) -> set[str]:
        """Return those of `names` that exist at a source and that its link selects."""
        requested_ms, reserved = self._context.clock.now_ms(), set[str]()
        links = self._context.state.mirror_links
        self._listings = {
            name: listing for name, listing in self._listings.items() if name in links
        }
        for link in [link for link in links.values() if not link.is_promoted]:
            if any(map(link.selects_topic, names)):
                async with self._lock:
                    listed = await self._topics(link, requested_ms)
                reserved.update(filter(link.selects_topic, listed.intersection(names)))
        return reserved

    async def _topics(self, link: MirrorLink, requested_ms: int) -> frozenset[str]:
        """Return the names of the source's topics, from the last listing if that is recent."""
        listed_ms, names = self._listings.get(
            link.name, (requested_ms - LISTING_CACHE_MS, frozenset())
        )
        if requested_ms - listed_ms >= LISTING_CACHE_MS:
            source = Source(link, TOPIC_LISTING_TIMEOUT_MS)
            with contextlib.closing(source), contextlib.suppress(SourceError, TimeoutError):
                async with asyncio.timeout(TOPIC_LISTING_TIMEOUT_MS / 1000):
                    names = frozenset((await source.topics()).found)
            self._listings[link.name] = self._context.clock.now_ms(), names
        return names
