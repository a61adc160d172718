"""Detects late requests from a connection that a producer has replaced (SAFETY.md, rule 57).

A producer that gets no response connects again, and repeats its request. The first request may
still arrive later. Without transaction.version 2, all transactions of a producer have one epoch, so
that request would end or extend the next transaction (KAFKA-17754).

A producer may also be *pooled*: it reaches the broker through a pool of connections, and so keeps
returning to older ones although its requests are not late. This module does no I/O.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from typing import Final

from broker.coordinators.transactions.requests import ProducerIdentity

PRODUCERS_MAX: Final = 20_000
"""The most producers that are remembered, at about 250 bytes each. Beyond it, the producer that has
been silent longest is forgotten.
"""
REFUSALS_BEFORE_POOLED: Final = 2
"""A producer is treated as pooled once more than this many requests were refused in one epoch."""
POOLED_PRODUCER_RETRIES_MAX: Final = 10
"""How many times in a row a pooled producer is asked to retry. This takes librdkafka up to 8 s."""


@dataclass(slots=True)
class _Producer:
    producer_epoch: int
    newest_connection: int
    refusals: int = 0
    refusals_in_a_row: int = 0


class NewestProducerConnections:
    """The newest connection on which each producer has reached one coordinator of this broker.

    Connections are numbered in the order in which the broker accepted them. Only requests with the
    same transactional id, producer id and epoch are compared. Requests with an older epoch pass
    here, because the coordinator rejects them anyway. An entry is kept after its connection closes
    and after the coordinator moves, because a late request can still arrive then.
    """

    __slots__ = ("_producers",)

    def __init__(self) -> None:
        self._producers: OrderedDict[int, _Producer] = OrderedDict()
        """The producers, least recently used first."""

    def admit(self, transactional_id: str, identity: ProducerIdentity, connection: int) -> bool:
        """Record a request's connection.

        Return False if the producer has used a newer connection.
        """
        key = _key(transactional_id, identity)
        producer = self._producers.pop(key, None)
        if producer is None or producer.producer_epoch < identity.producer_epoch:
            producer = _Producer(identity.producer_epoch, connection)
        self._producers[key] = producer
        if len(self._producers) > PRODUCERS_MAX:
            self._producers.popitem(last=False)
        if identity.producer_epoch < producer.producer_epoch:
            return True
        if connection < producer.newest_connection:
            producer.refusals += 1
            producer.refusals_in_a_row += 1
            return False
        producer.newest_connection, producer.refusals_in_a_row = connection, 0
        return True

    def is_pooled(self, transactional_id: str, identity: ProducerIdentity) -> bool:
        """Whether a producer that `admit` has just refused keeps returning to older connections."""
        return self._producers[_key(transactional_id, identity)].refusals > REFUSALS_BEFORE_POOLED

    def is_stuck(self, transactional_id: str, identity: ProducerIdentity) -> bool:
        """Whether the retries of a producer that `admit` has just refused keep missing its newest
        connection. The pool may have dropped that connection, or prefer another one."""
        return (
            self._producers[_key(transactional_id, identity)].refusals_in_a_row
            > POOLED_PRODUCER_RETRIES_MAX
        )


def _key(transactional_id: str, identity: ProducerIdentity) -> int:
    # ACLs are granted per transactional id, so the id is part of the key: a client cannot affect
    # the entry of an id that it may not use. The key is a hash, because an id may have 32 KiB.
    return hash((transactional_id, identity.producer_id))
