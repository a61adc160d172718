"""The console's page of the audit log. It reads the audit topic, or else this broker's file."""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

import msgspec

from broker.http.site.messages import ReadAuditFile
from broker.web.console.listing import RECORDS_PER_PAGE, RecordListing
from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from broker.web.records.json_values import PARSED_BYTES_MAX, parse
from ottla.core.security.acls import Operation, ResourceType


def show(request: PageRequest) -> TemplateView:
    user, settings = request.user, request.shared.settings
    lines: list[bytes] = []
    onward_url = None
    if settings.audit_topic is not None:
        user.require(Operation.READ, ResourceType.TOPIC, settings.audit_topic)
        if user.find_topic(settings.audit_topic) is not None:
            listing = RecordListing(request, settings.audit_topic)
            search_result, next_query = listing.page(listing.ranges())
            lines = [record.value or b"" for record in search_result.records]
            onward_url = request.link(**next_query) if search_result.cursor else None
    elif settings.has_audit_file:
        search_text = request.query.get("text", "").encode().lower()
        newest_first = reversed(user.node.call(ReadAuditFile()).splitlines())
        lines = [
            *islice(
                (line for line in newest_first if search_text in line.lower()), RECORDS_PER_PAGE
            )
        ]
    entries = [_parse_entry(line) for line in lines]
    return TemplateView(
        "audit.html", {"settings": settings, "entries": entries, "onward_url": onward_url}
    )


def _parse_entry(line: bytes) -> dict[str, Any]:
    """Parse a line of the audit log defensively.

    Anyone with the right to write to the topic can put anything into it.
    """
    fields = parse(line) if len(line) <= PARSED_BYTES_MAX else None
    if not isinstance(fields, dict):
        return {"reason": line[:200].decode(errors="backslashreplace")}
    return {
        name: value if isinstance(value, str | int) else msgspec.json.encode(value).decode()
        for name, value in islice(fields.items(), 50)
    }


PAGES: Final = (PageDeclaration("/audit", "audit", show),)
