"""The types that handlers receive and return, and the result of `App.send`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Final, TypeAlias

from ottla.app.errors import UndecodableError
from ottla.record.encoding import Key as Key
from ottla.record.encoding import header_bytes
from ottla.record.encoding import key_bytes as key_bytes

Headers: TypeAlias = Mapping[str, str | bytes | None] | Sequence[tuple[str, str | bytes | None]]
HeaderList: TypeAlias = list[tuple[str, str | bytes | None]]
_UNREADABLE_HEADERS: Final[HeaderList] = []


@dataclass(slots=True)
class Record[T]:
    """A value with its origin. A handler receives it if its parameter is a `Record[T]`."""

    value: T
    key: str | None = None
    """The key as UTF-8 text. Other bytes are escaped, and `send` restores them."""
    headers: Mapping[str, bytes | None] = field(default_factory=dict)
    """The record's headers. If a name is repeated, the mapping has its last value."""
    topic: str = ""
    partition: int = 0
    offset: int = 0
    timestamp_ms: int | None = None
    attempt: int = 1
    """The number of this attempt.

    It counts from 1, and starts again if another process takes over the partition.
    """

    @property
    def key_bytes(self) -> bytes | None:
        """The key as it is stored."""
        return key_bytes(self.key)


@dataclass(slots=True)
class Answer[T]:
    """A handler's answer with its own key or headers. `Answer(None)` is a tombstone."""

    value: T
    _: KW_ONLY
    key: Key = None
    """The answer's key. If it is None, the answer has the key of the record that it answers."""
    headers: Headers | None = None


@dataclass(frozen=True, slots=True)
class Sent:
    """Where the cluster stored a record.

    Inside a transaction or a handler with `exactly_once=True`, partition and offset are None: the
    record is written when the block or the call has ended.
    """

    topic: str
    partition: int | None
    offset: int | None


def header_list(headers: Headers | None) -> HeaderList:
    """Return the headers as a new list. Raises TypeError if a name or a value has a wrong type."""
    pairs = headers.items() if isinstance(headers, Mapping) else headers or ()
    return [(name, header_bytes(name, value)) for name, value in pairs]


def headers_of(message: Any) -> list[tuple[str, bytes | None]]:
    """Return the headers of a fetched record. Raises UndecodableError if a name is not UTF-8."""
    try:
        headers = message.headers()
    except UnicodeDecodeError, SystemError:
        # confluent-kafka keeps the half-built list, and reading that would crash the process.
        message.set_headers(headers := _UNREADABLE_HEADERS)
    if headers is _UNREADABLE_HEADERS:
        raise UndecodableError("the name of a header is not UTF-8")
    return headers or []
