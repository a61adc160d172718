"""Turns the input lines of `ottla produce` into records, and warns of lines that look like a
mistake.

Depending on the options, a line is a value, a key and a value, a key to delete, or a *record in
JSON*: an object with the record's fields, as `ottla consume --json` prints it.

`--json` has two meanings. It reads records in JSON, and it prints the summary as JSON. Some scripts
pass it only for the summary, while their values happen to be JSON. So `--json` treats the lines as
records only if the first line clearly is one. `--records` and `--lines` choose explicitly.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Final

from ottla.core.errors import ConfigError
from ottla.record.json_format import FIELDS, PLACE_FIELDS, VALUE_FIELDS, NewRecord, parse_record

if TYPE_CHECKING:
    from ottla.schemas.encoder import Encoder

_WHITESPACE_PATTERN: Final = re.compile(rb"(?:\s|\xc2\xa0|\xe2\x80[\x80-\x8b\xaf]|\xe3\x80\x80)+")
"""White space, including the no-break and typographic spaces of pasted text."""
_MULTILINE_JSON_START_PATTERN: Final = re.compile(
    rb'\s*(?:[{\[][\s{\[]*|[{\[][\s{\[]*".*[{\[,]\s*)'
)
"""Matches the first line of a JSON document that has several lines."""
_RECORD_JSON_WARNING: Final = (
    "looks like a record in JSON, but the whole line is sent as a value; add --records to use its "
    "fields, or --lines to confirm"
)
_LEADING_BLANK_LINES_MAX: Final = 100
_RECORD_ONLY_FIELDS: Final = frozenset({"key_base64", "value_base64", "value_json", "headers"})


@dataclass(slots=True)
class RecordReader:
    """Turns input lines into records, according to the options of `ottla produce`.

    A file may be read twice, but each warning is reported once.
    """

    warn: Callable[[str], None]
    reads_records: bool | None = None
    """Whether each line is a record in JSON. If it is None, the first line decides."""
    has_json_option: bool = False
    separator: bytes | None = None
    key: bytes | None = None
    headers: tuple[tuple[str, bytes | None], ...] = ()
    partition: int | None = None
    repartition: bool = False
    tombstone: bool = False
    key_encoder: Encoder | None = None
    value_encoder: Encoder | None = None
    partitions_needed: int = 0
    """One more than the highest partition number in the records that were read so far."""
    _warns_of_later_json_record: bool = False
    """Whether --json was given, but the first line is not a record in JSON.

    A later line that looks like such a record then causes a warning.
    """
    _warned: set[str] = field(default_factory=set)

    def record(self, value: bytes | None) -> NewRecord:
        """Return a record with this value, and the key, headers and partition from the options."""
        return NewRecord(value, self.key, self.headers, self.partition)

    def decided(self, lines: Iterator[tuple[int, bytes]]) -> Iterator[tuple[int, bytes]]:
        """Yield `lines` unchanged, after deciding whether they are records in JSON.

        The first line that is not blank decides. Blank lines before it are held back until then,
        because they are sent if the lines are plain values, and skipped if the lines are records.
        """
        held_lines = []
        if self.reads_records is None and self.has_json_option:
            for number, line in islice(lines, _LEADING_BLANK_LINES_MAX):
                held_lines.append((number, line))
                if not _is_blank(line):
                    self.reads_records = self._detect_json_records(number, line)
                    break
        yield from held_lines
        yield from lines

    def read(self, number: int, line: bytes) -> NewRecord | None:
        """Return the record of a line, or None if the line is skipped.

        Raises ConfigError for an invalid line. The message has no subject, as in "has no key
        separator", because the caller puts the line number before it.
        """
        if self.value_encoder is not None and _is_blank(line):
            return None
        record = self._read(number, line)
        return record and self.encoded(record)

    def encoded(self, record: NewRecord) -> NewRecord:
        """Encode a record's key and value with their schemas.

        Raises ConfigError if that fails. The message has no subject, as in "has a value that …",
        because the caller puts the line number before it.
        """
        if self.key_encoder is not None and record.key is not None:
            record.key = _encode(self.key_encoder, record.key, "key")
            record.headers = tuple(
                header for header in record.headers if header[0] != "__key_schema_id"
            )
        if self.value_encoder is not None and record.value is not None:
            if b"\n" not in record.value and _MULTILINE_JSON_START_PATTERN.fullmatch(record.value):
                raise ConfigError("begins JSON that has several lines; send it with --whole")
            record.value = _encode(self.value_encoder, record.value, "value")
            record.headers = tuple(
                header for header in record.headers if header[0] != "__value_schema_id"
            )
        return record

    def _read(self, number: int, line: bytes) -> NewRecord | None:
        is_blank = _is_blank(line)
        if self.reads_records is None and not is_blank:
            self.reads_records = self._detect_json_records(number, line)
        if self.reads_records:
            return None if is_blank else self._from_json(line)
        if self.separator is not None:
            key, has_separator, value = line.partition(self.separator)
            if has_separator:
                deletes = self.tombstone and not value
                return NewRecord(None if deletes else value, key, self.headers, self.partition)
            if is_blank:
                return None
            raise ConfigError(f"has no key separator '{self.separator.decode(errors='replace')}'")
        if self.tombstone:
            return None if is_blank else NewRecord(None, line, self.headers, self.partition)
        if is_blank and line and (self.reads_records is not None or not self.has_json_option):
            self._warn_once(number, "has only spaces; such lines are sent as records too")
        elif self.value_encoder is not None:
            pass  # Skip the warnings below: encoding with the schema rejects such lines.
        elif line.rstrip()[-1:] in b"{[," and _MULTILINE_JSON_START_PATTERN.fullmatch(line):
            self._warn_once(
                number,
                "begins JSON that has several lines, and each line becomes a record of its own; "
                "send one document with --whole, or put each on one line with 'jq -c .'",
            )
        elif (
            self._warns_of_later_json_record
            and b'"headers"' in line
            and _looks_like_json_record(_json_field_names(line))
        ):
            self._warn_once(number, _RECORD_JSON_WARNING)
        return self.record(line)

    def _from_json(self, line: bytes) -> NewRecord:
        if _MULTILINE_JSON_START_PATTERN.fullmatch(line):
            raise ConfigError("begins JSON that has several lines ('jq -c .' joins them)")
        record = parse_record(line)
        record.headers += self.headers
        if self.key is not None:
            record.key = self.key
        if self.partition is not None or self.repartition:
            record.partition, record.source_topic = self.partition, None
        elif record.partition is not None:
            self.partitions_needed = max(self.partitions_needed, record.partition + 1)
        return record

    def _detect_json_records(self, number: int, line: bytes) -> bool:
        """Decide from the first line that is not blank whether the lines are records in JSON."""
        if self.separator is not None or self.tombstone:
            return False
        names = _json_field_names(line)
        if _looks_like_json_record(names) and self.has_json_option:
            return True
        self._warns_of_later_json_record = self.has_json_option
        if _looks_like_json_record(names) or (self.has_json_option and names and names <= FIELDS):
            self._warn_once(number, _RECORD_JSON_WARNING)
        return False

    def _warn_once(self, number: int, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            self.warn(f"warning: line {number} {text}")


def _encode(encoder: Encoder, text: bytes, part: str) -> bytes:
    try:
        return encoder.encode(text)
    except ValueError as error:
        raise ConfigError(f"has a {part} that {error}") from None


def _json_field_names(line: bytes) -> set[str]:
    """Return the field names of a line that is a JSON object with one of `VALUE_FIELDS`.

    Returns an empty set for any other line.
    """
    try:
        document = json.loads(line)
    except (ValueError, RecursionError):
        return set()
    has_value = isinstance(document, dict) and not document.keys().isdisjoint(VALUE_FIELDS)
    return set(document) if has_value else set()


def _looks_like_json_record(names: set[str]) -> bool:
    """Return whether a JSON object with these fields is clearly a record, not a plain value."""
    return not names.isdisjoint(_RECORD_ONLY_FIELDS) and (names <= FIELDS or names >= PLACE_FIELDS)


def _is_blank(line: bytes) -> bool:
    return not line or _WHITESPACE_PATTERN.fullmatch(line) is not None
