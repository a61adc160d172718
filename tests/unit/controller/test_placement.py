from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from controller.generated import metadata_pb2 as pb
from controller.partitions.placement import UsableBroker, place_evenly, place_replicas
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.cluster_states import Cluster

Layout = list[tuple[int, ...]]


def place(
    brokers: list[UsableBroker],
    partitions: int,
    factor: int,
    *,
    existing: Iterable[tuple[int, ...]] = (),
    seed: int = 0,
) -> Layout:
    return place_evenly(
        brokers,
        existing=list(existing),
        partition_count=partitions,
        replication_factor=factor,
        seed=seed,
    )


def replica_spread(layout: Layout, broker_ids: Iterable[int]) -> int:
    """The difference between the most and the fewest replicas that one of the brokers has."""
    held = Counter(broker_id for replicas in layout for broker_id in replicas)
    counts = [held[broker_id] for broker_id in broker_ids]
    return max(counts) - min(counts)


def leader_spread(layout: Layout, broker_ids: Iterable[int]) -> int:
    return replica_spread([replicas[:1] for replicas in layout], broker_ids)


def brokers(racks: str) -> list[UsableBroker]:
    """One broker per letter, which names its rack; a dot is no rack, upper case is fenced."""
    return [
        UsableBroker(number, None if rack in ".:" else rack.lower(), rack.islower() or rack == ".")
        for number, rack in enumerate(racks, 1)
    ]


@st.composite
def clusters(draw: st.DrawFn) -> tuple[list[UsableBroker], int]:
    found = [
        UsableBroker(number, draw(st.sampled_from([None, "a", "b", "c"])), draw(st.booleans()))
        for number in range(draw(st.integers(1, 9)))
    ]
    found[0] = UsableBroker(found[0].broker_id, found[0].rack, True)
    return found, draw(st.integers(1, len(found)))


