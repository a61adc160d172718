"""Counts the HTTP listener's open connections, and chooses which to close when it is full.

A *slot* is the entry of one open connection. Its *owner* is the user or IP address that the
connection is attributed to. The *site* is the web console, the HTTP API and the schema registry, as
opposed to the routes for health probes and Prometheus.
"""

from __future__ import annotations

from collections.abc import Callable

from broker.ports.fair_share import ItemsByOwner


class ConnectionSlot:
    """The slot of one connection. `end` closes the connection."""

    def __init__(self, slots: ConnectionSlots, address: str) -> None:
        self.slots = slots
        self.address = address
        self.is_idle: Callable[[], bool] = lambda: True
        """Whether the connection only waits for its peer, so that closing it loses no work."""
        self.end: Callable[[], object] = lambda: None


class ConnectionSlots:
    """Counts connections by owner, and chooses which connection is closed for a new one.

    A connection that uses the site is attributed to its user, and any other connection to its IP
    address. `assured` slots are reserved for those other connections, so that the site cannot lock
    out health probes.

    If no slot is free, the owner with the most connections loses its oldest idle connection. This
    applies even if the new connection comes from that owner's address, because a health probe may
    share a proxy with the owner. If none of the owner's connections is idle, its oldest one is
    closed, but only if the new connection's owner has fewer connections.
    """

    def __init__(self, assured: int) -> None:
        self._reserved_count = assured
        self._site_slots: ItemsByOwner[ConnectionSlot] = ItemsByOwner()
        self._other_slots: ItemsByOwner[ConnectionSlot] = ItemsByOwner()

    def __len__(self) -> int:
        return len(self._site_slots) + len(self._other_slots)

    def add(self, address: str) -> ConnectionSlot:
        slot = ConnectionSlot(self, address)
        self._other_slots.add(slot, address)
        return slot

    def discard(self, slot: ConnectionSlot) -> None:
        self._site_slots.discard(slot)
        self._other_slots.discard(slot)

    def evict_for(self, address: str) -> bool:
        """Close one connection to make room for a new one from `address`.

        Returns False if no connection may be closed.
        """
        if len(self._other_slots) < self._reserved_count and self._evict_one(
            self._site_slots, address
        ):
            return True
        return self._evict_one(self._other_slots, address)

    def try_take_site_slot(self, slot: ConnectionSlot, connections_max: int) -> bool:
        """Move a connection into the site's slots. Returns False if the site has no slot for it."""
        if slot in self._other_slots:
            if len(self._site_slots) >= connections_max and not self._evict_one(
                self._site_slots, slot.address
            ):
                return False
            self._other_slots.discard(slot)
            self._site_slots.add(slot, slot.address)
        return True

    def assign(self, slot: ConnectionSlot, owner: str) -> None:
        """Attribute a site connection to `owner`, the user or address of its latest request."""
        if slot in self._site_slots:
            self._site_slots.add(slot, owner)

    def _evict_one(self, slots: ItemsByOwner[ConnectionSlot], owner: str) -> bool:
        """Close one of `slots` for a new connection of `owner`. Returns whether one was closed."""
        idle = (slot for slot in slots.items_of_largest_owner() if slot.is_idle())
        evicted = next(idle, None) or slots.displaced_by(owner)
        if evicted is None:
            return False
        self.discard(evicted)
        evicted.end()
        return True
