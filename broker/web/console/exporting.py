"""The console's export: it streams all records that match a search as JSON Lines or CSV.

Each partition keeps its order, and the partitions are merged by time.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Final

from broker.http.site.problems import Problem
from broker.web.console.listing import RecordListing
from broker.web.console.page import Download, PageDeclaration, PageRequest, link
from broker.web.exchange import ConcurrencyLimit
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import OttlaError
from ottla.core.text.positions import time_text
from ottla.record.json_format import json_line, record_json
from ottla.tools.search import Decoder, Scan
from ottla.tools.search.json_text import is_json

logger = logging.getLogger(__name__)

RECORDS_PER_CHUNK: Final = 2_000
CHUNK_BYTES: Final = 1024 * 1024
CSV_COLUMNS: Final = ("time", "partition", "offset", "key", "value", "headers")

_EXPORT_CONCURRENCY_LIMIT: Final = ConcurrencyLimit(4, "exports")
"""Limits concurrent exports.

A download counts against the user's limit of concurrent pages while it lasts, so slow downloads
could otherwise block the console.
"""
_CONTROL_CHARACTERS: Final = re.compile(
    "[\0-\b\v\f\x0e-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)
_FORMULA_START_PATTERN: Final = re.compile(r'[\s"]*+[-+=@\uff0b\uff0d\uff1d\uff20]')
_FORMULA_CALL_PATTERN: Final = re.compile("[(|!\uff08\uff5c\uff01]")
"""Matches the characters with which a formula calls a function, a program or another file."""
_FRAGMENT_END_PATTERN: Final = re.compile("([;\r\n])")
_NEEDS_QUOTES_PATTERN: Final = re.compile('[,;"\t\r\n]')
_NEGATIVE_NUMBER_PATTERN: Final = re.compile(r"-[0-9]+(\.[0-9]+)?")


def export_urls(request: PageRequest, topic: str) -> dict[str, str]:
    """Return the URLs that export a page's search, by their labels."""
    query = {**request.query, "before": None, "after": None, "live": None, "done": None}
    kinds = {"JSON Lines": "jsonl", "CSV": "csv"}
    return {
        label: link(f"/topics/{topic}/export", **query | {"as": kind})
        for label, kind in kinds.items()
    }


def export(request: PageRequest) -> Download:
    kind = request.query.get("as") or "jsonl"
    if kind not in ("jsonl", "csv"):
        raise Problem(422, f"there is no export as '{kind}'; use jsonl or csv")
    listing = RecordListing(request, request.path["topic"])
    scan = Scan(listing.reader, listing.complete_ranges(), listing.filter, in_order=True)
    # Without the byte-order mark, Excel reads UTF-8 as the system's code page.
    first = "\ufeff".encode() + encode_csv_rows([CSV_COLUMNS]) if kind == "csv" else b""
    write = _encode_csv if kind == "csv" else _encode_json_lines
    slot = _EXPORT_CONCURRENCY_LIMIT.acquire(request.user.node.request)
    pieces = _stream_export(slot, scan, first, lambda records: write(listing.decoder, records))
    return Download(pieces, f"{listing.reader.topic}.{kind}")


def encode_csv_rows(rows: Iterable[Sequence[str | int | None]]) -> bytes:
    """Encode rows as CSV. An apostrophe precedes a cell that begins like a formula."""
    lines = []
    for row in rows:
        cells: list[str] = []
        for value in reversed(row):
            cells.insert(0, _encode_cell("" if value is None else str(value), ",".join(cells)))
        lines.append(",".join(cells) + "\r\n")
    return "".join(lines).encode()


def _encode_cell(text: str, rest_of_row: str) -> str:
    text = _CONTROL_CHARACTERS.sub(lambda found: ascii(found[0])[1:-1], text)
    text = _disarm_fragments(text, rest_of_row)
    if _FORMULA_START_PATTERN.match(text) and not _NEGATIVE_NUMBER_PATTERN.fullmatch(text):
        text = "'" + text
    return '"' + text.replace('"', '""') + '"' if _NEEDS_QUOTES_PATTERN.search(text) else text


def _disarm_fragments(text: str, rest_of_row: str) -> str:
    """Escape the formulas inside a cell that could call something. Other text stays whole.

    In many countries, Excel expects semicolons between cells. It then ignores this file's quotes,
    and makes a cell of each *fragment* between semicolons and line breaks. A cell's last fragment
    continues into `rest_of_row`.
    """
    parts = _FRAGMENT_END_PATTERN.split(text)  # fragment, separator, fragment, ...
    if len(parts) == 1:
        return text
    fragments = [*parts[:-1], parts[-1] + "," + _FRAGMENT_END_PATTERN.split(rest_of_row, 1)[0]]
    armed = [
        at
        for at in range(2, len(parts), 2)
        if _FORMULA_START_PATTERN.match(parts[at]) and _FORMULA_CALL_PATTERN.search(fragments[at])
    ]
    if armed and is_json(text.encode()):
        # JSON has semicolons only in strings, so this is the same value. A line of JSON that
        # begins with a minus is a number.
        return text.replace(";", r"\u003b")
    for at in armed:
        parts[at] = "'" + parts[at]
    return "".join(parts)


def _stream_export(
    slot: AbstractContextManager[None],
    scan: Scan,
    first: bytes,
    write: Callable[[list[ConsumerRecord]], bytes],
) -> Iterator[bytes]:
    def next_chunk() -> bytes:
        return write(scan.step(RECORDS_PER_CHUNK, bytes_max=CHUNK_BYTES))

    with slot:
        yield first + next_chunk()  # Until the first byte, a page can still show an error.
        try:
            while not scan.is_done:
                yield next_chunk()
        except OttlaError as error:
            logger.warning("an export is incomplete, and its download fails: %s", error)
            raise


def _encode_json_lines(decoder: Decoder, records: list[ConsumerRecord]) -> bytes:
    """Encode records as JSON Lines.

    `ottla produce --json` reads the stored bytes, and ignores the decoded text beside them.
    """
    lines = []
    for record in records:
        fields = record_json(record)
        for name, decode, data in (
            ("key", decoder.key, record.key),
            ("value", decoder.value, record.value),
        ):
            is_binary = name not in fields or (data or b"")[:1] in (b"\0", b"\1")
            is_binary |= any(header == f"__{name}_schema_id" for header, _ in record.headers)
            if (is_binary or decoder.may_lack_schema_id) and (shown := decode(record)).is_json:
                fields[f"{name}_decoded"] = shown.text
        lines.append(json_line(fields))
    return b"".join(lines)


def _encode_csv(decoder: Decoder, records: list[ConsumerRecord]) -> bytes:
    return encode_csv_rows(
        (
            time_text(record.timestamp) if record.timestamp >= 0 else None,
            record.partition,
            record.offset,
            decoder.key(record).text,
            decoder.value(record).text,
            "\n".join(
                f"{name}: {decoder.header(name, data).text}" for name, data in record.headers
            ),
        )
        for record in records
    )


PAGES: Final = (PageDeclaration("/topics/{topic}/export", "topics", export),)
