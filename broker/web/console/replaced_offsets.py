"""Remembers the offsets that the latest resets have replaced, for the page that follows a reset.

The offsets of a thousand partitions do not fit in the URL of that page, so the URL has only an id.
"""

from __future__ import annotations

import secrets
import threading
from collections.abc import Mapping
from typing import Final

from ottla.client.connections.leaders import TopicPartition

RESETS_MAX: Final = 100
"""The most resets that are remembered. The oldest is forgotten first."""

type Offsets = Mapping[TopicPartition, int | None]


class ReplacedOffsets:
    """The offsets before the latest resets of this web process. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_reset: dict[tuple[str, str], Offsets] = {}

    def add(self, group_id: str, offsets: Offsets) -> str:
        """Remember the offsets, and return the id of the reset."""
        reset_id = secrets.token_hex(16)
        with self._lock:
            self._by_reset[group_id, reset_id] = offsets
            if len(self._by_reset) > RESETS_MAX:
                del self._by_reset[next(iter(self._by_reset))]
        return reset_id

    def find(self, group_id: str, reset_id: str) -> Offsets:
        """Return the offsets before a reset. The result is empty if the reset is forgotten."""
        with self._lock:
            return self._by_reset.get((group_id, reset_id), {})
