"""Splits the change of one resource by the results of its partitions.

A request can succeed for some partitions and fail for others. Requests and responses list topics
with partitions in the same way, so one recursive traversal serves all APIs. The innermost entries
are *leaves*: partitions, topics without a list of partitions, or members of a group.
"""

from __future__ import annotations

import dataclasses
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from itertools import batched, groupby
from typing import Any, Final, NamedTuple, TypeAlias

from broker.api.audit.summary import SHOWN_LIST_ITEMS_MAX
from storage.process.slicing import paced

_LIST_FIELDS: Final = (
    *("markers", "topics", "responses", "results", "replica_election_results", "members"),
    *("partitions", "partition_indexes", "partition_result"),
)

LeafPartition: TypeAlias = tuple[str | None, int | None]
"""A topic and a partition."""


class MessageLeaf(NamedTuple):
    """An innermost entry of a request or a response, usually a partition."""

    place: LeafPartition
    """The leaf's topic and partition index. Either is None if the message lacks it."""
    path: tuple[int, ...]
    """The position in each list on the way to the leaf."""
    error: int
    """In a response, the first error code on the path to the leaf."""


class ResponseCodes:
    """The error codes of a response, for matching with the leaves of its request. Each code is
    returned only once, since a request may repeat a partition.

    With `is_in_order`, the response has the order of the request. Otherwise codes are matched by
    topic and partition. With `reports_duplicates_first`, the response has the results of a
    partition's repeated entries before the result of its first entry.
    """

    def __init__(self, response: Any, *, is_in_order: bool, reports_duplicates_first: bool) -> None:
        self._is_in_order = is_in_order
        self._pop = deque.pop if reports_duplicates_first else deque.popleft
        self._codes: defaultdict[LeafPartition | None, deque[int]] = defaultdict(deque)
        for leaf in message_leaves(response):
            self._codes[None if is_in_order else leaf.place].append(leaf.error)

    def pop_code(self, leaf: MessageLeaf) -> int | None:
        """Remove and return the code for a leaf of the request, or None if the response has no
        further code.
        """
        codes = self._codes.get(None if self._is_in_order else leaf.place)
        return self._pop(codes) if codes else None


def message_leaves(
    message: Any, topic: str | None = None, path: tuple[int, ...] = (), error: int = 0
) -> Iterator[MessageLeaf]:
    """Yield the leaves of a request, a response or a part of one, in their order."""
    if isinstance(message, int):
        yield MessageLeaf((topic, message), path, error)
        return
    topic = _first_attribute(message, "name", "topic_name", "topic") or topic
    error = error or getattr(message, "error_code", 0)
    field = _list_field(message)
    if field is None:
        yield MessageLeaf(
            (topic, _first_attribute(message, "partition_index", "partition_id")), path, error
        )
        return
    for position, item in enumerate(paced(getattr(message, field) or ())):
        yield from message_leaves(item, topic, (*path, position), error)


def group_leaves_by_error(
    part: Any, found: Sequence[MessageLeaf]
) -> Iterator[tuple[int, Any, tuple[LeafPartition, ...]]]:
    """Group the leaves in `found` by error code, and yield a tuple for each group: the error
    code, a copy of `part` with only these leaves, and their (topic, partition) pairs.

    A group is split after `SHOWN_LIST_ITEMS_MAX` leaves, because the summary in an audit line
    truncates longer lists.
    """
    by_error: defaultdict[int, list[MessageLeaf]] = defaultdict(list)
    for leaf in paced(found):
        by_error[leaf.error].append(leaf)
    for error, same_error in by_error.items():
        for chunk in batched(same_error, SHOWN_LIST_ITEMS_MAX):
            yield (
                error,
                _copy_with_only_leaves(part, [leaf.path for leaf in chunk]),
                tuple(leaf.place for leaf in chunk),
            )


def _copy_with_only_leaves(message: Any, paths: list[tuple[int, ...]]) -> Any:
    """Return a copy of `message` that has only the leaves at these paths
    (see `MessageLeaf.path`).
    """
    field = _list_field(message)
    if field is None:
        return message
    items = getattr(message, field)
    kept_items = [
        _copy_with_only_leaves(items[position], [path[1:] for path in item_paths])
        for position, item_paths in groupby(paths, lambda path: path[0])
    ]
    return dataclasses.replace(message, **{field: kept_items})


def _list_field(message: Any) -> str | None:
    """Return the name of the message's list field that leads to the leaves, or None for a leaf."""
    return next((field for field in _LIST_FIELDS if hasattr(message, field)), None)


def _first_attribute(message: Any, *fields: str) -> Any:
    return next((getattr(message, field) for field in fields if hasattr(message, field)), None)
