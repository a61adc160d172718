from __future__ import annotations

from collections import defaultdict
from typing import Any

import pytest

from broker.shares.delivery.acknowledgements import (
    Acknowledgement,
    AcknowledgeType,
)
from broker.shares.delivery.machine import RecordCounts, ShareDeliveryMachine
from broker.shares.delivery.rules import ShareGroupRules
from broker.shares.delivery.runs import OVERSHOOT_RECORDS_MAX

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType

RULES = ShareGroupRules(in_flight_records_max=100)


def take(
    machine: ShareDeliveryMachine, count: int, log_end: int = 10**9, *, is_strict: bool = True
) -> Any:
    """Acquire from a log with a single batch."""
    offer = machine.offer(count, RULES)
    log = [(0, log_end - 1, True)]
    return [] if offer is None else machine.acquire("a", offer, log, RULES, 0, is_strict=is_strict)


def settle(machine: ShareDeliveryMachine, ranges: Any, outcome: AcknowledgeType) -> None:
    machine.acknowledge("a", [Acknowledgement(*one[:2], outcome) for one in ranges], RULES, 0)
    machine.on_written(machine.begin_write())


@pytest.mark.parametrize("poison", [0, 37, 79])
def test_a_record_that_fails_its_whole_delivery_reaches_the_limit_alone(poison: int) -> None:
    machine = ShareDeliveryMachine(0, (), RULES, RecordCounts())
    sizes = []
    while ranges := take(machine, 500, log_end=80, is_strict=False):
        fails = any(first <= poison <= last for first, last, _ in ranges)
        if fails:
            sizes.append(sum(last - first + 1 for first, last, _ in ranges))
        settle(machine, ranges, RELEASE if fails else ACCEPT)
    assert sizes == [80, 80, 80, 40, 1]
    assert (machine.counts.accepted, machine.counts.past_limit) == (79, 1)


def test_the_portions_of_failing_records_halve_once_for_each_failure() -> None:
    rules = ShareGroupRules(delivery_count_limit=10)
    machine = ShareDeliveryMachine(0, (), rules, RecordCounts())
    sizes: defaultdict[int, set[int]] = defaultdict(set)
    while offer := machine.offer(512, rules):
        if not (ranges := machine.acquire("a", offer, [(0, 511, True)], rules, 0, is_strict=False)):
            break
        ((first, last, delivery_count),) = ranges
        sizes[delivery_count].add(last - first + 1)
        machine.acknowledge("a", [Acknowledgement(first, last, RELEASE)], rules, 0)
        machine.on_written(machine.begin_write())
    assert [*sizes.values()] == [*[{512}] * 5, {256}, {128}, {64}, {32}, {1}]
    assert machine.counts.past_limit == 512


@pytest.mark.parametrize(("accepted", "new"), [(10, [(11, 19, 1)]), (11, [])])
def test_a_redelivery_passes_a_bounded_number_of_finished_records(
    accepted: int, new: list[tuple[int, int, int]]
) -> None:
    machine = ShareDeliveryMachine(0, (), RULES, RecordCounts())
    take(machine, 1 + accepted)
    settle(machine, [(1, accepted)], ACCEPT)
    settle(machine, [(0, 0)], RELEASE)
    assert take(machine, 10) == [(0, 0, 2), *new]


def test_a_slow_record_neither_stalls_the_partition_nor_makes_it_grow() -> None:
    machine = ShareDeliveryMachine(0, (), RULES, RecordCounts())
    take(machine, 1)
    for _ in range(100):
        settle(machine, take(machine, 500), ACCEPT)
    assert (machine.counts.accepted, len(machine.runs)) == (9_900, 2)


def test_mixed_outcomes_behind_a_slow_record_are_bounded() -> None:
    machine = ShareDeliveryMachine(0, (), RULES, RecordCounts())
    slow = take(machine, 1)
    for outcome in (ACCEPT, REJECT) * 100:
        settle(machine, take(machine, 1), outcome)
    assert len(machine.runs) == 100
    settle(machine, slow, ACCEPT)
    assert take(machine, 1) == [(100, 100, 1)]


def test_a_huge_batch_is_not_acquired_whole() -> None:
    machine = ShareDeliveryMachine(0, (), RULES, RecordCounts())
    assert take(machine, 500, is_strict=False) == [(0, 99 + OVERSHOOT_RECORDS_MAX, 1)]
    assert take(machine, 500, is_strict=False) == []


def test_records_that_are_accepted_in_order_write_only_the_start_offset() -> None:
    machine = ShareDeliveryMachine(0, (), RULES, RecordCounts())
    take(machine, 50)
    machine.acknowledge("a", [Acknowledgement(0, 39, ACCEPT)], RULES, 0)
    assert machine.begin_write()[1:] == (40, [])
