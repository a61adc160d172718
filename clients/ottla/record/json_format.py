"""A record as a JSON object, without loss. `ottla consume --json`, the console's export and the
HTTP API write this format, and `ottla produce --json` reads it.

    {"topic": "orders", "partition": 0, "offset": 7, "timestamp": 1769860800000, "key": null,
     "value_base64": "AP8=", "headers": [{"name": "h", "value": "1"}, {"name": "h", "value": null}]}

Bytes are text in `key` or `value` if they are UTF-8, and otherwise base64 in `key_base64` or
`value_base64`. `value_json` contains a value that is JSON itself. Headers are a list, because their
names can repeat. A writer may add fields, for example a decoded value, but the fields above always
contain the stored bytes.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol

from ottla.core.errors import ConfigError

VALUE_FIELDS: Final = ("value", "value_base64", "value_json")
FIELDS: Final = frozenset(
    {"topic", "partition", "offset", "timestamp", "key", "key_base64", "headers", *VALUE_FIELDS}
)
PLACE_FIELDS: Final = frozenset({"topic", "partition", "offset"})
"""The fields that locate a record.

An object with all three is taken to be a program's output, so `parse_record` allows unknown fields
in it.
"""

_HEADER_FIELDS: Final = frozenset({"name", "value", "value_base64"})
_UNPRINTABLE_PATTERN: Final = re.compile("[\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""The characters that JSON may leave unescaped, but that control a terminal, end a line or reverse
text.
"""
_TOKEN_SEPARATOR_PATTERN: Final = re.compile(r"[\s{:,]")
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False)
_DECODER: Final = json.JSONDecoder()


class StoredRecord(Protocol):
    @property
    def topic(self) -> str: ...
    @property
    def partition(self) -> int: ...
    @property
    def offset(self) -> int: ...
    @property
    def timestamp(self) -> int: ...
    @property
    def key(self) -> bytes | None: ...
    @property
    def value(self) -> bytes | None: ...
    @property
    def headers(self) -> Sequence[tuple[str, bytes | None]]: ...


@dataclass(slots=True)
class NewRecord:
    """A record to send. If the partition or the timestamp is None, the producer chooses it."""

    value: bytes | None
    key: bytes | None = None
    headers: tuple[tuple[str, bytes | None], ...] = ()
    partition: int | None = None
    timestamp_ms: int | None = None
    source_topic: str | None = None


def record_json(record: StoredRecord) -> dict[str, Any]:
    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
        **bytes_field("key", record.key),
        **bytes_field("value", record.value),
        "headers": [{"name": name, **bytes_field("value", data)} for name, data in record.headers],
    }


def bytes_field(name: str, data: bytes | None, *, as_base64: bool = False) -> dict[str, Any]:
    """Return `{name: text}`, or `{name_base64: …}` with `as_base64` or for bytes that are not
    UTF-8.
    """
    if data is None:
        return {name: None}
    if not as_base64:
        try:
            return {name: data.decode()}
        except UnicodeDecodeError:
            pass
    return {f"{name}_base64": base64.b64encode(data).decode()}


def json_line(fields: Mapping[str, Any]) -> bytes:
    """Encode the fields as one line of UTF-8 with its newline.

    It is safe to print on a terminal.
    """
    text = _UNPRINTABLE_PATTERN.sub(
        lambda match: f"\\u{ord(match[0]):04x}", _ENCODER.encode(fields)
    )
    return text.encode() + b"\n"


def parse_record(line: bytes) -> NewRecord:
    """Parse one JSON object as a record.

    Raises a ConfigError whose message can follow the words "line 7 ".
    """
    try:
        text = line.decode()
        fields = _DECODER.decode(text)
    except UnicodeDecodeError:
        raise ConfigError("is not UTF-8") from None
    except json.JSONDecodeError as error:
        raise ConfigError(f"is not JSON ({error.msg}: column {error.colno})") from None
    except ValueError, RecursionError:
        raise ConfigError("is JSON with too many digits or levels") from None
    if not isinstance(fields, dict):
        raise ConfigError('is not a JSON object such as {"key": "a", "value": "b"}')
    if not fields.keys() >= PLACE_FIELDS and (unknown := fields.keys() - FIELDS):
        raise ConfigError(
            f"has the unknown field {min(unknown)!r} (a record has {', '.join(sorted(FIELDS))})"
        )
    # Require an explicit value. Treating a missing one as null would write a tombstone, which
    # deletes the key.
    if sum(name in fields for name in VALUE_FIELDS) != 1:
        raise ConfigError(
            'needs one of value, value_base64 and value_json ("value": null is a tombstone)'
        )
    topic = fields.get("topic")
    return NewRecord(
        _raw_field(text, "value_json") if "value_json" in fields else _parse_bytes(fields, "value"),
        _parse_bytes(fields, "key"),
        _parse_headers(fields.get("headers")),
        _parse_integer(fields, "partition", range(2**31), "a whole number from 0, without quotes"),
        _parse_integer(fields, "timestamp", range(-(2**63), 2**63), "milliseconds since 1970"),
        topic if isinstance(topic, str) else None,
    )


def _parse_bytes(fields: dict[str, Any], name: str) -> bytes | None:
    text, encoded = fields.get(name), fields.get(f"{name}_base64")
    if encoded is None:
        return None if text is None else _encode_utf8(text, name)
    if text is not None:
        raise ConfigError(f"has both {name} and {name}_base64")
    try:
        return base64.b64decode(encoded, validate=True)
    except ValueError, TypeError:
        raise ConfigError(f"has a {name}_base64 that is not base64") from None


def _encode_utf8(text: object, name: str) -> bytes:
    if not isinstance(text, str):
        remedy = " (a record's value that is JSON goes in value_json)" if name == "value" else ""
        raise ConfigError(f"has a {name} that is not a string{remedy}")
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise ConfigError(f"has a {name} with half of a surrogate pair") from None


def _parse_headers(headers: object) -> tuple[tuple[str, bytes | None], ...]:
    if headers is None:
        return ()
    if not isinstance(headers, list) or not all(
        isinstance(header, dict) and header.keys() <= _HEADER_FIELDS for header in headers
    ):
        raise ConfigError('has headers that are not a list such as [{"name": "a", "value": "b"}]')
    return tuple(
        (_encode_utf8(header.get("name"), "header name").decode(), _parse_bytes(header, "value"))
        for header in headers
    )


def _parse_integer(fields: dict[str, Any], name: str, allowed: range, expected: str) -> int | None:
    number = fields.get(name)
    if number is None or (type(number) is int and number in allowed):
        return number
    raise ConfigError(f"has a {name} that is not {expected}")


def _raw_field(text: str, name: str) -> bytes:
    """Return the unparsed text of a field of the valid JSON object `text`.

    Parsing the field and writing it again would change numbers such as 1.10.
    """
    tokens: list[tuple[Any, str]] = []
    position = 0
    while text[position] != "}":
        # The only brace to skip is the first: later ones begin values.
        if _TOKEN_SEPARATOR_PATTERN.match(text, position) and (text[position] != "{" or not tokens):
            position += 1
            continue
        token, end = _DECODER.raw_decode(text, position)
        tokens.append((token, text[position:end]))
        position = end
    pairs = zip(tokens[::2], tokens[1::2], strict=True)
    return {key: raw for (key, _), (_, raw) in pairs}[name].encode()
