"""Measures how many records and bytes per second one partition's leader accepts. Pure."""

from __future__ import annotations

from typing import Final

WINDOW_MS: Final = 10_000
MEASURED_MS_MIN: Final = 1_000
"""The least time by which a count is divided, so that a new leader's first batch is no spike."""


class WriteRate:
    """Counts writes in the current and the previous window, so a rate covers 10 to 20 seconds.

    Writes are counted, because the growth of a log would also include gaps of offsets, truncations
    and copies. Only a write or a question moves the windows, so an idle partition costs no CPU.
    """

    __slots__ = (
        "_bytes",
        "_previous_bytes",
        "_previous_records",
        "_records",
        "_since_ms",
        "_window_end_ms",
    )

    def __init__(self, now_ms: int) -> None:
        self._since_ms = now_ms
        self._window_end_ms = now_ms + WINDOW_MS
        self._records = self._bytes = self._previous_records = self._previous_bytes = 0

    def add(self, record_count: int, size_bytes: int, now_ms: int) -> None:
        if now_ms >= self._window_end_ms:
            self._move_windows(now_ms)
        self._records += record_count
        self._bytes += size_bytes

    def per_second(self, now_ms: int) -> tuple[float, float]:
        """Return the records and the bytes per second."""
        if now_ms >= self._window_end_ms:
            self._move_windows(now_ms)
        start_ms = max(self._since_ms, self._window_end_ms - 2 * WINDOW_MS)
        seconds = max(now_ms - start_ms, MEASURED_MS_MIN) / 1000
        return (
            (self._previous_records + self._records) / seconds,
            (self._previous_bytes + self._bytes) / seconds,
        )

    def _move_windows(self, now_ms: int) -> None:
        steps = (now_ms - self._window_end_ms) // WINDOW_MS + 1
        self._previous_records = self._records if steps == 1 else 0
        self._previous_bytes = self._bytes if steps == 1 else 0
        self._records = self._bytes = 0
        self._window_end_ms += steps * WINDOW_MS
