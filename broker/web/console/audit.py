"""The console's page of the audit log. It reads the audit topic, or else this broker's file.

A search finds the entries that contain all its words, in the text on the page or in the raw line.
It runs in time-limited steps, and the page states whether it is finished.
"""

from __future__ import annotations

import re
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

import msgspec

from broker.http.site.messages import ReadAuditFile
from broker.http.site.problems import Problem
from broker.web.console.audit_sentences import VOCABULARY, describe_entry
from broker.web.console.listing import RECORDS_PER_PAGE, SEARCH_STEP_SECONDS, RecordListing
from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.security.acls import Operation, ResourceType
from ottla.tools.search import Decoder, Filter

SEARCH_WORDS_MAX: Final = 20
_LINE_BYTES_MAX: Final = 65_536
"""The longest line that a broker writes. The page shows only this much of a forged line."""
_TIME_PATTERN: Final = re.compile(r"[0-9:-]+(\.[0-9]*)?|u?t?c?")
"""Matches every word that can be a part of a displayed time."""


@dataclass(frozen=True, slots=True)
class _ShownEntry:
    fields: dict[str, Any]
    sentence: str
    raw: str

    @classmethod
    def parse(cls, line: bytes) -> _ShownEntry:
        """Parse a line defensively. Anyone who may write to the topic can put anything into it."""
        line = line[:_LINE_BYTES_MAX]
        try:
            fields = msgspec.json.decode(line, type=dict)
        except ValueError, RecursionError, msgspec.DecodeError:
            fields = {}
        fields = {
            name: value
            for name, value in fields.items()
            if isinstance(value, str | int) or name == "change"
        }
        return cls(fields, describe_entry(fields), line.decode(errors="backslashreplace").strip())


class _Search:
    """The words that an entry must contain, ignoring case."""

    def __init__(self, text: str) -> None:
        self.words = text.lower().split()
        if len(self.words) > SEARCH_WORDS_MAX:
            raise Problem(422, f"a search has at most {SEARCH_WORDS_MAX} words")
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
        row = _ShownEntry.parse(line)
        shown = [value for value in row.fields.values() if isinstance(value, str)]
        time_text = _time_text(row.fields.get("timestamp_ms"))
        text = " ".join((time_text, row.sentence, *shown, row.raw)).lower()
        return all(word in text for word in self.words)


class _TopicFilter(Filter):
    """Applies a search to the records of the audit topic."""

    def __init__(self, decoder: Decoder, search: _Search, timestamps: range | None) -> None:
        super().__init__(decoder, text=search.raw_text, timestamps=timestamps)
        self._search = search

    @property
    def reads_contents(self) -> bool:
        return bool(self._search.words)

    def matches(self, record: ConsumerRecord) -> bool:
        is_in_time = self.timestamps is None or record.timestamp in self.timestamps
        return is_in_time and self._search.matches(record.value or b"")


@dataclass(frozen=True, slots=True)
class _Step:
    """The result of one step of a search. `onward_url` is None after the last step."""

    lines: list[bytes]
    onward_url: str | None = None
    unread_partitions: tuple[int, ...] = ()


def show(request: PageRequest) -> TemplateView:
    settings, search = request.shared.settings, _Search(request.query.get("text", ""))
    step = _Step([])
    if settings.audit_topic is not None:
        request.user.require(Operation.READ, ResourceType.TOPIC, settings.audit_topic)
        if request.user.find_topic(settings.audit_topic) is not None:
            step = _search_topic(request, settings.audit_topic, search)
    elif settings.has_audit_file:
        step = _search_file(request, search)
    values = {"settings": settings, "step": step, "is_search": bool(search.words)}
    return TemplateView("audit.html", {**values, "rows": [*map(_ShownEntry.parse, step.lines)]})


def _search_topic(request: PageRequest, topic: str, search: _Search) -> _Step:
    listing = RecordListing(request, topic)
    listing.filter = _TopicFilter(listing.decoder, search, listing.filter.timestamps)
    ranges = listing.ranges()
    result, next_query = listing.page(ranges)
    unread = listing.offline
    if listing.is_partial:
        unread = [index for index in range(len(listing.reader.partitions)) if index not in ranges]
    return _Step(
        [record.value or b"" for record in result.records],
        request.link(**next_query) if result.cursor else None,
        tuple(unread),
    )


def _search_file(request: PageRequest, search: _Search) -> _Step:
    """Search the file backwards. The query's `before` is the cursor ``INODE-BYTE_POSITION``."""
    call, lines = ReadAuditFile(), list[bytes]()
    if cursor := request.query.get("before"):
        if not (numbers := re.fullmatch("([0-9]{1,20})-([0-9]{1,18})", cursor)):
            raise Problem(422, "this link is not valid; open the audit log again")
        call = ReadAuditFile(numbers[1], int(numbers[2]))
    deadline = time.monotonic() + SEARCH_STEP_SECONDS
    while True:
        part = request.user.node.call(call)
        position = part.start + len(part.data)
        for line in reversed(part.data.splitlines(keepends=True)):
            if len(lines) == RECORDS_PER_PAGE:
                break
            position -= len(line)
            if search.matches(line):
                lines.append(line)
        if position == 0:
            return _Step(lines)
        if len(lines) == RECORDS_PER_PAGE or time.monotonic() >= deadline:
            return _Step(lines, request.link(before=f"{part.inode}-{position}"))
        call = ReadAuditFile(part.inode, position)


def _time_text(timestamp_ms: Any) -> str:
    try:
        moment = datetime.fromtimestamp(timestamp_ms // 1000, UTC)
    except TypeError, ValueError, OverflowError, OSError:
        return ""
    return f"{moment:%Y-%m-%d %H:%M:%S}.{timestamp_ms % 1000:03} UTC"


PAGES: Final = (PageDeclaration("/audit", "audit", show),)