@given(clusters(), st.integers(1, 40), st.integers(0, 40), st.integers(0, 2**63))
def test_every_partition_is_well_placed(
    cluster: tuple[list[UsableBroker], int], partitions: int, first: int, seed: int
) -> None:
    found, factor = cluster
    live = {b.broker_id for b in found if b.live}
    layout = place(found, first, factor, seed=seed // 2)
    layout += place(found, partitions, factor, existing=layout, seed=seed)
    assert len(layout) == first + partitions
    for replicas in layout:
        assert len(set(replicas)) == factor
        assert replicas[0] in live
        # Fenced brokers are taken only when the live ones do not suffice, and come last.
        assert [r in live for r in replicas] == sorted((r in live for r in replicas), reverse=True)
        assert sum(r in live for r in replicas) == min(factor, len(live))
    assert leader_spread(layout, live) <= 1


@given(clusters(), st.integers(0, 2**63))
def test_replicas_are_spread_over_racks(cluster: tuple[list[UsableBroker], int], seed: int) -> None:
    found, factor = cluster
    racks = {b.broker_id: b.rack for b in found if b.live and b.rack is not None}
    if any(b.rack is None for b in found):
        return
    for replicas in place(found, 12, factor, seed=seed):
        used = Counter(racks[r] for r in replicas if r in racks)
        of_live = min(factor, len(racks))
        assert len(used) == min(of_live, len(set(racks.values())))
        # No rack has two more than another one that has live brokers to spare.
        sizes = Counter(racks.values())
        for rack, size in sizes.items():
            if used[rack] < size:
                assert max(used.values()) - used[rack] <= 1


EQUAL_RACKS = ["...", ".......", "aaaa", "abab", "abbacc", "aaabbb", "abcdabcd", "aaaabbbbcccc"]
UNEQUAL_RACKS = ["aab", "aaabbbc", "aaaabbcc", "aaaaabc", "abbcccdddd"]


@pytest.mark.slow
@pytest.mark.parametrize("racks", EQUAL_RACKS)
def test_equal_racks_get_equal_shares_of_full_turns_also_after_growth(racks: str) -> None:
    source, broker_ids = random.Random(racks), range(1, len(racks) + 1)
    for _ in range(100):
        factor = source.randint(1, min(5, len(racks)))
        layout: Layout = []
        for _ in range(3):
            count, seed = len(racks) * source.randint(1, 4), source.getrandbits(63)
            layout += place(brokers(racks), count, factor, existing=layout, seed=seed)
            assert replica_spread(layout, broker_ids) == leader_spread(layout, broker_ids) == 0


@pytest.mark.slow
@pytest.mark.parametrize("racks", EQUAL_RACKS + UNEQUAL_RACKS)
def test_comparable_brokers_differ_by_one_leader_and_rarely_by_more_than_one_replica(
    racks: str,
) -> None:
    """A broker in a small rack must have more replicas, so it is compared only within its rack."""
    source, found = random.Random(racks), brokers(racks)
    everybody = [broker.broker_id for broker in found]
    groups = [[b.broker_id for b in found if b.rack == rack] for rack in {b.rack for b in found}]
    spreads: Counter[int] = Counter()
    for _ in range(200):
        count, factor = source.randint(1, 50), source.randint(1, min(5, len(racks)))
        layout = place(found, count, factor, seed=source.getrandbits(63))
        assert leader_spread(layout, everybody) <= 1
        compared = [everybody] if racks in EQUAL_RACKS else groups
        spreads[max(replica_spread(layout, group) for group in compared)] += 1
    # Only single followers move, so a difference of two remains if no single move can lower it.
    assert max(spreads) <= 2
    assert spreads[2] <= 2


def test_partitions_that_are_added_one_by_one_fill_the_emptiest_brokers() -> None:
    layout: Layout = []
    for seed in range(60):
        layout += place(brokers("abbacc"), 1, 3, existing=layout, seed=seed)
        assert leader_spread(layout, range(1, 7)) <= 1
        assert replica_spread(layout, range(1, 7)) <= 2


def created(cluster: Cluster, name: str, count: int, seed: int = 0) -> Layout:
    topic = pb.NewTopic(name=name, partition_count=count, replication_factor=3, topic_id=b"t" * 16)
    cluster.do(create_topics=pb.CreateTopics(topics=[topic], placement_seed=seed))
    return layout_of(cluster)


def layout_of(cluster: Cluster) -> Layout:
    return [partition.replicas for partition in cluster.state.topics[b"t" * 16].partitions]


def on_three_racks(level: int) -> Cluster:
    cluster = Cluster(level=level)
    for broker in brokers("abbacc"):
        cluster.start(broker.broker_id, rack=broker.rack)
    return cluster


@pytest.mark.parametrize("seed", range(20))
def test_six_brokers_on_three_racks_share_18_and_then_36_partitions_equally(seed: int) -> None:
    cluster = on_three_racks(29)
    first = created(cluster, "t", 18, seed)
    more = pb.NewPartitions(name="t", count=36)
    cluster.do(create_partitions=pb.CreatePartitions(topics=[more], placement_seed=seed + 100))
    assert len(layout_of(cluster)) == 36
    for layout in (first, layout_of(cluster)):
        assert replica_spread(layout, range(1, 7)) == leader_spread(layout, range(1, 7)) == 0
        assert all(len({cluster.state.brokers[r].rack for r in one}) == 3 for one in layout)


@pytest.mark.parametrize("seed", range(5))
def test_below_level_29_the_walk_alone_decides(seed: int) -> None:
    walked = place_replicas(
        brokers("abbacc"), first_partition=0, partition_count=18, replication_factor=3, seed=seed
    )
    assert created(on_three_racks(28), "t", 18, seed) == walked


@pytest.mark.parametrize(
    ("name", "level", "preferred"),
    [("__consumer_offsets", 29, 4), ("__consumer_offsets", 28, 0), ("orders", 29, 0)],
)
def test_a_broker_that_is_down_gets_its_share_of_the_coordinators(
    name: str, level: int, preferred: int
) -> None:
    cluster = Cluster(3, level=level)
    cluster.fence(3)
    assert [replicas[0] for replicas in created(cluster, name, 12)].count(3) == preferred
    for partition in cluster.state.topics[b"t" * 16].partitions:
        assert sorted(partition.isr) == [1, 2]
        assert partition.leader_id in partition.isr


def test_the_load_of_a_dead_broker_is_shared() -> None:
    layout = place(brokers("......"), 60, 2)
    successors = Counter(replicas[1] for replicas in layout if replicas[0] == 1)
    assert len(successors) == 5


def test_the_seed_decides_where_to_begin() -> None:
    firsts = {place(brokers("......"), 1, 3, seed=seed)[0] for seed in range(40)}
    assert len({replicas[0] for replicas in firsts}) == 6


def test_more_replicas_than_brokers_are_refused_with_both_numbers() -> None:
    with pytest.raises(ProtocolError, match="3 cannot be reached because only 2") as error:
        place(brokers(".."), 1, 3)
    assert error.value.code == ErrorCode.INVALID_REPLICATION_FACTOR


def test_without_a_live_broker_nothing_is_placed() -> None:
    with pytest.raises(ProtocolError, match="no broker is live") as error:
        place(brokers("AB"), 1, 1)
    assert error.value.code == ErrorCode.INVALID_REPLICATION_FACTOR
