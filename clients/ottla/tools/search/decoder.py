"""Detects the format of a record's key, value and headers, and decodes them for display and search.
Each result is a `Shown`.

The serializers of a schema registry put the schema's id or GUID in front of a key or value, or into
a header (ottla/schemas/wire.py). Such data is called *framed*. Its schema is looked up in a cache,
which is *refreshed* from the registry's topic if the id is unknown.

A search first runs a fast pre-filter on the raw bytes (sieve.py). If a new format produces text
that does not occur literally in the bytes, sieve.py must be taught about it. Otherwise a search
misses those records.
"""

from __future__ import annotations

import contextlib
import time
from typing import Final

from ottla.client.connections.cluster import Cluster
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import ConfigError, OttlaError
from ottla.core.text.positions import time_text
from ottla.schemas.state import Version
from ottla.schemas.wire import Framed, unframe
from ottla.tools.search.json_text import PARSED_BYTES_MAX, is_json
from ottla.tools.search.schemas import LibraryNeeded, Schemas, SchemaSource
from ottla.tools.search.shown import FormatError, Shown
lazy from ottla.tools.search.avro_format import decode, parse_schema
lazy from ottla.tools.search.offsets_format import decode_key, decode_value

FORMATS: Final = ("auto", "json", "text", "avro", "hex")
OFFSETS_TOPIC: Final = "__consumer_offsets"
NUMBER_HEADERS: Final = frozenset(
    {
        *(
            f"kafka_{prefix}original-{name}"
            for prefix in ("", "dlt-")
            for name in ("partition", "offset", "timestamp")
        ),
        *("kafka_deliveryAttempt", "kafka_replyPartition", "retry_topic-attempts"),
        *("retry_topic-original-timestamp", "retry_topic-backoff-timestamp"),
        *("x-original-partition", "x-original-offset", "x-original-timestamp"),
    }
)
"""Headers that Spring for Apache Kafka and Spring Cloud Stream write as big-endian integers."""

_BYTE_ORDER_MARK: Final = b"\xef\xbb\xbf"
_SNIFFED_BYTES: Final = 2_048
_SEARCH_CAN_MISS_NOTE: Final = "so a search can miss Avro and Protobuf records"
_SCHEMA_REFRESH_BURST_MAX: Final = 10
"""How many unknown schema ids may each trigger a refresh without a pause.

After that, there is at most one refresh per second.
"""
_CACHED_LOOKUPS_MAX: Final = 1_000


