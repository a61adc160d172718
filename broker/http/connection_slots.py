"""The slots of HTTP connections, and which connection is closed for a new one."""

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

    A connection that uses the site counts for its user. All other connections count for their
    address, and always have `assured` slots that the site cannot take.

    If no slot is free, the owner with the most connections loses its oldest idle connection. That
    happens even for a new connection from the same address, which may be a probe behind the same
    proxy. If no connection is idle, the owner loses its oldest connection, but only to an owner
    that has fewer.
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
        """Close a connection for a new one from this address. Returns False if none may
        be closed."""
        if len(self._other_slots) < self._reserved_count and self._displace(
            self._site_slots, address
        ):
            return True
        return self._displace(self._other_slots, address)

    def enter_site(self, slot: ConnectionSlot, connections_max: int) -> bool:
        """Count a connection for the site. Returns False if the site has no slot for it."""
        if slot in self._other_slots:
            if len(self._site_slots) >= connections_max and not self._displace(
                self._site_slots, slot.address
            ):
                return False
            self._other_slots.discard(slot)
            self._site_slots.add(slot, slot.address)
        return True

    def assign(self, slot: ConnectionSlot, owner: str) -> None:
        """Count a connection of the site for `owner`, the user or address of its latest request."""
        if slot in self._site_slots:
            self._site_slots.add(slot, owner)

    def _displace(self, holders: ItemsByOwner[ConnectionSlot], owner: str) -> bool:
        idle = (slot for slot in holders.items_of_largest_owner() if slot.is_idle())
        displaced = next(idle, None) or holders.displaced_by(owner)
        if displaced is None:
            return False
        self.discard(displaced)
        displaced.end()
        return True
