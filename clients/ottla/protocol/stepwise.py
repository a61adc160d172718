"""Decodes and encodes a large message in small steps, between which a broker serves others.

The generated readers and writers accept a `Pacer`, which drives their loops. `Stepwise` is the
pacer that pauses them. Small messages are processed without a pacer.

An *element* is an item of an array or a tagged field, and is the unit of work. A *step* processes
at most STEP_ELEMENTS elements. A *text* is a string field.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from typing import Any, Final

from ottla.core.errors import DecodeError
from ottla.protocol import wire
from ottla.protocol.message import Buffer, Message
from ottla.protocol.parts import RecordsSource

STEP_ELEMENTS: Final = 64
SHORT_ELEMENTS_MAX: Final = 16
"""The most elements per array in a message that `decode_if_short` accepts."""
TEXT_BYTES_MAX: Final = 64 * 1024
"""The longest text, since a text is decoded in one step. Kafka accepts 32,767 bytes."""
_TEXT_BYTES_PER_ELEMENT: Final = 1024
"""The bytes of a string that count as one element of work. A longer string is a step of its own."""
_SCALAR_TYPE_NAMES: Final = ("int", "bool", "float", "str", "bytes", "Buffer")


class Stepwise:
    """The codec of one request and its response, and the `Pacer` of their readers and writers.

    `pause` is called after each step, with its number of elements. The codec keeps a reference to
    the elements of each step, so that `release` can later free them in steps too.
    """

    def __init__(
        self,
        pause: Callable[[int], None],
        elements_max: int = wire.INT32_MAX,
        text_bytes_max: int = TEXT_BYTES_MAX,
    ) -> None:
        self._pause = pause
        self._elements_max = elements_max
        self._text_bytes_max = text_bytes_max
        self.elements = 0
        """How many elements of arrays and tagged fields were decoded."""
        self._steps: list[Sequence[Any]] = []

    def decode(self, kind: Any, data: Buffer, offset: int, version: int) -> Any:
        """Decode a message as `Message.decode` does, but in steps.

        Raises DecodeError for more than `elements_max` elements in all, and for a text above
        `text_bytes_max`.
        """
        message, _ = kind.decode_from(data, offset, version, self)
        self._finish_step((message,))
        return message

    def encode(self, message: Message, version: int) -> list[bytes | bytearray | RecordsSource]:
        """Encode a message as `Message.encode_parts` does, but in steps.

        A message without records has one part.
        """
        parts: list[bytes | bytearray | RecordsSource]
        if message.CARRIES_SOURCES:
            parts = list(message.encode_parts(version, self))
        else:
            out = bytearray()  # `encode_parts` would copy it
            message.encode_into(out, version, self)
            parts = [out]
        self._finish_step((message,))
        return parts

    def release(self) -> None:
        """Free the elements step by step. Call it when nothing else refers to the messages.

        Python would otherwise free a large message at once, which would block the broker's event
        loop.
        """
        while self._steps:
            self._pause(len(self._steps.pop()))

    def reading(self, items: list[Any], count: int) -> Iterator[object]:
        self._count_elements(count)
        while count > 0:
            step_count = min(count, STEP_ELEMENTS)
            yield from range(step_count)
            self._finish_step(items[-step_count:])
            count -= step_count

    def reading_in_bulk(self, items: list[Any], count: int) -> Iterator[int]:
        self._count_elements(count)
        while count > 0:
            step_count = min(count, STEP_ELEMENTS)
            yield step_count
            self._finish_step(items[-step_count:])
            count -= step_count

    def tags(self, count: int) -> Iterator[object]:
        for index in range(count):
            self._count_elements(1)
            self._pause(1)
            yield index

    def before_text(self, size: int) -> None:
        if size > _TEXT_BYTES_PER_ELEMENT:
            if size > self._text_bytes_max:
                raise DecodeError(f"a text has {size} bytes; the limit is {self._text_bytes_max}")
            self._pause(size // _TEXT_BYTES_PER_ELEMENT)

    def writing[T](self, items: Sequence[T]) -> Iterator[T]:
        # Copy the array: its length is already written, and other code may change it during a
        # pause.
        items = tuple(items)
        for first in range(0, len(items), STEP_ELEMENTS):
            step = items[first : first + STEP_ELEMENTS]
            yield from step
            self._finish_step(step)

    def _finish_step(self, step: Sequence[Any]) -> None:
        self._steps.append(step)
        self._pause(len(step))

    def _count_elements(self, elements: int) -> None:
        self.elements += elements
        if self.elements > self._elements_max:
            raise DecodeError(
                f"a request has more than {self._elements_max} elements: send several smaller ones"
            )


class _NonPausingPacer:
    """The `Pacer` that never pauses, and rejects a message that would need pauses."""

    def reading(self, items: list[Any], count: int) -> Iterable[object]:
        if count > SHORT_ELEMENTS_MAX:
            raise DecodeError("the array is not short")
        return range(count)

    def reading_in_bulk(self, items: list[Any], count: int) -> Iterable[int]:
        self.reading(items, count)
        return (count,)

    def tags(self, count: int) -> Iterable[object]:
        return self.reading([], count)

    def before_text(self, size: int) -> None:
        if size > TEXT_BYTES_MAX:
            raise DecodeError("the text is not short")

    def writing[T](self, items: Sequence[T]) -> Iterable[T]:
        return items


_NON_PAUSING_PACER: Final = _NonPausingPacer()


def decode_if_short(kind: Any, data: Buffer, offset: int, version: int) -> Any | None:
    """Decode a short message as `Message.decode` does, or return None.

    Returns None if the data is invalid or the message is not short. In a short message, no array
    and no list of tagged fields has more than SHORT_ELEMENTS_MAX elements, and no string exceeds
    TEXT_BYTES_MAX.
    """
    try:
        return kind.decode_from(data, offset, version, _NON_PAUSING_PACER)[0]
    except DecodeError:
        return None


def has_more_elements(message: Message, limit: int) -> bool:
    """Return whether the arrays of `message` have more than `limit` elements in all."""
    structures: list[Any] = [message]
    # The list grows during the loop, so that nested structures are visited too.
    for item in structures:
        for name in _nested_fields(item.__class__):
            value = getattr(item, name)
            if isinstance(value, list | tuple):
                limit -= len(value)
                if limit < 0:
                    return True
                if value and _nested_fields(value[0].__class__):
                    structures += value
            elif value is not None:
                structures.append(value)
    return False


@cache
def _nested_fields(kind: Any) -> tuple[str, ...]:
    """Return the names of a message class's fields that can contain arrays or structures."""
    fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ()
    return tuple(
        field.name for field in fields if not str(field.type).startswith(_SCALAR_TYPE_NAMES)
    )
