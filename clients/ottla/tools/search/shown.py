"""`Shown` is a record's key, value or header after decoding, ready for display in the console or a
terminal.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, Literal

from ottla.schemas.state import Version
from ottla.tools.search.json_text import formatted

Kind = Literal["null", "JSON", "Avro", "Protobuf", "Kafka", "number", "text", "hex"]

_HEX_LINE_BYTES: Final = 16
_HEX_DUMP_CHARACTER_TABLE: Final = bytes(
    byte if 32 <= byte < 127 else ord(".") for byte in range(256)
)


class FormatError(Exception):
    """The bytes cannot be read in a format. The text is a sentence for the user."""


@dataclass(slots=True)
class Shown:
    """A decoded key, value or header.

    Its texts can contain control characters, which the page or the terminal must escape.
    """

    kind: Kind
    """What the bytes were read as. "Kafka" is a record of an internal topic."""
    data: bytes
    source: str = ""
    """The content before it is formatted. Empty for hex."""
    note: str | None = None
    """Why the bytes are not decoded, or what a number means."""
    version: Version | None = None
    """The registry's schema whose id the bytes carry."""

    @property
    def size_bytes(self) -> int:
        return len(self.data)

    @property
    def is_json(self) -> bool:
        return self.kind in ("JSON", "Avro", "Protobuf", "Kafka", "number")

    @property
    def text(self) -> str:
        """The whole content. JSON is on one line."""
        if self.is_json:
            return "".join(formatted(self.source, indent=False))
        return self.data.hex(" ") if self.kind == "hex" else self.source

    def line(self, characters_max: int) -> tuple[str, bool]:
        """Return the start of `text`, and whether it was truncated."""
        if self.is_json:
            return _truncate(formatted(self.source, indent=False), characters_max)
        whole = self.data[: characters_max + 1].hex(" ") if self.kind == "hex" else self.source
        return _truncate([whole], characters_max)

    def indented(self, characters_max: int) -> tuple[str, bool]:
        """Return the start of the content, and whether it was truncated.

        JSON is indented, and binary data becomes a hex dump.
        """
        if self.is_json:
            return _truncate(formatted(self.source, indent=True), characters_max)
        return _truncate(
            _hex_lines(self.data) if self.kind == "hex" else [self.source], characters_max
        )


def _truncate(source: Iterable[str], characters_max: int) -> tuple[str, bool]:
    pieces = []
    left = characters_max
    for piece in source:
        pieces.append(piece[:left])
        left -= len(piece)
        if left < 0:
            break
    return "".join(pieces), left < 0


def _hex_lines(data: bytes) -> Iterator[str]:
    for start in range(0, len(data), _HEX_LINE_BYTES):
        line = data[start : start + _HEX_LINE_BYTES]
        yield (
            f"{start:06x}  {line.hex(' '):<47}  "
            f"{line.translate(_HEX_DUMP_CHARACTER_TABLE).decode()}\n"
        )