class Decoder:
    """Decodes the records of one topic. Only one thread may use it.

    `cluster` reads the registry's topic when a schema is first needed, into `schemas` if that is
    given. `source` is another way to get schemas. `schema_text` is an Avro schema for the values.
    Raises ConfigError if `schema_text` or `value_format` is not valid.
    """

    def __init__(
        self,
        topic: str,
        cluster: Cluster | None = None,
        schemas: Schemas | None = None,
        schema_text: str = "",
        value_format: str = "auto",
        source: SchemaSource | None = None,
    ) -> None:
        if value_format not in FORMATS:
            raise ConfigError(f"there is no format '{value_format}'; use {', '.join(FORMATS)}")
        self.warning: str | None = None
        """A warning that some records could not be decoded, so that a search can miss them.

        The caller should display it with the results.
        """
        self._is_incomplete = False
        """Whether the last reading of the registry's schemas has failed or stopped early."""
        self._topic = topic
        self._source = source or SchemaSource(cluster)
        self._fault: str | None = None
        """Why the registry's schemas cannot be used."""
        self._next_refresh: float | None = None
        self._lookups: dict[int | str, Version | str | None] = {}
        """By id or GUID: the schema, why the user cannot use it, or None if it is unknown."""
        self._lookups_change_count = 0
        self._schemas = schemas or Schemas()
        self._format = value_format
        self._explicit_schema = None
        if schema_text.strip():
            try:
                self._explicit_schema = parse_schema(schema_text)
            except FormatError as error:
                raise ConfigError(str(error)) from None

    @property
    def may_lack_schema_id(self) -> bool:
        """Whether values may be in a binary format without a schema id, so that the raw bytes do
        not reveal their format.
        """
        return self._explicit_schema is not None or self._topic == OFFSETS_TOPIC

    @property
    def schema_changes(self) -> int:
        return self._schemas.changes

    def versions(self) -> list[Version]:
        """Return the registry's schemas. The user may lack the right to some of them."""
        if self._next_refresh is None:
            self.refresh()
        return [] if self._fault else self._schemas.all_versions()

    def refresh(self) -> None:
        """Load the schemas that are new."""
        began, self._fault = time.monotonic(), None
        topic, changes_before = self._schemas.topic, self._schemas.changes
        self._is_incomplete = False
        try:
            if not self._source.refresh(self._schemas):
                self._is_incomplete = True
                self.warning = f"only a part of topic '{topic}' is read, {_SEARCH_CAN_MISS_NOTE}"
        except FormatError as error:
            self._fault = str(error)
        except OttlaError as error:
            self._is_incomplete = True
            self.warning = (
                f"the schemas of topic '{topic}' cannot be read, {_SEARCH_CAN_MISS_NOTE}: {error}"
            )
            if not self._schemas.all_versions():
                self._fault = self.warning
        # Limit the refreshes that find no new schema to a tenth of the time. A refresh that has
        # found new schemas causes no pause.
        is_useful = self._schemas.changes != changes_before and not self._is_incomplete
        pause_seconds = 0.0 if is_useful else max(1.0, 10 * (time.monotonic() - began))
        earliest = began - _SCHEMA_REFRESH_BURST_MAX
        self._next_refresh = max(self._next_refresh or earliest, earliest) + pause_seconds

    def key(self, record: ConsumerRecord) -> Shown:
        data = record.key
        if data is None or self._format == "hex":
            return _show_text_or_hex(data, "hex")
        if self._topic == OFFSETS_TOPIC:
            return _decode_offsets_record(data, None)
        framed = unframe(data, record.headers, is_key=True)
        if framed is None and len(data) == 4 and data[0] == 0:  # IntegerSerializer
            return _decode_number(data)
        return self._detect_and_decode(data, framed, None, is_key=True)

    def value(self, record: ConsumerRecord, value_format: str | None = None) -> Shown:
        data, chosen_format = record.value, value_format or self._format
        if data is None or chosen_format in ("hex", "text"):
            return _show_text_or_hex(data, chosen_format)
        if self._topic == OFFSETS_TOPIC and chosen_format != "avro":
            return _decode_offsets_record(record.key or b"", data)
        framed = unframe(data, record.headers)
        if chosen_format == "json":
            as_json = _decode_json(data, data if framed is None else framed.payload)
            if (
                as_json is None
                and framed
                and (decoded := self._detect_and_decode(data, framed, None)).version
            ):
                return decoded
            return as_json or _show_text_or_hex(
                data, "text", _too_large_to_decode_note(data) or "the value is not JSON"
            )
        note = None
        if chosen_format == "avro" or self._explicit_schema is not None:
            try:
                return self._decode_avro(data, framed)
            except FormatError as error:
                note = str(error)
        return (
            _show_text_or_hex(data, "hex", note)
            if chosen_format == "avro"
            else self._detect_and_decode(data, framed, note)
        )

    def header(self, name: str, data: bytes | None) -> Shown:
        if data and name in NUMBER_HEADERS and len(data) <= 8 and not data.isdigit():
            is_time = name.endswith("timestamp") and data[0] < 0x80
            return _decode_number(data, time_text(int.from_bytes(data)) if is_time else None)
        return _show_text_or_hex(data, "auto")

    def _detect_and_decode(
        self, data: bytes, framed: Framed | None, note: str | None, *, is_key: bool = False
    ) -> Shown:
        """Decode data with the schema that it names, or else as JSON, a number, text or hex.

        `note` is why an earlier attempt failed. A 64-bit integer can look like framed data, so
        undecoded data of that form is shown as a number unless the id is that of the topic's own
        schema.
        """
        if framed is None:
            return _decode_unframed(data, note)
        lookup = self._find_schema(framed.schema)
        version = lookup if isinstance(lookup, Version) else None
        kind = version and version.content.kind
        reason = None
        # `is_lacking` means that the schema exists but cannot be used here. Either the user may not
        # read its subject, or a library is missing.
        is_lacking = isinstance(lookup, str) and self._fault is None
        if version and kind != "JSON":
            try:
                return self._decode(data, framed, version)
            except FormatError as error:
                reason, is_lacking = str(error), isinstance(error, LibraryNeeded)
        is_json_likely = kind == "JSON" or framed.payload[:1] in (b"{", b"[")
        if is_json_likely and (shown := _decode_json(data, framed.payload)):
            shown.version = version if kind == "JSON" else None
            return shown
        has_prefix = len(framed.payload) < len(data)
        if kind == "JSON":
            note = (
                _too_large_to_decode_note(data) or "the value names a JSON Schema, but is not JSON"
            )
        elif version is None and (not has_prefix or _is_plausible_schema_id(framed.schema)):
            note = reason = (
                lookup if isinstance(lookup, str) else self._why_schema_unknown(framed.schema)
            )
        is_int64 = has_prefix and len(data) == 8 and data[1] == 0  # LongSerializer
        is_int64 = is_int64 and not self._is_topic_schema(framed.schema, is_key)
        if reason and (is_lacking or not is_int64) and self.warning is None:
            self.warning = f"some records are not decoded, so a search can miss them: {reason}"
        if is_int64:
            return _decode_number(data, reason if is_lacking else None)
        note = note or reason
        is_prefix = has_prefix and (version is not None or data[0] == 0)
        return _show_text_or_hex(data, "hex", note) if is_prefix else _decode_unframed(data, note)

    def _why_schema_unknown(self, schema: int | str) -> str:
        if self._is_incomplete:
            return f"schema {schema} is not among those that are loaded so far"
        reason = self._source.unknown(self._schemas, schema)
        return reason if schema in self._lookups else f"{reason}, unless it is very new"

    def _is_topic_schema(self, schema: int | str, is_key: bool) -> bool:
        """Return whether the schema belongs to this topic's key subject or value subject."""
        subject = f"{self._topic}-{'key' if is_key else 'value'}"
        return not self._fault and any(
            version.subject == subject for version in self._schemas.find(schema)
        )

    def _decode(self, data: bytes, framed: Framed, version: Version) -> Shown:
        if note := _too_large_to_decode_note(data):
            raise FormatError(note)
        text = self._schemas.decoder(version)(framed.payload)
        return Shown(
            "Avro" if version.content.kind == "AVRO" else "Protobuf", data, text, None, version
        )

    def _decode_avro(self, data: bytes, framed: Framed | None) -> Shown:
        """Decode with the user's schema, or else the one that the data names.

        Raises FormatError.
        """
        if note := _too_large_to_decode_note(data):
            raise FormatError(note)
        if self._explicit_schema is not None:
            if framed is not None:
                with contextlib.suppress(FormatError):
                    return Shown("Avro", data, decode(data, self._explicit_schema))
            return Shown(
                "Avro", data, decode(framed.payload if framed else data, self._explicit_schema)
            )
        if framed is None:
            raise FormatError("the value does not name a schema of a registry; paste its schema")
        lookup = self._find_schema(framed.schema)
        if isinstance(lookup, str):
            raise FormatError(lookup)
        if lookup is None and self._is_incomplete:
            raise FormatError(self._why_schema_unknown(framed.schema))
        if lookup is None or lookup.content.kind != "AVRO":
            topic = self._schemas.topic
            raise FormatError(f"topic '{topic}' has no Avro schema with id {framed.schema}")
        return self._decode(data, framed, lookup)

    def _find_schema(self, schema: int | str) -> Version | str | None:
        """Return the schema, or why the user cannot use it, or None if it is unknown."""
        if (
            self._lookups_change_count != self._schemas.changes
            or len(self._lookups) > _CACHED_LOOKUPS_MAX
        ):
            self._lookups, self._lookups_change_count = {}, self._schemas.changes
        if schema in self._lookups:
            return self._lookups[schema]
        # A schema is registered before its first record is written, so one more refresh finds any
        # id that exists. If the rate limit prevents that refresh, the miss is not final and is not
        # cached.
        is_final = True
        if self._next_refresh is None:
            self.refresh()
        elif self._fault or not self._schemas.find(schema):
            is_final = schema != 0 and time.monotonic() >= self._next_refresh
            if is_final:
                self.refresh()
        lookup: Version | str | None = self._fault
        if lookup is None and (versions := self._schemas.find(schema)):
            topic_subjects = (f"{self._topic}-value", f"{self._topic}-key")
            versions = sorted(
                versions, key=lambda version: [version.subject != name for name in topic_subjects]
            )
            lookup = self._source.readable(versions) or str(self._schemas.not_authorized_error())
        elif not is_final or self._is_incomplete:
            return lookup
        self._lookups[schema] = lookup
        return lookup


