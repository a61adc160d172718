"""Two ways to divide a limit, so that one client cannot lock the others out.

An *owner* is a client's user or, without a login, its address. This module does no I/O.

`ItemsByOwner` is for things that can be taken away, such as connections and sessions.
`FairShareBudget` is for things that their owner has to return, such as threads and bytes. With
both, a client that is alone can use the whole limit.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

EVICTION_MARGIN_ITEMS: Final = 2
"""An item is evicted for a newcomer only if its owner has more than this many items above the
newcomer's count. Without this margin, owners with equal needs would keep evicting each other's
items.
"""


def fair_share_owner(principal: str | None, host: str) -> str:
    """Return the owner whose share a client uses: its user, or its address if it has no login."""
    return host if principal in (None, "User:ANONYMOUS") else str(principal)


class ItemsByOwner[T]:
    """Tracks which owner has which items. Each operation takes constant time."""

    def __init__(self) -> None:
        self._owners: dict[T, str] = {}
        self._items: dict[str, dict[T, None]] = {}
        """The items of each owner, the oldest first."""
        # The owners that have each number of items.
        self._by_count: dict[int, dict[str, None]] = {}
        self._count_max = 0

    def __len__(self) -> int:
        return len(self._owners)

    def __contains__(self, item: T) -> bool:
        return item in self._owners

    def add(self, item: T, owner: str) -> None:
        """Add an item, or move it to another owner. It becomes the owner's newest."""
        self.discard(item)
        self._owners[item] = owner
        items = self._items.setdefault(owner, {})
        items[item] = None
        self._recount(owner, len(items) - 1, len(items))

    def discard(self, item: T) -> None:
        if (owner := self._owners.pop(item, None)) is not None:
            items = self._items[owner]
            del items[item]
            if not items:
                del self._items[owner]
            self._recount(owner, len(items) + 1, len(items))

    def items_of_largest_owner(self) -> Collection[T]:
        """Return the items of the owner that has the most, the oldest first.

        The result is valid until the next change.
        """
        if not self._count_max:
            return ()
        return self._items[next(iter(self._by_count[self._count_max]))].keys()

    def displaced_by(self, owner: str) -> T | None:
        """Return the item to evict so that `owner` can add one: the oldest item of the largest
        owner. Returns None if `owner` already has about as many items as the largest owner.
        """
        if self._count_max <= len(self._items.get(owner, ())) + EVICTION_MARGIN_ITEMS:
            return None
        return next(iter(self.items_of_largest_owner()))

    def _recount(self, owner: str, before: int, after: int) -> None:
        """Move the owner in `_by_count`, because its number of items has changed by one."""
        if before:
            del self._by_count[before][owner]
            if not self._by_count[before]:
                del self._by_count[before]
        if after:
            self._by_count.setdefault(after, {})[owner] = None
        if after > self._count_max or self._count_max not in self._by_count:
            self._count_max = after


class FairShareBudget:
    """Shares a resource among owners. One owner may use at most twice the amount that is still
    free.

    The capacity is 1.5 times `limit`. A single owner can therefore use `limit` (inclusive), which
    leaves room for others. No owner is refused while the total stays within `limit`. Network
    switches share their buffers by the same rule (Choudhury and Hahne, dynamic thresholds).
    """

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.total = 0
        self._amounts: dict[str, int] = {}

    def amount_of(self, owner: str) -> int:
        return self._amounts.get(owner, 0)

    def allows(self, owner: str, amount: int = 1) -> bool:
        # The right side is twice what would stay free of the capacity, 1.5 * limit.
        return self.amount_of(owner) + amount <= 3 * self.limit - 2 * (self.total + amount)

    def add(self, owner: str, amount: int = 1) -> None:
        """Add `amount` to the owner's use without checking `allows`. A negative amount releases."""
        self.total += amount
        if left := self._amounts.pop(owner, 0) + amount:
            self._amounts[owner] = left
