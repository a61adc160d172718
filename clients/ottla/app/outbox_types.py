"""Remembers the types of the latest outbox events with a format, so that a test can decode them.

No annotation declares the type of such an event. Event ids are unique, so all apps share the list.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, Final

from ottla.app.codecs import Format

_EVENTS_MAX: Final = 10_000
_events: Final[deque[tuple[str, bytes, Any, Format]]] = deque(maxlen=_EVENTS_MAX)
"""The topic, id, type and format of each event."""


def remember_type(row: Mapping[str, Any], value: object, format: Format | None) -> None:
    """Remember the type of the value in a new outbox row, if the value has a format."""
    if format is not None:
        _events.append((row["topic"], row["event_id"].encode(), type(value), format))


def event_annotation(topic: str, headers: Iterable[tuple[str, bytes | None]]) -> object | None:
    """Return the annotation that decodes a record. Returns None if it is no known event.

    The topic must match too, since a handler may forward an event's headers with another value.
    """
    header_values = {value for _, value in headers}
    for event_topic, event_id, kind, format in _events.copy():  # other threads may append
        if event_topic == topic and event_id in header_values:
            return Annotated[kind, format]
    return None
