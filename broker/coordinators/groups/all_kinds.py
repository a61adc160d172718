"""The kinds of groups that this broker coordinates.

A *kind* is a group type in Kafka's terms: classic, consumer, share or streams. Each kind has a
`GroupTypeHandler` class that handles its requests.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from broker.coordinators.groups.classic.kind import ClassicKind
from broker.coordinators.groups.consumer.kind import ConsumerKind
from broker.coordinators.groups.kind import GroupTypeHandler
lazy from broker.coordinators.groups.streams.kind import StreamsKind

GroupKindClasses: TypeAlias = tuple[type[GroupTypeHandler[Any]], ...]

EAGERLY_LOADED_KINDS: Final[GroupKindClasses] = (ClassicKind, ConsumerKind)
_KIND_LOADERS: Final[list[Callable[[], type[GroupTypeHandler[Any]]]]] = []


def register_kind(load: Callable[[], type[GroupTypeHandler[Any]]]) -> None:
    """Register a kind that is defined outside this package, such as share groups.

    `load` imports and returns the kind's class. Call this before any coordinator loads its log.
    """
    if load not in _KIND_LOADERS:
        _KIND_LOADERS.append(load)


def all_kinds() -> GroupKindClasses:
    """Return all kinds.

    The first call imports the kinds that are rarely used. Importing them earlier would delay the
    start of a node.
    """
    return (*EAGERLY_LOADED_KINDS, *(load() for load in _KIND_LOADERS), StreamsKind)
