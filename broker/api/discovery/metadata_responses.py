"""A cache of encoded Metadata responses, which are kept until the metadata changes.

Many clients send the same request, and encoding a response with a thousand partitions takes
milliseconds. The key contains everything on which a response depends, such as the version, the
listener and the requested topics. With access control, it also contains the digest of what the
client may see, and further entries map each client's rights to that digest (handlers/metadata.py).
All entries are removed when the *metadata offset* changes, which is this broker's position in the
cluster's metadata log. The number and the total size of the entries are limited.

While a large response is encoded, the encoding pauses so that other tasks can run. Clients that
send the same request during a pause wait for that response.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable
from typing import Final

from storage.process.memory import budget

ENTRIES_MAX: Final = 4_096
BYTES_MAX: Final = 16 * 1024 * 1024


class MetadataResponseCache:
    """The cached responses of one metadata offset."""

    __slots__ = (
        "__weakref__",
        "_bytes",
        "_bytes_max",
        "_entries_max",
        "_offset",
        "_responses",
        "_waiting",
    )

    def __init__(self, entries_max: int = ENTRIES_MAX, bytes_max: int = BYTES_MAX) -> None:
        self._responses: dict[Hashable, bytes] = {}
        self._waiting: dict[Hashable, list[asyncio.Future[bytes]]] = {}
        """The clients that wait for each response that is being made, by metadata offset and key.
        """
        self._bytes = 0
        self._offset: int | None = None
        self._entries_max = entries_max
        self._bytes_max = bytes_max
        # Let the node's memory budget empty this cache when memory is short.
        budget.register_cache(self._clear)

    def __len__(self) -> int:
        return len(self._responses)

    def shared(
        self, metadata_offset: int, key: Hashable, make: Callable[[], bytes]
    ) -> bytes | asyncio.Future[bytes]:
        """Return the cached response, or encode it with `make`, which may let other tasks run.

        Returns a future if the same response is already being made.
        """
        response = self.get(metadata_offset, key)
        if response is not None:
            return response
        waiting = self._waiting.get((metadata_offset, key))
        if waiting is not None:
            waiting.append(asyncio.get_running_loop().create_future())
            return waiting[-1]
        waiting = self._waiting[metadata_offset, key] = []
        try:
            response = make()
        finally:
            del self._waiting[metadata_offset, key]
            for future in waiting:
                if response is None:
                    future.cancel()
                elif not future.done():
                    future.set_result(response)
        if metadata_offset == self._offset:
            self.put(metadata_offset, key, response)
        return response

    def get(self, metadata_offset: int, key: Hashable) -> bytes | None:
        """Return the response for `key` at exactly this metadata offset, or None."""
        if metadata_offset != self._offset:
            self._clear()
            self._offset = metadata_offset
            return None
        return self._responses.get(key)

    def put(self, metadata_offset: int, key: Hashable, response: bytes) -> None:
        """Cache an encoded response. If there is no space for it, empty the cache first."""
        if metadata_offset != self._offset:
            self._clear()
            self._offset = metadata_offset
        if (
            len(self._responses) >= self._entries_max
            or self._bytes + len(response) > self._bytes_max
        ):
            self._clear()
        if len(response) <= self._bytes_max:
            self._responses[key] = response
            self._bytes += len(response)

    def _clear(self) -> None:
        self._responses.clear()
        self._bytes = 0
