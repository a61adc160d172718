"""What handlers receive and return, and what `App.send` returns."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Final, Generic, TypeAlias, TypeVar
from uuid import UUID

from ottla.app.errors import UndecodableError

T = TypeVar("T")

Key: TypeAlias = str | bytes | int | UUID | None
"""An int or a UUID is sent as its text, so 7 and "7" are one key."""
Headers: TypeAlias = Mapping[str, str | bytes | None] | Sequence[tuple[str, str | bytes | None]]
HeaderList: TypeAlias = list[tuple[str, str | bytes | None]]
_UNREADABLE: Final[HeaderList] = []


@dataclass(slots=True)
class Record(Generic[T]):
    """A value with its origin. A handler receives it if its parameter is a `Record[T]`."""

    value: T
    key: str | None = None
    """The key as UTF-8 text. Other bytes are escaped, and `send` restores them."""
    headers: Mapping[str, bytes | None] = field(default_factory=dict)
    """If a name is repeated, its last value."""
    topic: str = ""
    partition: int = 0
    offset: int = 0
    timestamp_ms: int | None = None
    attempt: int = 1
    """Counts from 1, and starts again if another process takes over the partition."""

    @property
    def key_bytes(self) -> bytes | None:
        """The key as it is stored."""
        return key_bytes(self.key)


@dataclass(slots=True)
class Answer(Generic[T]):
    """A handler's answer with its own key or headers. `Answer(None)` is a tombstone."""

    value: T
    _: KW_ONLY
    key: Key = None
    """None: the key of the record that is answered."""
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


def key_bytes(key: Key) -> bytes | None:
    """The bytes of a key. TypeError: its type is none of `Key`."""
    if isinstance(key, str):
        return key.encode("utf-8", "surrogateescape")
    if key is None or isinstance(key, bytes):
        return key
    if isinstance(key, UUID):
        return str(key).encode()
    if isinstance(key, bool) or not isinstance(key, int):
        raise TypeError(
            f"a key is str, bytes, int or UUID, not {type(key).__name__}; convert it with str()"
        )
    return b"%d" % key


def header_list(headers: Headers | None) -> HeaderList:
    """A new list of the headers. TypeError: a name or a value has a wrong type."""
    pairs: HeaderList = []
    for name, value in headers.items() if isinstance(headers, Mapping) else headers or ():
        if not all((isinstance(name, str), isinstance(value, str | bytes | None))):
            raise TypeError(f"the header {name!r} needs a str as name, and str or bytes as value")
        pairs.append((name, value.encode() if isinstance(value, str) else value))
    return pairs


def headers_of(message: Any) -> list[tuple[str, bytes | None]]:
    """The headers of a fetched record. Raises UndecodableError."""
    try:
        headers = message.headers()
    except (UnicodeDecodeError, SystemError):
        # confluent-kafka keeps the half-built list, and reading that would crash the process.
        message.set_headers(headers := _UNREADABLE)
    if headers is _UNREADABLE:
        raise UndecodableError("the name of a header is not UTF-8")
    return headers or []
