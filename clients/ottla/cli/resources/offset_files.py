"""Reads and writes the CSV of `kafka-consumer-groups.sh --export` and `--from-file` (KIP-122).

A line is ``topic,partition,offset`` or ``group,topic,partition,offset``. Kafka's tool reads no
header, so none is written.

A spreadsheet would evaluate a name such as ``=1+1`` or ``-a``. Such a name is written after an
apostrophe, which the reader drops. Kafka's tool does not drop it.
"""

from __future__ import annotations

import csv
import io
import os
import re
import stat
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ottla.cli.terminal.output import flush, note, say, visible, write
from ottla.core.errors import ConfigError
from ottla.core.system.private_files import replace_file
from ottla.core.text.offset_lists import NO_OFFSET, offset_text
from ottla.core.text.terminal_input import read_standard_input
from ottla.core.text.text_files import BYTES_MAX, decode_text, read_text_file

_COLUMNS: Final = ("group", "topic", "partition", "offset")
_FORMULA_PATTERN: Final = re.compile(r"'*\s*[-=+@\uff1d\uff0b\uff0d\uff20]")
"""The start of a formula. Apostrophes before it are included, so that dropping one is exact."""
_PLAIN_CELL_PATTERN: Final = re.compile(r"[\w.'-]+")
_NUMBER_PATTERN: Final = re.compile(r"[0-9]{1,19}")
_QUOTED_CHARACTERS_MAX: Final = 40


@dataclass(frozen=True, slots=True)
class OffsetRow:
    """One line of a file."""

    line: int
    group_id: str | None
    """None if the file has no column for the group."""
    key: tuple[str, int]
    offset: int | None
    """None if the group is to have no offset in this partition."""


# ---- writing


def csv_text(
    offsets_by_group: Mapping[str, Mapping[tuple[str, int], int | None]], *, with_group: bool
) -> str:
    """Return the content of a file. Warns if Kafka's tool would misread a name in it."""
    lines = []
    escaped_names: set[str] = set()
    for group_id, offsets in offsets_by_group.items():
        for (topic, index), offset in sorted(offsets.items()):
            names = [group_id, topic] if with_group else [topic]
            escaped_names.update(filter(_FORMULA_PATTERN.match, names))
            cells = [*map(_name_cell, names), str(index), offset_text(offset)]
            lines.append(",".join(cells) + "\n")
    if escaped_names:
        note(
            f"warning: an apostrophe keeps a spreadsheet from evaluating names such as "
            f"{visible(min(escaped_names))}. Ottla reads the file as it is. For Kafka's tool, "
            "remove these apostrophes."
        )
    return "".join(lines)


def _name_cell(name: str) -> str:
    if _FORMULA_PATTERN.match(name):
        name = "'" + name
    # A semicolon needs quotes too, because it separates the cells in many countries.
    return name if _PLAIN_CELL_PATTERN.fullmatch(name) else '"' + name.replace('"', '""') + '"'


def print_csv(text: str) -> None:
    """Print a file's content. Control characters are escaped only on a terminal."""
    if sys.stdout.isatty():
        say(text.removesuffix("\n"))
    else:
        write(text.encode())
        flush()


def save_csv(path: Path, text: str) -> None:
    """Write a file in one step. If that fails with ConfigError, an existing file is unchanged."""
    try:
        mode = path.stat().st_mode
    except FileNotFoundError:
        umask = os.umask(0o077)
        os.umask(umask)
        mode = stat.S_IFREG | (0o666 & ~umask)
    except OSError as error:
        raise ConfigError(f"cannot write {path}: {error.strerror}") from None
    if not stat.S_ISREG(mode):
        raise ConfigError(f"cannot write {path}: it is not a regular file")
    replace_file(path.resolve() if path.is_symlink() else path, text.encode(), stat.S_IMODE(mode))


# ---- reading


def file_name(path: str) -> str:
    """Return what messages call the file at `path`."""
    return "standard input" if path == "-" else path


def read_rows(path: str) -> list[OffsetRow]:
    """Read a file, or standard input for "-". Raises a ConfigError that names line and cause."""
    name = file_name(path)
    if path == "-":
        text = decode_text(read_standard_input(BYTES_MAX + 1), name, accepts_utf16=True)
    else:
        text = read_text_file(path, accepts_utf16=True)
    rows = []
    columns: tuple[str, ...] = ()
    for line, cells in _split_lines(text, name):
        if not columns:
            headings = tuple(cell.strip().lower() for cell in cells)
            if sorted(headings) in (sorted(_COLUMNS), sorted(_COLUMNS[1:])):
                columns = headings
                continue
            columns = _COLUMNS if len(cells) > 3 else _COLUMNS[1:]
        try:
            rows.append(_parse_row(line, columns, cells))
        except ValueError as error:
            raise ConfigError(visible(f"{name}, line {line}: {error}")) from None
    if not rows:
        raise ConfigError(f"{name} has no offsets")
    # If the file is cut off within its last number, that line still looks valid.
    if text.count("\n") < rows[-1].line:
        raise ConfigError(
            f"{name}, line {rows[-1].line}: the line has no line break, so the file may be cut "
            "off; if it is complete, add a line break at its end"
        )
    return rows


def _split_lines(text: str, name: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the number and the cells of each line that is not blank."""
    # The separator before the last cell of the first line cannot be part of a name.
    first_line = re.sub(r'"[^"]*"', "x", text).strip().partition("\n")[0]
    separator = max(",;\t", key=first_line.rfind)
    reader = csv.reader(io.StringIO(text), delimiter=separator, skipinitialspace=True, strict=True)
    line = 0
    try:
        for cells in reader:
            line = reader.line_num
            while cells and not cells[-1].strip():
                cells.pop()
            if cells:
                yield line, cells
    except csv.Error as error:
        raise ConfigError(f"{name}, line {line + 1}: this is not CSV ({error})") from None


def _parse_row(line: int, columns: tuple[str, ...], cells: list[str]) -> OffsetRow:
    if len(cells) != len(columns):
        raise ValueError(
            f"expected the {len(columns)} cells {','.join(columns)}, but found {len(cells)}"
        )
    row = dict(zip(columns, cells, strict=True))
    has_offset = row["offset"].strip().lower() != NO_OFFSET
    return OffsetRow(
        line,
        _parse_name(row["group"], "group") if "group" in row else None,
        (_parse_name(row["topic"].strip(), "topic"), _parse_number(row["partition"], "partition")),
        _parse_number(row["offset"], "offset") if has_offset else None,
    )


def _parse_name(cell: str, column: str) -> str:
    if not cell:
        raise ValueError(f"the {column} is missing")
    return cell.removeprefix("'") if _FORMULA_PATTERN.match(cell) else cell


def _parse_number(cell: str, column: str) -> int:
    if not _NUMBER_PATTERN.fullmatch(cell.strip()):
        raise ValueError(
            f"the {column} is '{cell[:_QUOTED_CHARACTERS_MAX]}'; write it with digits only"
        )
    return int(cell)
