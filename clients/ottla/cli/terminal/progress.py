"""The progress of a long command, on standard error."""

from __future__ import annotations

import contextlib
import sys
import time
from collections.abc import Callable, Iterator
from typing import Final

from ottla.cli.terminal.output import visible
from ottla.core.text.units import bytes_text

LINE_EVERY_SECONDS: Final = 5.0
"""Interval of the progress lines if standard error is not a terminal."""
_BAR_WIDTH: Final = 30


def bar(share: float) -> str:
    """Return a progress bar as text, for a fraction from 0 to 1."""
    filled = round(share * _BAR_WIDTH)
    return f"[{'#' * filled}{'.' * (_BAR_WIDTH - filled)}] {share:4.0%}"


def bytes_bar(done_bytes: int, total_bytes: int) -> str:
    share = min(done_bytes / total_bytes, 1.0) if total_bytes else 1.0
    return f"{bar(share)}  {bytes_text(done_bytes)} of {bytes_text(total_bytes)}"


class ProgressLine:
    """A line of progress on standard error. Call the object with the new text to update it.

    On a terminal, each text overwrites the previous one. Otherwise a new line is printed at most
    once in `LINE_EVERY_SECONDS`.
    """

    def __init__(self) -> None:
        self._is_terminal = sys.stderr.isatty()
        self._width = 0
        self._next_print_s = 0.0
        self._last_line = ""

    def __call__(self, line: str) -> None:
        self._last_line = line = visible(line)
        if self._is_terminal:
            sys.stderr.write("\r" + line.ljust(self._width))
            self._width = len(line)
        elif time.monotonic() >= self._next_print_s:
            self._next_print_s = time.monotonic() + LINE_EVERY_SECONDS
            sys.stderr.write(line + "\n")
            self._last_line = ""
        sys.stderr.flush()

    def end(self) -> None:
        """Finish the line with its latest text, so that other output starts on a new line."""
        ending = ""
        if self._width:
            ending = "\n"
        elif self._last_line:
            ending = f"{self._last_line}\n"
        sys.stderr.write(ending)
        sys.stderr.flush()
        self._width, self._last_line = 0, ""


@contextlib.contextmanager
def bytes_progress(doing: str) -> Iterator[Callable[[int, int], None]]:
    """Yield a function of (done bytes, total bytes) that updates a bar labelled `doing`."""
    line = ProgressLine()
    try:
        yield lambda done, total: line(f"{doing} {bytes_bar(done, total)}")
    finally:
        line.end()
