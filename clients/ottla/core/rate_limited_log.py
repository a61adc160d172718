"""Limits how often a repeated event is logged."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final

INTERVAL_MS: Final = 60_000


@dataclass(slots=True)
class _LastLine:
    logged_ms: float
    suppressed: int = 0


class RateLimitedLogger:
    """Logs one line for each key in an interval. Any thread may use it.

    Clients and peers retry many times a second. Without a limit, their failures would push all
    other lines out of the log. At most `keys_max` keys are logged within an interval, which also
    bounds the memory.
    """

    def __init__(
        self,
        logger: logging.Logger,
        now_ms: Callable[[], float] = lambda: time.monotonic() * 1000,
        *,
        interval_ms: int = INTERVAL_MS,
        keys_max: int = 1,
    ) -> None:
        self._logger = logger
        self._now_ms = now_ms
        self._interval_ms = interval_ms
        self._keys_max = keys_max
        self._lock = threading.Lock()
        self._lines: dict[Hashable, _LastLine] = {}
        """The last line of each key, the oldest first."""

    def log(self, level: int, message: str, *arguments: object, key: Hashable = None) -> None:
        """Log a line, unless a limit is reached. The key's next line counts the suppressed ones.

        `key` must not contain anything that differs between attempts, such as a client's port.
        """
        suppressed = self._admit(key)
        if suppressed:
            message += f" (and {suppressed} times more since the last such line)"
        if suppressed is not None:
            self._logger.log(level, message, *arguments)

    def warning(self, message: str, *arguments: object, key: Hashable = None) -> None:
        self.log(logging.WARNING, message, *arguments, key=key)

    def allows(self, key: Hashable = None) -> bool:
        """Return whether the caller may log a line itself. If so, the key's interval begins."""
        return self._admit(key) is not None

    def _admit(self, key: Hashable) -> int | None:
        """Return the number of suppressed lines of `key`, or None if this one is suppressed too."""
        now_ms = self._now_ms()
        with self._lock:
            last = self._lines.get(key)
            if last is not None:
                if now_ms - last.logged_ms < self._interval_ms:
                    last.suppressed += 1
                    return None
                del self._lines[key]
            elif len(self._lines) >= self._keys_max:
                oldest_key, oldest = next(iter(self._lines.items()))
                if now_ms - oldest.logged_ms < self._interval_ms:
                    return None
                del self._lines[oldest_key]
            self._lines[key] = _LastLine(now_ms)
            return 0 if last is None else last.suppressed
