"""Turns the input lines of `ottla produce` into records, and warns of lines that look like a
mistake.

Depending on the options, a line is a value, a key and a value, a key to delete, or a *record in
JSON*: an object with the record's fields, as `ottla consume --json` prints it. With --array, each
element of the array is treated as a line.

`--json` has two meanings. It reads records in JSON, and it prints the summary as JSON. Some scripts
pass it only for the summary, while their values happen to be JSON. So `--json` treats the lines as
records only if the first line clearly is one. `--records` and `--lines` choose explicitly.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from ottla.cli.records.json_array import json_state
from ottla.core.errors import ConfigError, OttlaError
from ottla.record.json_format import FIELDS, PLACE_FIELDS, VALUE_FIELDS, NewRecord, parse_record

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from ottla.cli.records.key_field import KeyField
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
_ARRAY_ADVICE: Final = "--array sends each element as a record"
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
    key_field: KeyField | None = None
    unit: str = "line"
    """What messages call a part of the input: "line", or "element" with --array."""
    headers: tuple[tuple[str, bytes | None], ...] = ()
    partition: int | None = None
    repartition: bool = False
    tombstone: bool = False
    key_encoder: Encoder | None = None
    value_encoder: Encoder | None = None
    check_rules: Callable[[NewRecord], None] = lambda record: None
    """Raises ConfigError if the topic would refuse an encoded record."""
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

    def without_array(self, lines: Iterator[tuple[int, bytes]]) -> Iterator[tuple[int, bytes]]:
        """Yield `lines` unchanged, unless they are the fragments of a JSON array.

        Blank lines at the start are held back, and so is a first line that leaves an array open. If
        the next line continues that array, this raises OttlaError. An input that is one array on
        one line causes a warning.
        """
        held_lines = []
        start = b""
        for number, line in islice(lines, _LEADING_BLANK_LINES_MAX):
            held_lines.append((number, line))
            if _is_blank(line):
                continue
            if start:
                if json_state(start + b"\n" + line) == "invalid":
                    break
                raise OttlaError(
                    "the input is a JSON array over several lines, and nothing was sent; "
                    f"{_ARRAY_ADVICE}, --whole the array as one record, and --lines each line"
                )
            if not line.lstrip().startswith(b"[") or json_state(line) != "unfinished":
                break
            start = line
        filled_lines = 0
        first = (0, b"")
        for numbered_line in chain(held_lines, lines):
            yield numbered_line
            if filled_lines < 2 and not _is_blank(numbered_line[1]):
                filled_lines, first = filled_lines + 1, numbered_line
        if filled_lines == 1 and self.value_encoder is None and _is_array(first[1]):
            self._warn_once(
                first[0],
                f"is a JSON array, and is sent as one record; {_ARRAY_ADVICE}",
            )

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
        if (self.value_encoder or self.key_field) and _is_blank(line):
            return None
        try:
            record = self._read(number, line)
            return record and self.encoded(record)
        except ConfigError as error:
            if self.unit == "line" and _is_array(line):
                raise ConfigError(f"{error} (the line is an array: {_ARRAY_ADVICE})") from None
            raise

    def encoded(self, record: NewRecord) -> NewRecord:
        """Take a record's key from its key field, and encode key and value with their schemas.

        Raises ConfigError if that fails, or if the topic would refuse the result. The message has
        no subject, as in "has a value that …", because the caller puts the line number first.
        """
        if self.key_field is not None and record.value is not None:
            record.key = self.key_field.key_of(record.value, as_json=self.key_encoder is not None)
        if self.key_encoder is not None and record.key is not None:
            record.key = _encode(self.key_encoder, record.key, "key")
            record.headers = tuple(
                header for header in record.headers if header[0] != "__key_schema_id"
            )
        if self.value_encoder is not None and record.value is not None:
            if b"\n" not in record.value and _MULTILINE_JSON_START_PATTERN.fullmatch(record.value):
                raise ConfigError(f"begins JSON that has several lines; {_advice(record.value)}")
            record.value = _encode(self.value_encoder, record.value, "value")
            record.headers = tuple(
                header for header in record.headers if header[0] != "__value_schema_id"
            )
        self.check_rules(record)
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
        elif self.value_encoder or self.key_field:
            pass  # Skip the warnings below: `encoded` rejects such lines.
        elif line.rstrip()[-1:] in b"{[," and _MULTILINE_JSON_START_PATTERN.fullmatch(line):
            self._warn_once(
                number,
                "begins JSON that has several lines, and each line becomes a record of its own; "
                + _advice(line),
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
            record.partition = self.partition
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
            self.warn(f"warning: {self.unit} {number} {text}")


def _advice(first_line: bytes) -> str:
    """Return how to send the JSON document that begins with this line."""
    if first_line.lstrip().startswith(b"["):
        return _ARRAY_ADVICE
    return "send one document with --whole, or put each on one line with 'jq -c .'"


def _is_array(line: bytes) -> bool:
    return line.lstrip().startswith(b"[") and json_state(line) == "complete"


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
    except ValueError, RecursionError:
        return set()
    has_value = isinstance(document, dict) and not document.keys().isdisjoint(VALUE_FIELDS)
    return set(document) if has_value else set()


def _looks_like_json_record(names: set[str]) -> bool:
    """Return whether a JSON object with these fields is clearly a record, not a plain value."""
    return not names.isdisjoint(_RECORD_ONLY_FIELDS) and (names <= FIELDS or names >= PLACE_FIELDS)


def _is_blank(line: bytes) -> bool:
    return not line or _WHITESPACE_PATTERN.fullmatch(line) is not None
