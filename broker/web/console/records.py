"""The console's pages that search a topic's records, follow them live, and show one in full.

A *live* page uses a script to poll for new records.
"""

from __future__ import annotations

from typing import Any, Final

from broker.http.site.problems import EXPECTED_ERRORS, problem_from_exception
from broker.web.console import exporting, producing
from broker.web.console.columns import COLUMNS_MAX, suggest_columns
from broker.web.console.listing import RecordListing
from broker.web.console.page import Download, PageDeclaration, PageRequest, TemplateView, link
from broker.web.console.rows import RecordRow
from broker.web.records.reading import BATCH_BYTES_MAX
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.text.positions import cursor_text

RECORDS_PER_LIVE_UPDATE: Final = 20
"""How many of the newest records a live page receives each time that its script asks."""


def show_records(request: PageRequest) -> TemplateView:
    topic = request.user.topic(request.path["topic"])
    values: dict[str, Any] = {"topic": topic, "listing": None}
    try:
        listing = RecordListing(request, topic.name)
        ranges = listing.ranges()
        search_result, next_query = listing.page(ranges)
    except EXPECTED_ERRORS as error:  # the form stays, so that the user can correct it
        return TemplateView("records.html", {**values, "problem": problem_from_exception(error)})
    is_live = listing.is_live and not request.query.get("before")
    rows = [listing.rows.row(record) for record in search_result.records]
    values |= {
        "listing": listing,
        "found": search_result,
        "rows": rows,
        "column_urls": _column_toggle_urls(request, [*listing.columns], rows),
        "onward_url": request.link(**next_query) if search_result.cursor else None,
        "export_urls": exporting.export_urls(request, topic.name),
        "follow_url": _live_updates_url(request, listing, {i: r.stop for i, r in ranges.items()})
        if is_live
        else None,
    }
    return TemplateView("records.html", values)


def show_new_records(request: PageRequest) -> TemplateView:
    """Show the records that have arrived since the script of a live page last asked."""
    listing = RecordListing(request, request.path["topic"])
    ranges = listing.ranges()
    next_offsets = dict(listing.reader.position(request.query.get("after") or "0:0").cursor or {})
    new_ranges = {i: range(max(next_offsets.get(i, 0), r.start), r.stop) for i, r in ranges.items()}
    search_result = listing.search(new_ranges, True, RECORDS_PER_LIVE_UPDATE)
    next_offsets |= {
        index: max(offsets.stop, next_offsets.get(index, 0)) for index, offsets in ranges.items()
    }
    values = {
        "rows": [listing.rows.row(record) for record in search_result.records],
        "skipped": search_result.left,
        "follow_url": _live_updates_url(request, listing, next_offsets),
    }
    return TemplateView("new_records.html", values)


def show_record(request: PageRequest) -> TemplateView:
    listing = RecordListing(request, request.path["topic"])
    row = listing.rows.row(_record(request, listing), whole=True)
    return TemplateView(
        "record.html", {"topic": request.user.topic(request.path["topic"]), "row": row}
    )


def download(request: PageRequest) -> Download:
    """Return the stored value as a file.

    With `decoded` in the query, return the value's whole text, for the button that copies it.
    """
    listing = RecordListing(request, request.path["topic"])
    record = _record(request, listing)
    name = f"{record.topic}-{record.partition}-{record.offset}"
    if "decoded" not in request.query:
        return Download(record.value or b"", f"{name}.bin")
    decoded_value = listing.decoder.value(record)
    text, is_cut = decoded_value.indented(BATCH_BYTES_MAX) if decoded_value.is_json else ("", True)
    return Download(
        (decoded_value.text if is_cut else text).encode(errors="replace"), f"{name}.txt"
    )


def _record(request: PageRequest, listing: RecordListing) -> ConsumerRecord:
    return listing.record(request.path["partition"], request.path["offset"])


def _column_toggle_urls(
    request: PageRequest, chosen: list[str], rows: list[RecordRow]
) -> dict[str, str]:
    """Return the URL that adds or removes each column, by the column's path."""
    suggested_paths = (
        suggest_columns(row.value.shown for row in rows) if len(chosen) < COLUMNS_MAX else []
    )
    columns_after_click = {path: [*chosen, path] for path in suggested_paths}
    columns_after_click |= {path: [other for other in chosen if other != path] for path in chosen}
    return {
        path: request.link(columns=", ".join(paths)) for path, paths in columns_after_click.items()
    }


def _live_updates_url(request: PageRequest, listing: RecordListing, seen: dict[int, int]) -> str:
    query = {**request.query, "after": cursor_text(seen), "done": None}
    # A start such as `latest` or -10s would move with each update, and hide the new records.
    query["from"] = listing.start_time_text
    return link(f"/topics/{request.path['topic']}/new-records", **query)


_RECORD_PATH: Final = "/topics/{topic}/records/{partition}/{offset}"
PAGES: Final = (
    PageDeclaration("/topics/{topic}/records", "topics", show_records),
    PageDeclaration("/topics/{topic}/new-records", "topics", show_new_records),
    PageDeclaration(_RECORD_PATH, "topics", show_record),
    PageDeclaration(_RECORD_PATH + "/value", "topics", download),
    *exporting.PAGES,
    *producing.PAGES,
)
