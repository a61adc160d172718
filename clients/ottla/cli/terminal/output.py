"""The functions with which commands print tables, JSON, plain text and errors.

Results go to standard output, progress and errors to standard error. If the reader of the
output ends (``| head``), the command ends without an error. If a write fails for another reason,
such as a full disk, the command ends with exit code 1.

Any client can choose a name, such as a group id, that contains escape sequences. Printing that name
must not let the client control an administrator's terminal. Every function here except `write`
therefore prints control characters as escapes.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any

import typer
lazy from rich.cells import cell_len

from ottla.cli.terminal.next_steps import with_cluster
from ottla.core.text.redaction import without_secrets

_COLUMN_GAP = "   "
_FIRST_RETRY_REPORT_SECONDS = 1.0
_RETRY_REPORT_INTERVAL_SECONDS = 5.0
_CONTROL_CHARACTERS = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Control characters, line separators, overrides of the writing direction, and surrogates."""


def visible(text: str, keep: str = "") -> str:
    """Return `text` with its control characters as escapes, except those in `keep`.

    Valid JSON remains valid. The control characters that JSON allows unescaped are replaced with
    JSON's own escapes, such as \\u009b.
    """

    def escaped(found: re.Match[str]) -> str:
        character = found[0]
        return (
            character
            if character in keep
            else ascii(character)[1:-1]
            if character < " "
            else f"\\u{ord(character):04x}"
        )

    return _CONTROL_CHARACTERS.sub(escaped, text)


def fail(message: str) -> None:
    """Print an error to standard error."""
    note("error: " + (" ".join(message.split()) if "\n" not in message else message))


def write(data: bytes) -> None:
    """Write bytes to standard output unchanged, without a flush."""
    with _exit_on_write_error():
        sys.stdout.buffer.write(data)


def flush() -> None:
    with _exit_on_write_error():
        sys.stdout.flush()


def say(text: str) -> None:
    """Print a line of plain text to standard output.

    Newlines and tabs are not escaped. Use `say_line` for a text with untrusted names, so that they
    cannot add lines.
    """
    with _exit_on_write_error():
        sys.stdout.write(visible(text, keep="\n\t") + "\n")
        sys.stdout.flush()


def say_line(text: str) -> None:
    """Print exactly one line to standard output. Newlines and tabs in names become escapes."""
    say(visible(text))


def suggest(text: str) -> None:
    """Print a sentence like `say`, and add the user's cluster options to each 'ottla …' in it."""
    say(with_cluster(text))


def note(text: str) -> None:
    """Print a warning or another remark to standard error, with secrets removed."""
    with contextlib.suppress(OSError):
        sys.stderr.write(visible(without_secrets(with_cluster(text)), keep="\n\t") + "\n")
        sys.stderr.flush()


def note_line(text: str) -> None:
    """Print exactly one line to standard error. Newlines and tabs in names become escapes."""
    note(visible(text))


def print_json(value: Any) -> None:
    """Print a value as indented JSON to standard output."""
    say(json.dumps(value, indent=2, ensure_ascii=False))


def print_table(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print a table with one line for each row. No cell is cut off.

    A column whose name begins with '#' is numeric, and is right-aligned.
    """
    padded_columns = []
    for index, name in enumerate(columns):
        cells = [name.lstrip("#"), *(visible(row[index]) for row in rows)]
        widths = [_display_width(cell) for cell in cells]
        widest, pad = max(widths), str.rjust if name.startswith("#") else str.ljust
        padded_columns.append(
            [
                pad(cell, len(cell) + widest - width)
                for cell, width in zip(cells, widths, strict=True)
            ]
        )
    header, *lines = map(_COLUMN_GAP.join, zip(*padded_columns, strict=True))
    dash = "─" if (sys.stdout.encoding or "utf-8").lower().startswith("utf") else "-"
    rule = dash * _display_width(header)
    if sys.stdout.isatty():
        rule = rule[: shutil.get_terminal_size().columns - 1]
    # A narrow terminal would wrap the padding at the end of a line into empty lines.
    say("\n".join(f" {line}".rstrip(" ") for line in ("", header, rule, *lines, "")))


def _display_width(text: str) -> int:
    if text.isascii():
        return len(text)
    return cell_len(text)


@contextlib.contextmanager
def _exit_on_write_error() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        # Redirect standard output to /dev/null. Otherwise Python would flush the buffer at exit,
        # and hit the same error again.
        with contextlib.suppress(OSError, ValueError, AttributeError):
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if isinstance(error, BrokenPipeError):
            raise ReaderGone from None
        fail(f"cannot write to standard output: {error.strerror}")
        # A command may retry after an OttlaError, and would then print to /dev/null.
        raise typer.Exit(1) from None


class ReaderGone(typer.Exit):
    """Standard output is a closed pipe, as after `| head`. The command ends with exit code 0."""

    def __init__(self) -> None:
        super().__init__(0)


class RetryReporter:
    """Reports retries to standard error: first after one second, then every five seconds."""

    def __init__(self) -> None:
        self._first: float | None = None
        self._last = 0.0

    def __call__(self, message: str) -> None:
        now = time.monotonic()
        # After a long pause, the message starts a new series of retries.
        if self._first is None or now - self._last > 10 * _RETRY_REPORT_INTERVAL_SECONDS:
            self._first = now
            self._last = now - _RETRY_REPORT_INTERVAL_SECONDS + _FIRST_RETRY_REPORT_SECONDS
        if now - self._last >= _RETRY_REPORT_INTERVAL_SECONDS:
            self._last = now
            note(message)
