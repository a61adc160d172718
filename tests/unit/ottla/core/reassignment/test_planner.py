from __future__ import annotations

import random
from collections import Counter
from dataclasses import replace

import pytest

from ottla.core.errors import ConfigError
from ottla.core.reassignment.planner import Broker, PartitionPlace, Wishes, plan

FILL = Wishes(fill=frozenset({4}))
FOUR = [Broker(b) for b in (1, 2, 3, 4)]


def topic(name: str, sizes: list[int], factor: int = 3, first: int = 0) -> list[PartitionPlace]:
    return [
        PartitionPlace(name, i, tuple((first + i + n) % 3 + 1 for n in range(factor)), size)
        for i, size in enumerate(sizes)
    ]


def planned(places, brokers, wishes) -> list[PartitionPlace]:
    after = {(one.topic, one.index): one.after for one in plan(places, brokers, wishes)}
    return [replace(p, replicas=after.get((p.topic, p.index), p.replicas)) for p in places]


@pytest.mark.parametrize("wishes", [FILL, Wishes()])
@pytest.mark.parametrize("factor", [1, 3])
def test_a_new_broker_gets_its_share_of_each_topic_and_its_leaders(wishes, factor) -> None:
    places = topic("busy", [1000] * 12, factor) + topic("idle", [0] * 48, factor)
    found = planned(places, FOUR, wishes)
    for part in (found[:12], found[12:]):
        assert {*Counter(b for p in part for b in p.replicas).values()} == {len(part) * factor // 4}
        assert {*Counter(p.replicas[0] for p in part).values()} == {len(part) // 4}
    assert plan(found, FOUR, wishes) == []


@pytest.mark.parametrize("factor", [1, 3])
@pytest.mark.parametrize("is_one_topic", [True, False])
@pytest.mark.parametrize("wishes", [FILL, Wishes()])
def test_a_new_broker_gets_its_share_of_uneven_bytes(factor, is_one_topic, wishes) -> None:
    sizes = [*range(500, 1700, 50)] + [0] * 72
    single = [p for n, size in enumerate(sizes) for p in topic(f"t{n}", [size], factor, n)]
    found = planned(topic("t", sizes, factor) if is_one_topic else single, FOUR, wishes)
    own = [p.size_bytes for p in found if 4 in p.replicas]
    assert sum(own) == pytest.approx(sum(sizes) * factor / 4, rel=0.15)
    assert len(own) == pytest.approx(len(sizes) * factor / 4, abs=1)


def test_a_drain_without_space_fails_unless_it_may_be_partial() -> None:
    places, brokers = topic("t", [1000] * 3), [Broker(1), Broker(2), Broker(4, free_bytes=2500)]
    with pytest.raises(ConfigError, match=r"t-2 needs 1.0 kB, .* \(4\) lack the space"):
        plan(places, brokers, Wishes(keep=True))
    assert len(plan(places, brokers, Wishes(keep=True, partial=True))) == 2


@pytest.mark.parametrize("wishes", [FILL, Wishes(), Wishes(keep=True)])
def test_no_plan_overfills_a_broker_or_moves_what_it_must_not(wishes: Wishes) -> None:
    for chance in map(random.Random, range(60)):
        brokers = [
            Broker(b, chance.choice("abc"), chance.randint(0, 3000), is_drained=b == 1)
            for b in range(1, 6)
        ]
        places = [
            PartitionPlace(
                name, i, tuple(chance.sample(range(1, 7), 2)), chance.randint(0, 999), i == 0
            )
            for name in "tuv"
            for i in range(6)
        ]
        changes = plan(places, brokers, replace(wishes, partial=True))
        assert all(one.index and len(one.after) == 2 and 1 not in one.added for one in changes)
        for broker in brokers:
            copied = sum(one.size_bytes for one in changes if broker.broker_id in one.added)
            assert copied <= (broker.free_bytes or 0)
