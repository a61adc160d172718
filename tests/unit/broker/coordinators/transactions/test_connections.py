"""Which connections of a producer count as replaced (tests/SAFETY.md, rule 57)."""

from __future__ import annotations

import itertools
import random

import pytest

from broker.coordinators.transactions import connections as module
from broker.coordinators.transactions.connections import NewestProducerConnections
from broker.coordinators.transactions.requests import ProducerIdentity

PRODUCER = ProducerIdentity(7, 3)


def test_a_connection_is_replaced_once_its_producer_has_used_a_newer_one() -> None:
    connections = NewestProducerConnections()
    admitted = [connections.admit("x", PRODUCER, number) for number in (2, 2, 5, 2, 1, 5)]
    assert admitted == [True, True, True, False, False, True]


@pytest.mark.parametrize(
    ("transactional_id", "other"),
    [
        ("y", PRODUCER),
        ("x", ProducerIdentity(8, 3)),
        ("x", ProducerIdentity(7, 2)),
        ("x", ProducerIdentity(7, 4)),
    ],
)
def test_other_producers_are_not_compared(transactional_id: str, other: ProducerIdentity) -> None:
    connections = NewestProducerConnections()
    assert connections.admit("x", PRODUCER, 5)
    assert connections.admit(transactional_id, other, 1)
    assert connections.admit(transactional_id, other, 9)
    assert connections.admit("x", PRODUCER, 5)


def test_a_fenced_producer_does_not_end_the_protection_of_its_successor() -> None:
    connections = NewestProducerConnections()
    connections.admit("x", PRODUCER, 5)
    connections.admit("x", ProducerIdentity(7, 2), 9)
    assert not connections.admit("x", PRODUCER, 4)


def test_the_producer_that_was_silent_longest_is_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "PRODUCERS_MAX", 2)
    connections = NewestProducerConnections()
    for transactional_id in "abac":
        connections.admit(transactional_id, PRODUCER, 5)
    assert [connections.admit(one, PRODUCER, 1) for one in "acb"] == [False, False, True]


@pytest.mark.parametrize("size", [2, 8])
def test_a_request_through_a_pool_fails_less_often_than_the_pool_has_connections(size: int) -> None:
    connections, rng, numbers = NewestProducerConnections(), random.Random(size), itertools.count()
    pool = [next(numbers) for _ in range(size)]
    for _ in range(1_000):
        failures = 0
        while not connections.admit("x", PRODUCER, pool[index := rng.randrange(size)]):
            pool[index] = next(numbers)
            failures += 1
        assert failures < size
