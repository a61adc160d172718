"""How many bytes may still be appended to a log directory: the disk's free space above a reserve.

Free space is measured each second. It is measured again when appends have used up the space of the
last measurement. An append therefore costs only one subtraction and one comparison:

    free_space.left -= size
    if free_space.left < 0:
        free_space.recheck(size)

The reserve is space for writes that must not fail: indexes, checkpoints, the stop mark, and pages
that the kernel has not yet written. A full disk is not a failure of the directory. Appends are
refused until there is space again, and everything else continues (SAFETY.md, rule 18).
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable
from typing import Final

from ottla.core.clock import Clock
from storage.directories.space_history import SpaceHistory, SpaceSample
from storage.errors import DiskFull
from storage.vfs import UNLIMITED_FREE_BYTES, FileSystemCapacity

_log = logging.getLogger(__name__)

RESUME_BYTES_MIN: Final = 1 << 20
"""The smallest margin above the reserve at which a full directory accepts appends again."""
FAILED_WRITE_BACKOFF_MS: Final = 5_000
"""How long appends stay refused after a failed write. Free space does not show a quota, so only a
retry can find out whether there is room."""


class FreeSpace:
    """The space in one log directory. Without `measure` there is no limit.

    The event loop's thread uses it. Only `measure` and `refused` may be called in another thread.
    """

    __slots__ = (
        "_clock",
        "_history",
        "_measure",
        "_path",
        "_refuse_until_ms",
        "capacity",
        "free",
        "full",
        "left",
        "on_change",
        "reserve",
    )

    def __init__(
        self,
        path: str,
        *,
        measure: Callable[[], int] | None = None,
        reserve: int = 0,
        clock: Clock | None = None,
    ) -> None:
        """`measure` returns the free bytes or raises OSError.

        With a `reserve` of 0, appends are refused only after the disk refuses a write.
        """
        self.left = UNLIMITED_FREE_BYTES
        """Bytes that may be appended before the next measurement; negative while full."""
        self.full = False
        self.on_change: Callable[[], object] = lambda: None
        """Called when `full` has changed."""
        self.reserve = reserve
        self.free = UNLIMITED_FREE_BYTES
        """Free bytes at the last measurement."""
        self.capacity = FileSystemCapacity()
        """The size and the inodes of the disk at the last measurement."""
        self._path = path
        self._measure = measure
        self._clock = clock
        self._history = SpaceHistory()
        self._refuse_until_ms = 0

    @property
    def lacking_bytes(self) -> int:
        """How many bytes a full directory must free before it accepts appends again.

        The free space must exceed the reserve by a margin. Otherwise the first batch would make the
        directory full again.
        """
        return max(0, self.reserve + max(self.reserve // 4, RESUME_BYTES_MIN) - self.free)

    def measure(self) -> int:
        """Return the free bytes. May run in any thread. Raises OSError if the disk fails."""
        return UNLIMITED_FREE_BYTES if self._measure is None else self._measure()

    def note(self, free: int) -> bool:
        """Apply a measurement. Returns whether the directory is full."""
        self.free = free
        if free != UNLIMITED_FREE_BYTES:
            self._history.note(free - self.reserve, self._now_ms())
        appendable_bytes = free - self.reserve if self.reserve else UNLIMITED_FREE_BYTES
        if self.full:
            if self.lacking_bytes or self._now_ms() < self._refuse_until_ms:
                return True
            self.left = appendable_bytes
            self._set_full(False, "accepts appends again")
        else:
            self.left = appendable_bytes
            if appendable_bytes <= 0:
                self._set_full(True, "accepts no appends")
        return self.full

    def last_hour(self) -> list[SpaceSample]:
        """Return samples of the space above the reserve, with the oldest first."""
        return self._history.samples(self._now_ms())

    def recheck(self, size: int) -> None:
        """Measure again before an append of `size` bytes that exceeds what was left.

        Raises DiskFull if there is no room for it, and OSError if the disk fails.
        """
        if not self.full:
            self.note(self.measure())
            self.left -= size
            if self.left >= 0:
                return
            self._set_full(True, "accepts no appends")
        raise self.error()

    def refused(self) -> DiskFull:
        """Mark the directory as full because a write has failed, and return the error to raise."""
        if self._measure is not None:
            with contextlib.suppress(OSError):
                self.free = self._measure()
            self._refuse_until_ms = self._now_ms() + FAILED_WRITE_BACKOFF_MS
            self._set_full(True, "refused a write and accepts no appends")
        return self.error()

    def retry_now(self) -> None:
        """Accept appends at once if there is space, even soon after a refused write.

        Raises OSError if the disk fails.
        """
        self._refuse_until_ms = 0
        self.note(self.measure())

    def error(self) -> DiskFull:
        """Return the error for an append to this full directory."""
        keeps = f"; ottla.log.min.free.bytes reserves {self.reserve:,}" if self.reserve else ""
        free = "" if self.free == UNLIMITED_FREE_BYTES else f" ({self.free:,} bytes free{keeps})"
        return DiskFull(
            f"the disk is full: {self._path} accepts no appends{free}. Free some space, delete "
            "topics or shorten their retention; appends then resume without a restart"
        )

    def _set_full(self, full: bool, what: str) -> None:
        """Set `full`. If it changes, call `on_change`, and log the text `what`."""
        if full:
            self.left = -1
        if full == self.full:
            return
        self.full = full
        self.on_change()
        level = logging.WARNING if full else logging.INFO
        _log.log(
            level,
            "log directory %s %s: %d bytes free, ottla.log.min.free.bytes is %d",
            self._path,
            what,
            self.free,
            self.reserve,
        )

    def _now_ms(self) -> int:
        return 0 if self._clock is None else self._clock.now_ms()
