"""Collects the offsets that undo a reset, or a deletion of offsets, from audit entries. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Final, Literal, NamedTuple

import msgspec

from ottla.core.identifiers import topic_name_fault

type Offsets = dict[tuple[str, int], int | None]

_OPEN_REQUESTS_MAX: Final = 16
"""How many requests may wait for their further entries. The oldest is forgotten."""
_PARTITIONS_MAX: Final = 100_000
_WHOLE_NAME_CHARACTERS_MAX: Final = 1_000
"""A broker truncates longer names."""


class _Request(msgspec.Struct, frozen=True):
    id: str
    partition_count: Annotated[int, msgspec.Meta(le=_PARTITIONS_MAX)]


class _Change(msgspec.Struct):
    previous_offsets: dict[str, dict[Annotated[int, msgspec.Meta(ge=0)], int | None]]
    request: _Request


class _Entry(msgspec.Struct):
    """An entry that describes one request. A line of a series has a higher `count`."""

    node_id: int
    api: Literal["OFFSET_COMMIT", "OFFSET_DELETE"]
    resource_name: Annotated[str, msgspec.Meta(min_length=1, max_length=_WHOLE_NAME_CHARACTERS_MAX)]
    change: _Change
    count: Literal[1] = 1


class Undo(NamedTuple):
    group_id: str
    offsets: Offsets
    """The previous offset of each partition that the request has changed, or None."""


class UndoCollector:
    """Joins the entries of one request, since an entry has at most 100 partitions."""

    def __init__(self) -> None:
        self._open: dict[tuple[int, str, _Request], Offsets] = {}

    def add(self, fields: Mapping[str, Any]) -> Undo | None:
        """Return all offsets that a request has replaced, if this entry completes them.

        Returns None for any other entry, and for one that is merged, shortened or malformed.
        """
        try:
            entry = msgspec.convert(fields, _Entry, str_keys=True)
        except msgspec.ValidationError:
            return None
        previous, request = entry.change.previous_offsets, entry.change.request
        if any(map(topic_name_fault, previous)):
            return None
        key = entry.node_id, entry.resource_name, request
        offsets = self._open.pop(key, {})
        for topic, partitions in previous.items():
            for index, offset in partitions.items():
                # Clients treat a negative offset as none.
                offsets[topic, index] = None if offset is None or offset < 0 else offset
        if len(offsets) < request.partition_count:
            self._open[key] = offsets
            if len(self._open) > _OPEN_REQUESTS_MAX:
                del self._open[next(iter(self._open))]
        is_complete = 0 < len(offsets) == request.partition_count
        return Undo(entry.resource_name, offsets) if is_complete else None
