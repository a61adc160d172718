"""What every generated message has in common.

A message is a plain dataclass whose fields are named as in Kafka's schemas, in snake case, and all
have defaults. One class serves all versions: a field that a version does not carry keeps its
default on decoding and is left out on encoding.

- Decoding raises only DecodeError, whatever the bytes are. Unknown tagged fields are skipped.
  Bytes after the message are ignored (`decode_from` returns where the message ends).
- Encoding raises ValueError for what a version cannot carry. That is a null where none is allowed,
  a number or a text that is too long for its field, or a value other than the default in a field
  that the version lacks. A field that the schema table marks "ignorable" is dropped instead.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Any, ClassVar, Protocol, TypeAlias

from ottla.protocol.parts import Part

Buffer: TypeAlias = bytes | bytearray | memoryview


class Pacer(Protocol):
    """Drives the loops of readers and writers, so that it can pause them or limit their work.

    A method rejects the message by raising DecodeError. `stepwise.py` has the pacers.
    """

    def reading(self, items: list[Any], count: int) -> Iterable[object]:
        """Return `count` iterations for a loop that appends one element to `items` each time."""
        ...

    def reading_in_bulk(self, items: list[Any], count: int) -> Iterable[int]:
        """Return how many of the `count` elements each iteration of a loop appends to `items`."""
        ...

    def tags(self, count: int) -> Iterable[object]:
        """Return `count` iterations for a loop that reads one tagged field each time."""
        ...

    def before_text(self, size: int) -> None:
        """Note that the reader is about to decode a text of `size` bytes."""
        ...

    def writing[T](self, items: Sequence[T]) -> Iterable[T]:
        """Return the elements to write for an array whose length has just been written."""
        ...


class Message:
    """The base of generated messages."""

    __slots__ = ()

    MIN_VERSION: ClassVar[int]
    MAX_VERSION: ClassVar[int]
    """The highest version of the message (inclusive)."""
    FLEXIBLE_VERSION: ClassVar[int | None]
    """The first version with compact lengths and tagged fields (KIP-482), or None if no version is
    flexible.
    """
    CARRIES_SOURCES: ClassVar[bool] = False
    """Whether a field can hold a RecordsSource, which only `encode_parts` can encode."""

    @classmethod
    def decode(cls, data: Buffer, version: int, offset: int = 0) -> Message:
        """Decode the message that starts at `offset`. Raises DecodeError if `data` has no such
        message.

        A ``records`` field is a memoryview of `data` itself, and is valid only while that buffer is
        unchanged. Everything else is copied.
        """
        return cls.decode_from(data, offset, version)[0]

    @classmethod
    def decode_from(
        cls, data: Buffer, offset: int, version: int, pacer: Pacer | None = None
    ) -> tuple[Message, int]:
        """Decode a message as `decode` does, and also return the position of the first byte after
        it.
        """
        raise TypeError(f"{cls.__name__} is not a generated message")

    def encode(self, version: int) -> bytes:
        """Return the message's bytes in `version`. Raises ValueError if that version cannot carry
        it.
        """
        out = bytearray()
        self.encode_into(out, version)
        return bytes(out)

    def encode_into(self, out: bytearray, version: int, pacer: Pacer | None = None) -> None:
        """Append the message to `out`.

        After a ValueError, `out` ends with an incomplete message.
        """
        try:
            self._write(out, version, pacer)
        except struct.error as error:
            raise ValueError(f"{type(self).__name__} version {version}: {error}") from error

    def encode_parts(self, version: int, pacer: Pacer | None = None) -> list[Part]:
        """Encode the message as a list of parts: bytes, and the sources in its records fields."""
        out = bytearray()
        self.encode_into(out, version, pacer)
        return [bytes(out)]

    def _write(self, out: bytearray, version: int, pacer: Pacer | None) -> None:
        raise TypeError(f"{type(self).__name__} is not a generated message")
