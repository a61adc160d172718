"""The kinds of groups that this broker coordinates.

A *kind* is a group type in Kafka's terms: classic, consumer, share or streams. Each kind has a
`GroupKind` class that handles its requests.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from broker.coordinators.groups.classic.kind import ClassicKind
from broker.coordinators.groups.consumer.kind import ConsumerKind
from broker.coordinators.groups.kind import GroupKind

Kinds: TypeAlias = tuple[type[GroupKind[Any]], ...]

COMMON_KINDS: Final[Kinds] = (ClassicKind, ConsumerKind)
_LOADERS: Final[list[Callable[[], type[GroupKind[Any]]]]] = []


def register_kind(load: Callable[[], type[GroupKind[Any]]]) -> None:
    """Register a kind that is defined outside this package, such as share groups.

    `load` imports and returns the kind's class. Call this before any coordinator loads its log.
    """
    if load not in _LOADERS:
        _LOADERS.append(load)


def all_kinds() -> Kinds:
    """Return all kinds.

    The first call imports the kinds that are rarely used. Importing them earlier would delay the
    start of a node.
    """
    from broker.coordinators.groups.streams.kind import StreamsKind

    return (*COMMON_KINDS, *(load() for load in _LOADERS), StreamsKind)