def _is_plausible_schema_id(schema: int | str) -> bool:
    """Return whether a schema id is plausible. Other binary data can start like one by chance."""
    return isinstance(schema, int) and 0 < schema < 2**24


def _decode_unframed(data: bytes, note: str | None) -> Shown:
    is_likely = data[:64].removeprefix(_BYTE_ORDER_MARK).lstrip()[:1] in (b"{", b"[")
    as_json = _decode_json(data, data) if is_likely else None
    return as_json or _show_text_or_hex(
        data, "auto", note or (is_likely and _too_large_to_decode_note(data)) or None
    )


def _too_large_to_decode_note(data: bytes) -> str | None:
    """Return the note for data that is too large to decode, or None."""
    is_large = len(data) > PARSED_BYTES_MAX
    return f"only values of up to {PARSED_BYTES_MAX:,} bytes are decoded" if is_large else None


def _decode_json(data: bytes, payload: bytes) -> Shown | None:
    text = payload.removeprefix(_BYTE_ORDER_MARK)
    is_valid = len(data) <= PARSED_BYTES_MAX and is_json(text)
    return Shown("JSON", data, text.decode()) if is_valid else None


def _decode_number(data: bytes, note: str | None = None) -> Shown:
    return Shown("number", data, str(int.from_bytes(data, signed=True)), note)


def _show_text_or_hex(data: bytes | None, value_format: str, note: str | None = None) -> Shown:
    r"""Show bytes as text or hex. In text, a byte that is not UTF-8 is shown like \xff."""
    if data is None:
        return Shown("null", b"")
    if value_format == "hex" or (value_format == "auto" and b"\0" in data[:_SNIFFED_BYTES]):
        return Shown("hex", data, "", note)
    return Shown("text", data, data.decode(errors="backslashreplace"), note)


def _decode_offsets_record(key: bytes, value: bytes | None) -> Shown:
    data = key if value is None else value
    try:
        return Shown("Kafka", data, decode_key(key) if value is None else decode_value(key, value))
    except FormatError as error:
        return _show_text_or_hex(data, "hex", str(error))
