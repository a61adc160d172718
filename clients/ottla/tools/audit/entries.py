"""Parses the lines of the audit log, and searches them for words. Pure."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

import msgspec

from ottla.core.errors import ConfigError
from ottla.tools.audit.sentences import VOCABULARY, describe_entry, synonyms_of

SEARCH_WORDS_MAX: Final = 20
_LINE_BYTES_MAX: Final = 65_536
"""The longest line that a broker writes. Only this much of a forged line is shown."""
_TIME_PATTERN: Final = re.compile(r"[0-9:-]+(\.[0-9]*)?|u?t?c?")
"""Matches every word that can be a part of a displayed time."""


@dataclass(frozen=True, slots=True)
class ShownEntry:
    """An entry with its sentence. Its texts may contain control characters."""

    fields: dict[str, Any]
    sentence: str
    raw: str

    @classmethod
    def parse(cls, line: bytes) -> ShownEntry:
        """Parse a line defensively. Anyone who may write to the topic can put anything into it."""
        line = line[:_LINE_BYTES_MAX]
        fields = {
            name: value
            for name, value in _decode(line).items()
            if isinstance(value, str | int) or name == "change"
        }
        return cls(fields, describe_entry(fields), line.decode(errors="backslashreplace").strip())


class Search:
    """The words that an entry must contain, ignoring case: in its sentence, its raw line or its
    time. Raises ConfigError if there are too many.
    """

    def __init__(self, text: str) -> None:
        self.words = text.lower().split()
        if len(self.words) > SEARCH_WORDS_MAX:
            raise ConfigError(f"a search has at most {SEARCH_WORDS_MAX} words")
        pieces = [
            piece
            for word in self.words
            if not _TIME_PATTERN.fullmatch(word)
            for piece in re.findall("[a-z0-9]+", word)
            if piece not in VOCABULARY
        ]
        self.raw_text: str = max(pieces, key=len, default="")
        """A text that the raw line of every match contains. Other lines need no parsing."""

    def matches(self, line: bytes) -> bool:
        if not self.words:
            return True
        if self.raw_text.encode() not in line.lower():
            return False
        entry = ShownEntry.parse(line)
        shown = [value for value in entry.fields.values() if isinstance(value, str)]
        time_text = _time_text(entry.fields.get("timestamp_ms"))
        texts = (time_text, entry.sentence, synonyms_of(entry.fields), *shown, entry.raw)
        text = " ".join(texts).lower()
        return all(word in text for word in self.words)


def timestamp_ms_of(line: bytes) -> int | None:
    """Return the time of an entry, or None if the line has none."""
    timestamp_ms = _decode(line[:_LINE_BYTES_MAX]).get("timestamp_ms")
    return timestamp_ms if isinstance(timestamp_ms, int) else None


def _decode(line: bytes) -> dict[str, Any]:
    try:
        return msgspec.json.decode(line, type=dict)
    except ValueError, RecursionError, msgspec.DecodeError:
        return {}


def _time_text(timestamp_ms: Any) -> str:
    try:
        moment = datetime.fromtimestamp(timestamp_ms // 1000, UTC)
    except TypeError, ValueError, OverflowError, OSError:
        return ""
    return f"{moment:%Y-%m-%d %H:%M:%S}.{timestamp_ms % 1000:03} UTC"
