"""Finds the topics, groups, transactional ids and other entities of a request, for access control.

The schema tables mark these fields as Kafka's message definitions do (`entity=`). The generator
writes the paths in entity_table.py from the marks. A *path* is the chain of attribute names from a
request down to such a field. Decoding does not use the marks, so they cost nothing unless a caller
asks for a request's entities.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Container, Iterator
from enum import Enum
from typing import Any, TypeAlias, cast

from ottla.core.identifiers import NIL_UUID
from ottla.protocol.entity_table import PATHS
from ottla.protocol.message import Message


class EntityType(Enum):
    """What a field names; the values are those of `entityType` in Kafka's definitions."""

    TOPIC_NAME = "topicName"
    GROUP_ID = "groupId"
    TRANSACTIONAL_ID = "transactionalId"
    PRODUCER_ID = "producerId"
    BROKER_ID = "brokerId"
    TOPIC_ID = "topicId"
    """A topic's id. Kafka does not mark these fields, so the generator recognises them by their
    type and name.
    """


Entity: TypeAlias = "str | bytes | int"


def entities(
    request: Message, version: int, pause: Callable[[], None] = lambda: None
) -> dict[EntityType, list[Entity]]:
    """Return the entities that `request` names in this version, each once and in order.

    Types without a value are absent. An empty name counts, but null and the nil topic id do not.
    `pause` is called for each value, so that a broker can interrupt the work on a large request.
    """
    found: dict[EntityType, dict[Entity, None]] = {}
    for entity_type, path in paths(type(request), version):
        for value in values(request, path):
            pause()
            found.setdefault(entity_type, {})[value] = None
    return {entity_type: list(values) for entity_type, values in found.items()}


def split[MessageT: Message](
    request: MessageT, version: int, types: Container[EntityType], keeps: Callable[[Any], bool]
) -> tuple[MessageT | None, list[MessageT]]:
    """Return `request` without the rejected entities, and a list of requests with only those
    entities.

    An entity is rejected if its type is in `types` and `keeps` returns False for it. The first
    result is None if nothing is left, as when a commit of offsets names a rejected group. Unchanged
    parts are shared, so `request` itself is returned if nothing is rejected.
    """
    kept: MessageT | None = request
    rejected = []
    for entity_type, path in paths(type(request), version):
        if entity_type in types and kept is not None:
            kept, others = _split_kept_and_rejected(kept, path, keeps)
            if others is not None:
                rejected.append(others)
    return kept, rejected


def paths(
    request_type: type[Message], version: int
) -> Iterator[tuple[EntityType, tuple[str, ...]]]:
    """Yield the type of each entity in requests of this version, and the path of attributes
    to it.
    """
    for kind, path, low, high in PATHS.get(request_type.__name__, ()):
        if low <= version <= high:
            yield EntityType(kind), path


def values(holder: Any, path: tuple[str, ...]) -> Iterator[Entity]:
    """Yield the entities at `path` in a request or a part of a request, except null and the
    nil id.
    """
    value = getattr(holder, path[0])
    for item in value if isinstance(value, list) else (value,):
        if item is None:
            continue
        if len(path) > 1:
            yield from values(item, path[1:])
        elif item != NIL_UUID:
            yield cast(Entity, item)


def _split_kept_and_rejected(
    holder: Any, path: tuple[str, ...], keeps: Callable[[Any], bool]
) -> tuple[Any | None, Any | None]:
    """Return `holder` with the kept entities at `path`, and `holder` with the rejected ones.

    Either result is None if it would have no entities.
    """
    name, *rest = path
    value = getattr(holder, name)
    if not isinstance(value, list):
        kept, rejected = _split_item(value, tuple(rest), keeps)
        if not rest:
            return (holder, None) if rejected is None else (None, holder)
    else:
        kept, rejected = [], []
        for item in value:
            kept_item, rejected_item = _split_item(item, tuple(rest), keeps)
            if kept_item is not None:
                kept.append(kept_item)
            if rejected_item is not None:
                rejected.append(rejected_item)
    if not rejected:
        return holder, None
    return _copy_with(holder, name, kept) if kept else None, _copy_with(holder, name, rejected)


def _split_item(
    item: Any, path: tuple[str, ...], keeps: Callable[[Any], bool]
) -> tuple[Any | None, Any | None]:
    if path and item is not None:
        return _split_kept_and_rejected(item, path, keeps)
    return (item, None) if item is None or item == NIL_UUID or keeps(item) else (None, item)


def _copy_with(holder: Any, name: str, value: Any) -> Any:
    changed = copy.copy(holder)
    setattr(changed, name, value)
    return changed
