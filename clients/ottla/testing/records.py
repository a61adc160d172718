"""The `Record` that the test helpers return, and `Expected`, the conditions with which a test
selects records. This module also encodes and decodes keys, values and headers. It does no I/O.
"""

from __future__ import annotations

import contextlib
import inspect
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, cast

from ottla.core.errors import ConfigError
from ottla.record import encoding

ANY: Final[Any] = ...
"""A condition that matches everything.

In contrast, None matches only a missing key or a tombstone.
"""
_SHOWN_RECORDS_MAX: Final = 10
_SHOWN_CHARACTERS_MAX: Final = 200


@dataclass(frozen=True, slots=True, repr=False)
class Record:
    """A record with its decoded content. Bytes that cannot be decoded stay bytes."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: Any
    """The key as text, or decoded with its schema if it names a schema of the registry."""
    value: Any
    """The decoded value.

    JSON and the registry's formats appear as `json.loads` returns them, and anything else is text.
    """
    headers: Mapping[str, str | bytes | None]
    """The record's headers. If a name is repeated, the mapping has its last value."""
    raw_key: bytes | None
    raw_value: bytes | None

    def __repr__(self) -> str:
        place = f"{self.topic}-{self.partition} offset {self.offset}"
        headers = f" headers={_short_repr(self.headers)}" if self.headers else ""
        return f"<{place}: key={_short_repr(self.key)} value={_short_repr(self.value)}{headers}>"


Predicate = Callable[[Record], object]


class Expected:
    """The conditions that a record must meet."""

    def __init__(self, where: Predicate | None, key: Any, value: Any, headers: Any) -> None:
        condition: object = where
        if condition is not None and not callable(condition):
            raise ConfigError(
                f"expected a function that receives a record, not {_short_repr(condition)}; "
                "to compare a part of the record, pass key=, value= or headers="
            )
        if inspect.iscoroutinefunction(condition):
            raise ConfigError("the condition must be a plain function, not an async one")
        if any(map(inspect.isroutine, (key, value, headers))):
            raise ConfigError("pass a function as where=; it receives the whole record")
        self._where = where
        self._key = key
        self._value = value
        self._headers = headers

    def __str__(self) -> str:
        """Describe the conditions in words that can follow "a record"."""
        parts = {"key": self._key, "value": self._value, "headers": self._headers}
        named = [f"{name}={_short_repr(part)}" for name, part in parts.items() if part is not ANY]
        if self._where is not None:
            named.append("your condition")
        return f" with {' and '.join(named)}" if named else ""

    def matches(self, record: Record) -> bool:
        if not _matches_condition(self._key, record.key, record.raw_key, encode_key):
            return False
        if not _matches_condition(self._value, record.value, record.raw_value, encode):
            return False
        for name, wanted in {} if self._headers is ANY else dict(self._headers).items():
            if name not in record.headers:
                return False
            if encode(record.headers[name]) != encode_header(name, wanted):
                return False
        try:
            return self._where is None or bool(self._where(record))
        except Exception as error:
            error.add_note(f"The record was {record!r}")
            raise


def encode(value: object) -> bytes | None:
    """Encode a value as `App.send` does."""
    with _as_config_error():
        return encoding.value_bytes(value)


def encode_json(value: object) -> bytes:
    with _as_config_error():
        return encoding.to_json(value)


def encode_key(key: object) -> bytes | None:
    """Encode a key as `App.send` does. A type that an app rejects is encoded like a value."""
    with _as_config_error(), contextlib.suppress(TypeError):
        return encoding.key_bytes(cast(Any, key))
    return encode(key)


def encode_header(name: object, value: object) -> bytes | None:
    """Encode a header as `App.send` does. A type that an app rejects is encoded like a key."""
    with _as_config_error():
        text = value if isinstance(value, str) else encode_key(value)
        return encoding.header_bytes(name, text)


def decode_text(data: bytes | None) -> str | bytes | None:
    if data is None or b"\0" in data:
        return data
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data


def decode_json(data: bytes | None) -> Any:
    text = decode_text(data)
    if not isinstance(text, str):
        return text
    try:
        return json.loads(text.removeprefix("\ufeff"))
    except ValueError, RecursionError:
        return text


def list_records(records: Sequence[Record]) -> list[str]:
    """Return an indented line for each of the last records."""
    return [f"  {record!r}" for record in records[-_SHOWN_RECORDS_MAX:]]


@contextlib.contextmanager
def _as_config_error() -> Iterator[None]:
    try:
        yield
    except (TypeError, ValueError) as error:
        raise ConfigError(f"{error}; serialize it yourself, and pass the bytes") from None


def _matches_condition(
    wanted: Any, decoded: Any, raw: bytes | None, as_sent: Callable[[Any], bytes | None]
) -> bool:
    """Return whether a key or value matches `wanted`, either as raw bytes or decoded.

    `as_sent` encodes `wanted` as a producer would.
    """
    if wanted is ANY:
        return True
    with contextlib.suppress(ConfigError):  # an object that compares itself, such as pytest.approx
        if as_sent(wanted) == raw:
            return True
    if wanted is None or isinstance(wanted, bytes):
        return False
    if isinstance(wanted, str):
        return wanted in (decoded, decode_text(raw))
    if hasattr(wanted, "SerializeToString"):  # one message has several encodings
        with contextlib.suppress(Exception):
            return bool(wanted == type(wanted).FromString(raw))
        return False
    # Keys are always decoded as text. Parse the text as JSON, so that it can match a wanted dict or
    # number.
    return _contains(decode_json(raw) if isinstance(decoded, str) else decoded, wanted)


def _contains(actual: Any, wanted: Any) -> bool:
    """Return whether the values are equal, except that a dict in `actual` may have more fields."""
    if isinstance(wanted, Mapping):
        return isinstance(actual, dict) and all(
            name in actual and _contains(actual[name], part) for name, part in wanted.items()
        )
    if isinstance(wanted, list | tuple):
        has_length = isinstance(actual, list) and len(actual) == len(wanted)
        return has_length and all(map(_contains, actual, wanted))
    if wanted == actual:
        return True
    try:
        as_sent = json.loads(encode_json(wanted))  # for example, a dataclass or a date
    except ConfigError:  # an object that compares itself, such as pytest.approx
        return False
    return _contains(actual, as_sent) if isinstance(as_sent, dict) else bool(actual == as_sent)


def _short_repr(value: object) -> str:
    """Return a shortened `repr`.

    It escapes control characters, so a record cannot control the terminal.
    """
    text = repr(value)
    return text if len(text) <= _SHOWN_CHARACTERS_MAX else f"{text[:_SHOWN_CHARACTERS_MAX]}…"
