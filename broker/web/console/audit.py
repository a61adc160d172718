"""The console's page of the audit log. It reads the audit topic, or else this broker's file.

A search finds the entries that contain all its words, in the text on the page or in the raw line.
It runs in time-limited steps, and the page states whether it is finished.

The pages follow the order in which the entries were written. An entry can be written long after its
own time, so each page is sorted by that time, as the output of `ottla audit` is.
"""

from __future__ import annotations

import re
import time
from dataclasses import dataclass
from typing import Final

from broker.http.site.messages import DescribeHealth, ReadAuditFile
from broker.http.site.problems import Problem
from broker.web.console.listing import RECORDS_PER_PAGE, SEARCH_STEP_SECONDS, RecordListing
from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.health.problems import AUDIT_LOG_SUBJECT, ProblemKind
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.core.security.acls import Operation, ResourceType
from ottla.tools.audit.entries import Search, ShownEntry, timestamp_ms_of
from ottla.tools.search import Decoder, Filter


class _TopicFilter(Filter):
    """Applies a search to the records of the audit topic."""

    def __init__(self, decoder: Decoder, search: Search, timestamps: range | None) -> None:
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
    settings, search = request.shared.settings, Search(request.query.get("text", ""))
    step = _Step([])
    if settings.audit_topic is not None:
        request.user.require(Operation.READ, ResourceType.TOPIC, settings.audit_topic)
        if request.user.find_topic(settings.audit_topic) is not None:
            step = _search_topic(request, settings.audit_topic, search)
    elif settings.has_audit_file:
        step = _search_file(request, search)
    values = {"settings": settings, "step": step, "is_search": bool(search.words)}
    values["has_default_topic"] = settings.audit_topic == AUDIT_TOPIC
    values["warnings"] = _warnings(request.user.node.call(DescribeHealth()).findings)
    lines = sorted(step.lines, key=lambda line: timestamp_ms_of(line) or 0, reverse=True)
    return TemplateView("audit.html", {**values, "rows": [*map(ShownEntry.parse, lines)]})


def _warnings(findings: list[tuple[str, str]]) -> list[str]:
    """Return the findings about entries that wait or were lost recently.

    A user who may not see all topics receives only the kind of such a problem.
    """
    marks = AUDIT_LOG_SUBJECT, ProblemKind.BACKGROUND_WORK_FAILS.value
    return [problem for problem, _ in findings if any(mark in problem for mark in marks)]


def _search_topic(request: PageRequest, topic: str, search: Search) -> _Step:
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


def _search_file(request: PageRequest, search: Search) -> _Step:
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


PAGES: Final = (PageDeclaration("/audit", "audit", show),)
