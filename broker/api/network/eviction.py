"""Chooses the connection that a broker closes to admit a new one when it is at its limit.

This module does no I/O.
"""

from __future__ import annotations

from typing import Final

from broker.ports.fair_share import ItemsByOwner

GUARANTEED_UNAUTHENTICATED_CONNECTIONS: Final = 32
"""Up to this many unauthenticated connections may evict authenticated ones, so that new clients can
log in. The number is lowered to a quarter of all connections if that is less.
"""
_AUTHENTICATED_PER_UNAUTHENTICATED: Final = 3


class ConnectionEvictionPolicy[T]:
    """Tracks the connections of a broker by owner, and chooses one to close for a new one.

    A *guest* has not finished its handshake or its login, and counts for its address. Every other
    connection counts for its user, or for its address if it has no user.

    That user or address is the connection's *owner*. A new connection has not authenticated, so it
    might be an attacker's. While there are few guests, it evicts a connection of the owner that has
    the most. Otherwise it evicts a guest of the address that has the most guests. A client without
    a password can thus evict at most GUARANTEED_UNAUTHENTICATED_CONNECTIONS connections of users.
    """

    def __init__(self) -> None:
        self._guests: ItemsByOwner[T] = ItemsByOwner()
        self._owned: ItemsByOwner[T] = ItemsByOwner()

    def add_unauthenticated(self, connection: T, address: str) -> None:
        self._guests.add(connection, address)

    def add(self, connection: T, owner: str) -> None:
        self._guests.discard(connection)
        self._owned.add(connection, owner)

    def discard(self, connection: T) -> None:
        self._guests.discard(connection)
        self._owned.discard(connection)

    def evict_for(self, address: str) -> T | None:
        """Remove and return the connection to close for a new one.

        Returns None if the new connection must be refused.
        """
        guaranteed_guests = min(
            GUARANTEED_UNAUTHENTICATED_CONNECTIONS,
            len(self._owned) // _AUTHENTICATED_PER_UNAUTHENTICATED,
        )
        has_few_guests = len(self._guests) < guaranteed_guests
        victim = self._owned.displaced_by(address) if has_few_guests else None
        if victim is None:
            victim = next(iter(self._guests.items_of_largest_owner()), None)
        if victim is not None:
            self.discard(victim)
        return victim
