"""Recognizes a request from a connection that its producer has replaced (SAFETY.md, rule 57). Pure.

A producer that gets no response connects again, and repeats its request. The first request may
still arrive later. Without transaction.version 2, all transactions of a producer have one epoch, so
that request would end or extend the next transaction (KAFKA-17754).
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final

from broker.coordinators.transactions.requests import ProducerIdentity

PRODUCERS_MAX: Final = 20_000
"""Beyond this number, the producer that has been silent longest is forgotten. Each needs about
250 bytes."""


class ProducerConnections:
    """The newest connection on which each producer has reached one coordinator of this broker.

    Connections are numbered in the order in which the broker accepted them. Only requests with the
    same transactional id, producer id and epoch are compared. The epoch itself fences older ones.

    An entry outlives its connection and the leadership, because a late request can do so too.
    """

    __slots__ = ("_newest",)

    def __init__(self) -> None:
        self._newest: OrderedDict[int, tuple[int, int]] = OrderedDict()
        """The producer epoch and the connection's number, least recently used first."""

    def admit(self, transactional_id: str, identity: ProducerIdentity, connection: int) -> bool:
        """Note a request. Return False if the producer has used a newer connection."""
        # Rights are granted for the transactional id, so it is part of the key. It may have 32 KiB.
        key = hash((transactional_id, identity.producer_id))
        current = identity.producer_epoch, connection
        newest = self._newest[key] = max(self._newest.pop(key, current), current)
        if len(self._newest) > PRODUCERS_MAX:
            self._newest.popitem(last=False)
        newest_epoch, newest_connection = newest
        return identity.producer_epoch < newest_epoch or connection == newest_connection
