"""Sums what clients use, in a table of bounded size.

A client chooses its own id and software name, so their number has no limit. The table therefore
merges its least busy rows into *summary rows*: first by user and address, then by user, and at
last into one row. The totals stay exact, and a flood of client ids becomes one large row that
names its source.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from operator import add, mul
from typing import Final, NamedTuple


class ClientKey(NamedTuple):
    """Identifies a row. A field is None in a summary row, where it stands for all other values."""

    user: str | None = None
    address: str | None = None
    client_id: str | None = None
    software: str | None = None


class Usage(NamedTuple):
    """The amounts that a row has used in some period, or per second."""

    connections: float = 0
    """The open connections. This is never a rate."""
    new_connections: float = 0
    bytes_in: float = 0
    bytes_out: float = 0
    requests: float = 0
    errors: float = 0
    throttled_ms: float = 0
    loop_ns: float = 0


class RecentUsage(NamedTuple):
    """What the clients of one broker have used within the last `seconds`."""

    rows: Mapping[ClientKey, Usage]
    seconds: float


_SUMMARY_KEYS: Final[tuple[Callable[[ClientKey], ClientKey], ...]] = (
    lambda key: ClientKey(key.user, key.address),
    lambda key: ClientKey(key.user),
    lambda key: ClientKey(),
)


def add_usage(rows: dict[ClientKey, Usage], key: ClientKey, usage: Usage) -> None:
    """Add `usage` to the row with this key, and create the row if necessary."""
    before = rows.get(key)
    rows[key] = usage if before is None else Usage._make(map(add, before, usage))


def keep_busiest(rows: Mapping[ClientKey, Usage], count: int) -> dict[ClientKey, Usage]:
    """Return the `count` busiest rows, and summary rows for all others.

    A row is as busy as its largest share of any column's total, so the leaders of each column are
    kept. The result has at most `count + count // 4 + count // 16 + 1` rows.
    """
    scales = [1 / (sum(column) or 1) for column in zip(*rows.values(), strict=True)]
    kept: dict[ClientKey, Usage] = {}
    for summary_key in _SUMMARY_KEYS:
        ranked = sorted(rows.items(), key=lambda row: max(map(mul, row[1], scales)), reverse=True)
        for key, usage in ranked[:count]:
            add_usage(kept, key, usage)
        others: dict[ClientKey, Usage] = {}
        for key, usage in ranked[count:]:
            add_usage(others, summary_key(key), usage)
        rows, count = others, count // 4
    for key, usage in rows.items():
        add_usage(kept, key, usage)
    return kept
