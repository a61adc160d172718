"""The HTTP API's operations that read or search a topic without a consumer group.

The broker stores no position for such a reader. Each response contains a *cursor*, the next offset
of each partition as in `0:17,1:4`, and the client sends it back to continue.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from typing import Annotated, Any, Final

import msgspec
from msgspec import UNSET, Meta, Raw, Struct, UnsetType, field

from broker.web.api.models import Format, Isolation, Limit, Record, Request, StoredHeader, Wait
from broker.web.api.operation import EVENT_STREAM_MEDIA_TYPE, Operation, ValidatedApiRequest
from broker.web.records.reading import SEARCH_SECONDS, UserTopicReader, decoder_for
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.consuming.open_transactions import OpenTransactionError
from ottla.client.model import ISOLATION_LEVELS
from ottla.core.text.positions import cursor_text, parse_partitions
from ottla.record.json_format import bytes_field
from ottla.tools.search import Decoder, Filter, Shown
from ottla.tools.search.json_text import PARSED_BYTES_MAX, is_json

PARTITIONS_PER_READ_MAX: Final = 256
"""The most partitions that one request reads.

The cursor has an offset for each partition, and must fit into a request's URL or headers.
"""
KEEP_ALIVE_SECONDS: Final = 10.0
_EVENTS_PER_WRITE_MAX: Final = 200

StartPosition = Annotated[
    str,
    Meta(
        description="`earliest`, `latest`, an offset, `-100` for the last 100 records of each "
        "partition, a time (ISO 8601, `-2h`, `yesterday`, milliseconds since 1970; UTC without a "
        "zone), or a cursor such as `0:17,1:4`.",
        examples=["earliest"],
    ),
]
Partitions = Annotated[str, Meta(description="Such as `3` or `0,2,10-19`. The default is all.")]

# Records as the HTTP API shows them. The fields are those of `ottla consume --json`.


def to_api_record(record: ConsumerRecord, value_format: str) -> Record:
    as_base64 = value_format == "base64"
    value: dict[str, Any]
    if value_format == "json" and record.value is not None and is_json(record.value):
        # Line breaks in JSON are only spacing, and would end a server-sent event.
        value = {"value_json": Raw(record.value.translate(None, b"\r\n"))}
    else:
        value = bytes_field("value", record.value, as_base64=as_base64)
    return Record(
        topic=record.topic,
        partition=record.partition,
        offset=record.offset,
        timestamp=record.timestamp,
        headers=[
            StoredHeader(name, **bytes_field("value", data, as_base64=as_base64))
            for name, data in record.headers
        ],
        **bytes_field("key", record.key, as_base64=as_base64),
        **value,
    )


def _to_decoded_record(record: ConsumerRecord, value_format: str, decoder: Decoder) -> Record:
    """Return the API record, with the JSON of each key, value or header that needed decoding."""

    def json_of(decoded: Shown) -> Raw | UnsetType:
        # Plain JSON needs no decoding, unless a schema registry's prefix (byte 0 or 1) precedes it.
        is_encoded = decoded.is_json and (decoded.kind != "JSON" or decoded.data[0] <= 1)
        return Raw(decoded.text.encode()) if is_encoded else UNSET

    result = to_api_record(record, value_format)
    result.key_decoded = json_of(decoder.key(record))
    result.value_decoded = json_of(decoder.value(record))
    for header, stored_header in zip(result.headers, record.headers, strict=True):
        header.value_decoded = json_of(decoder.header(*stored_header))
    return result


class RecordQuery(Request):
    partition: Partitions = ""
    key: Annotated[str, Meta(description="Only records with this whole key.")] = ""
    text: Annotated[
        str, Meta(description="Only records with this text in key, value or headers, in any case.")
    ] = ""
    path: Annotated[
        str, Meta(description="Only values that have this JSON path, such as `$.items[*].sku`.")
    ] = ""
    equals: Annotated[str, Meta(description="What `path` must lead to.")] = ""
    filter: Annotated[
        str, Meta(description="Only records that match, such as `total > 100 and status != paid`.")
    ] = ""
    decode: Annotated[
        bool, Meta(description="Add `key_decoded` and `value_decoded` for Avro, Protobuf and more.")
    ] = False
    format: Format = "text"
    isolation: Isolation = "read_committed"


class ReadQuery(RecordQuery):
    start: StartPosition = field(name="from", default="earliest")
    limit: Limit = 100
    wait: Wait = 0


class FollowQuery(RecordQuery):
    start: StartPosition = field(name="from", default="latest")
    limit: Annotated[int, Meta(ge=0, description="End after so many records. 0: never.")] = 0
    idle: Annotated[
        float, Meta(ge=0, description="End after so many seconds without a record. 0: never.")
    ] = 0


class Records(Struct):
    """Records in the order of their offsets within each partition."""

    records: list[Record]
    next: Annotated[str, Meta(description="The cursor behind these records, for `from`.")]
    remaining: Annotated[
        int | UnsetType,
        Meta(description="With a filter: the offsets that are not searched yet. Continue until 0."),
    ] = UNSET
    notes: Annotated[
        list[str] | UnsetType,
        Meta(description="How `from` was understood, and why records may be missing."),
    ] = UNSET


def held_back_notes(reader: UserTopicReader) -> list[str]:
    """Return a note if an open transaction hides records from the reader, or an empty list."""
    if not (count := sum(reader.held_back.values())):
        return []
    return [
        f"the result is incomplete, because an open transaction holds back {count:,} offsets; "
        "isolation=read_uncommitted reads them"
    ]


class _FilteredReader:
    """Reads and filters the records for one request."""

    def __init__(self, call: ValidatedApiRequest[Any, None], start: str) -> None:
        self._query: RecordQuery = call.query
        query, topic = self._query, call.path["topic"]
        self.reader = reader = UserTopicReader(call.user, topic, ISOLATION_LEVELS[query.isolation])
        self._position = reader.position(start)
        decoder = decoder_for(call.user, call.schemas, topic)
        self.filter = Filter(
            decoder, query.key, query.text, query.path, query.equals, expressions=[query.filter]
        )
        indexes = parse_partitions(
            query.partition, topic, len(reader.partitions), PARTITIONS_PER_READ_MAX
        )
        ranges = reader.ranges(indexes)
        reader.assign(reader.positions(self._position, ranges))
        self._missing = reader.missing_offsets(self._position.cursor or {}, ranges)
        self._ends = {index: offsets.stop for index, offsets in ranges.items()}
        self._high_watermarks = reader.high_watermarks

    def unread_count(self) -> int:
        """Return how many offsets lie between the cursor and the high watermarks of the start."""
        cursor = self.reader.cursor()
        unread = {index: range(cursor[index], end) for index, end in self._high_watermarks.items()}
        return self.reader.count(unread)

    def search_behind_transactions(self, limit: int) -> list[Record]:
        """Wait briefly for the transactions that were open at the start, and continue the search.

        Without the wait, a search of a topic with constant transactions would never be complete.
        """
        with contextlib.suppress(OpenTransactionError):
            wait_ms = round(SEARCH_SECONDS * 1000)
            self.reader.wait_for_transactions(self._high_watermarks, wait_ms, advice="")
        return self.read_records(limit, 0)

    def read_records(self, limit: int, seconds: float) -> list[Record]:
        if self.filter:
            records = self.reader.find(self.filter, limit, round(seconds * 1000))
        else:
            records = self.reader.read_records(limit, self._ends, round(seconds * 1000))
        if self._query.decode:
            return [
                _to_decoded_record(record, self._query.format, self.filter.decoder)
                for record in records
            ]
        return [to_api_record(record, self._query.format) for record in records]

    def notes(self) -> list[str]:
        notes = [self._position.note, self.filter.decoder.warning, *self._missing.values()]
        notes += held_back_notes(self.reader)
        if self.filter.too_large:
            notes.append(
                f"the path was not followed in {self.filter.too_large:,} values of more than "
                f"{PARSED_BYTES_MAX:,} bytes"
            )
        return [note for note in notes if note]


def read(call: ValidatedApiRequest[ReadQuery, None]) -> Records:
    filtered_reader = _FilteredReader(call, call.query.start)
    records = filtered_reader.read_records(call.query.limit, call.query.wait)
    remaining: int | UnsetType = UNSET
    if filtered_reader.filter:
        # `left` counts the readable offsets that the search has not reached. Any other unread
        # offsets are behind an open transaction.
        reader, free_count = filtered_reader.reader, call.query.limit - len(records)
        if free_count and not reader.left and filtered_reader.unread_count():
            records += filtered_reader.search_behind_transactions(free_count)
        remaining = max(reader.left, filtered_reader.unread_count())
    return Records(
        records,
        cursor_text(filtered_reader.reader.cursor()),
        remaining,
        filtered_reader.notes() or UNSET,
    )


def _encode_events(records: list[Record], cursor: dict[int, int]) -> list[bytes]:
    """Return one event for each record, and advance `cursor`."""
    events = []
    for record in records:
        cursor[record.partition] = record.offset + 1
        data = msgspec.json.encode(record)
        events.append(b"id: %b\ndata: %b\n\n" % (cursor_text(cursor).encode(), data))
    return events


def stream_records_as_events(call: ValidatedApiRequest[FollowQuery, None]) -> Iterator[bytes]:
    query, user = call.query, call.user
    filtered_reader = _FilteredReader(call, call.headers.get("last-event-id") or query.start)
    reader = filtered_reader.reader

    def stream() -> Iterator[bytes]:
        cursor = reader.cursor()
        comments = "".join(f": {note}\n" for note in filtered_reader.notes())
        # A server-sent event with an id and no data is not delivered to the application. The client
        # still stores the id, and continues from that cursor if it reconnects.
        yield f"{comments}retry: 1000\nid: {cursor_text(cursor)}\n\n".encode()
        sent_count = 0
        last_activity = last_sent = time.monotonic()
        while not query.limit or sent_count < query.limit:
            limit = (
                min(query.limit - sent_count, _EVENTS_PER_WRITE_MAX)
                if query.limit
                else _EVENTS_PER_WRITE_MAX
            )
            partition_count = len(user.topic(reader.topic).partitions)
            # Partitions that were added to the topic meanwhile are read from offset 0.
            if not query.partition.strip() and partition_count > len(cursor):
                all_indexes = parse_partitions(
                    "", reader.topic, partition_count, PARTITIONS_PER_READ_MAX
                )
                reader.assign(dict.fromkeys(all_indexes, 0) | reader.cursor())
            cursor = reader.cursor()
            events = _encode_events(
                filtered_reader.read_records(limit, min(query.idle or 1, 1)), cursor
            )
            sent_count += len(events)
            now = time.monotonic()
            if events or reader.left:
                last_activity = now
            elif query.idle and now - last_activity >= query.idle:
                return
            if events or now - last_sent >= KEEP_ALIVE_SECONDS:
                progress = f"id: {cursor_text(reader.cursor())}" if filtered_reader.filter else ":"
                yield b"".join(events) or f"{progress}\n\n".encode()
                del events  # frees the records while the stream waits for more
                last_sent = now

    return stream()


OPERATIONS: Final = (
    Operation(
        "readRecords",
        "GET",
        "/v1/topics/{topic}/records",
        "Read or search records from an offset or a time",
        read,
        query=ReadQuery,
        response=Records,
        reads_records=True,
    ),
    Operation(
        "followRecords",
        "GET",
        "/v1/topics/{topic}/events",
        "Follow a topic as server-sent events",
        stream_records_as_events,
        "The data of each event is a Record, and its id is the cursor behind it. If the stream "
        "fails, its last event is named `problem` and has ProblemDetails.",
        query=FollowQuery,
        media_type=EVENT_STREAM_MEDIA_TYPE,
        headers={"Last-Event-ID": "A cursor, which replaces `from`. EventSource sends it."},
        reads_records=True,
    ),
)
