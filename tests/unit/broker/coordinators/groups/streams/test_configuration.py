"""The numbers of partitions and tasks that follow from a topology and the cluster's topics."""

from __future__ import annotations

import pytest

from broker.coordinators.groups.streams.configuration import (
    ConfiguredTopology,
    Status,
    configure_topology,
)
from broker.coordinators.groups.streams.topology import StreamsInternalTopic, Subtopology, Topology
from tests.support.coordinators.streams_driver import TOPOLOGY, view_of


def missing(configuration: ConfiguredTopology) -> dict[str, int]:
    return {topic.name: topic.partition_count for topic in configuration.missing}


def joining(*names: str, fixed: int = 0) -> Topology:
    """`a` is repartitioned to `x`, and `b` to `y`. A third subtopology joins `names`."""
    repartitioned = (StreamsInternalTopic("x", fixed), StreamsInternalTopic("y"))
    parts = (
        Subtopology("0", ("a",), repartition_sinks=("x",)),
        Subtopology("1", ("b",), repartition_sinks=("y",)),
        Subtopology("2", ("c", "d"), repartitioned, (), (StreamsInternalTopic("log"),), (names,)),
    )
    return Topology(0, parts)


def test_tasks_exist_only_when_all_topics_do() -> None:
    waiting = configure_topology(TOPOLOGY, view_of(t=3, keyed=3))
    assert (missing(waiting), waiting.task_counts) == ({"log": 3}, {})
    ready = configure_topology(TOPOLOGY, view_of(t=3, keyed=3, log=3))
    assert (ready.problem, ready.task_counts) == (None, {"0": 3, "1": 3})
    assert ready == configure_topology(TOPOLOGY, view_of(t=3, keyed=3, log=3, unrelated=1))


@pytest.mark.parametrize(
    ("topology", "counts"),
    [
        (joining("c"), {"x": 2, "y": 5, "log": 5}),
        (joining("x", "y"), {"x": 5, "y": 5, "log": 5}),
        (joining("x", "y", fixed=1), {"x": 1, "y": 1, "log": 4}),
        (joining("c", "x", "y"), {"x": 3, "y": 3, "log": 4}),
    ],
)
def test_repartition_topics_adapt_to_a_join(topology: Topology, counts: dict[str, int]) -> None:
    assert missing(configure_topology(topology, view_of(a=2, b=5, c=3, d=4))) == counts


@pytest.mark.parametrize(
    ("topology", "topics", "detail"),
    [
        (joining("c", "d"), {}, "c has 3, d has 4"),
        (joining("c", "x", fixed=7), {}, "c has 3, x has 7"),
        (TOPOLOGY, {"t": 3, "keyed": 2}, "keyed has different number of partitions: expected 3"),
        (TOPOLOGY, {"t": 3, "log": 4}, "partitions: expected 3, found 4"),
        (TOPOLOGY, {"t": 5_001}, "10002 tasks"),
    ],
)
def test_wrong_partitions_are_named_and_nothing_is_created(
    topology: Topology, topics: dict[str, int], detail: str
) -> None:
    found = configure_topology(topology, view_of(a=2, b=5, c=3, d=4, **topics))
    assert found.problem is not None
    assert found.problem[0] is Status.INCORRECTLY_PARTITIONED_TOPICS
    assert detail in found.problem[1]
    assert not found.missing


def test_the_largest_number_spreads_through_a_loop() -> None:
    """A foreign-key join sends records to another subtopology, which sends others back."""
    parts = (
        Subtopology("0", ("a",), (StreamsInternalTopic("back"),), ("forth",)),
        Subtopology("1", ("b",), (StreamsInternalTopic("forth"),), ("back",)),
    )
    assert missing(configure_topology(Topology(0, parts), view_of(a=2, b=6))) == {
        "back": 6,
        "forth": 6,
    }


def test_a_source_that_is_a_changelog_keeps_its_partitions() -> None:
    part = Subtopology("0", ("a", "b"), changelogs=(StreamsInternalTopic("a"),))
    assert configure_topology(Topology(0, (part,)), view_of(a=2, b=6)).task_counts == {"0": 6}
