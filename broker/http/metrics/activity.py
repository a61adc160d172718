"""Decides which topics, partitions and groups are active, so that they get series first at a cap.

Something is *active* if it was used within `ACTIVE_MS`. Times here are wall times, like those of
log segments and committed offsets.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Final

from ottla.core.clock import Clock
from ottla.core.health.definitions import ACTIVE_MS
lazy from broker.coordinators.groups.lag_cache import LagCache

IDLE_RANK: Final = 64
"""The rank of everything that is not active. All other ranks are lower."""


def rank_of(used_ms: int | None, timestamp_ms: int) -> int:
    """Return a rank that is lower the more recent the last use, `used_ms`, is.

    The rank rises only when the age doubles. Items that are in constant use therefore share a rank,
    and a stable sort gives series to the same ones at each scrape.
    """
    if used_ms is None or timestamp_ms - used_ms > ACTIVE_MS:
        return IDLE_RANK
    return (max(timestamp_ms - used_ms, 0) // 1_000).bit_length()


class ValueChanges:
    """Remembers when the values that scrapes observe have changed."""

    def __init__(self) -> None:
        self._earlier: dict[Hashable, tuple[int, int | None]] = {}
        self._current: dict[Hashable, tuple[int, int | None]] = {}

    def begin_scrape(self) -> None:
        """Forget the keys that the last scrape has not observed."""
        self._earlier, self._current = self._current, {}

    def observe(self, key: Hashable, value: int, timestamp_ms: int) -> int | None:
        """Return when a scrape last found a new value for `key`, or None if none has."""
        earlier_value, changed_ms = self._earlier.get(key, (value, None))
        if value != earlier_value:
            changed_ms = timestamp_ms
        self._current[key] = value, changed_ms
        return changed_ms


class ScrapeHistory:
    """What a broker remembers from one scrape to the next."""

    def __init__(self, clock: Clock) -> None:
        self.changes = ValueChanges()
        self.lag_cache: LagCache | None = None
        """The first scrape creates this, so that a node does not import it at its start."""
        self._clock = clock
        self._active_kinds: list[str] = []
        self._scraped_ms = 0

    def on_scrape_finished(self, active_kinds: Iterable[str]) -> None:
        """Store the kinds of series of which a cap has left out something active."""
        self._active_kinds, self._scraped_ms = sorted(active_kinds), self._clock.now_ms()

    def active_kinds_left_out(self) -> list[str]:
        """Return the kinds that the last scrape has stored, or [] if the scrapes have ended."""
        return self._active_kinds if self._clock.now_ms() - self._scraped_ms <= ACTIVE_MS else []
