"""Finds the format in which an app's own listeners read a record."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from ottla.app.codecs import Format
from ottla.app.codecs.choice import _split_annotation
from ottla.app.dispatch import Dispatch
from ottla.app.errors import SendError, UndecodableError
from ottla.app.listener import Listener
from ottla.app.records import Headers, header_list
from ottla.core.errors import ConfigError

_CACHED_LISTENERS_MAX: Final = 1_000


class ExpectedFormats:
    """Remembers the formats of one app's handlers, since resolving an annotation is slow."""

    def __init__(self) -> None:
        self._formats: dict[Listener, Format | None] = {}

    def check_plain(
        self, listeners: Sequence[Listener], topic: str, value: object, headers: Headers | None
    ) -> None:
        """Raise SendError if a listener could not read the value, which is sent without a format.

        Bytes pass, since the caller may have encoded them.
        """
        if value is None or isinstance(value, bytes | bytearray | memoryview):
            return
        if expected := self.first(listeners, topic, headers):
            handler, format = expected
            raise SendError(
                f"cannot send to topic {topic} without a format: listener {handler.name} reads "
                f"{type(format).__name__}, and would make a dead letter; pass "
                f"{format_argument(format)}"
            )

    def first(
        self, listeners: Sequence[Listener], topic: str, headers: Headers | None
    ) -> tuple[Listener, Format] | None:
        """Return a handler that would read the record in a format, and that format.

        Returns None if there is no such handler.
        """
        for listener in listeners:
            if listener.reads(topic) and any(map(self._format_of, listener.handlers)):
                for handler in receivers([listener], topic, headers, None):
                    # Without the value, a handler that is chosen by its type cannot be ruled out.
                    is_certain = handler.when != {} or all(
                        other.when is not None for other in listener.handlers
                    )
                    if is_certain and (format := self._format_of(handler)):
                        return handler, format
        return None

    def _format_of(self, handler: Listener) -> Format | None:
        if handler not in self._formats:
            if len(self._formats) >= _CACHED_LISTENERS_MAX:
                self._formats = {}
            with suppress(ConfigError):  # the app's start reports a wrong annotation
                self._formats[handler] = _split_annotation(handler.parameter()[0])[2]
        return self._formats.get(handler)


def receivers(
    listeners: Sequence[Listener], topic: str, headers: Headers | None, value: bytes | None
) -> Iterator[Listener]:
    """Yield the handlers that would receive the record."""
    for listener in listeners:
        if not listener.reads(topic):
            continue
        index: int | None = 0
        if listener.dispatches:
            by_name = {
                name: text.encode() if isinstance(text, str) else text
                for name, text in header_list(headers)
            }
            try:
                index = Dispatch(listener.handlers).choose(by_name, value)
            except UndecodableError:
                index = None
        if index is not None:
            yield listener.handlers[index]


def format_argument(format: Format) -> str:
    """Return the argument of a send that selects the format, for messages."""
    return f"format={type(format).__name__}({'' if format == type(format)() else '…'})"
