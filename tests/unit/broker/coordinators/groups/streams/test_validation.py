"""Which topologies a member may send."""

from __future__ import annotations

from typing import Any

import pytest

from broker.coordinators.groups.streams import records
from broker.coordinators.groups.streams.records import TopologyRecord
from broker.coordinators.groups.streams.validation import checked_topology
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.streams_group_heartbeat_request import (
    CopartitionGroup,
    KeyValue,
    Subtopology,
    TopicInfo,
    Topology,
)

LARGE = [KeyValue(str(number), "x" * 30_000) for number in range(20)]


def one(**fields: Any) -> list[Subtopology]:
    return [Subtopology(**{"subtopology_id": "0", "source_topics": ["t"], **fields})]


@pytest.mark.parametrize(
    ("parts", "text"),
    [
        (one(source_topics=[]), "reads no topic"),
        (one(source_topics=["a b"]), "not a valid topic name"),
        (one(repartition_sink_topics=["__consumer_offsets"]), "internal topic"),
        (one(state_changelog_topics=[TopicInfo("__share_group_state")]), "internal topic"),
        (one(state_changelog_topics=[TopicInfo("log", 3)]), "must not set"),
        (one(state_changelog_topics=[TopicInfo("log")] * 2), "changelog topic .* more than once"),
        (one(state_changelog_topics=[TopicInfo("log", 0, 0, LARGE)]), "524288 bytes"),
        (one(repartition_source_topics=[TopicInfo("r")]), "no source topic leads to"),
        (one(repartition_source_topics=[TopicInfo("r", -2)]), "1 to 10000 partitions"),
        (one(repartition_source_topics=[TopicInfo("r", 10_001)]), "1 to 10000 partitions"),
        (one(copartition_groups=[CopartitionGroup([-1])]), "index -1"),
        (one(copartition_groups=[CopartitionGroup([0], [], [0])]), "index 0"),
        (one(subtopology_id="x" * 129), "128 bytes"),
        (one(source_topics=["t"] * 10_001), "10000 topics"),
        (one() + one(source_topics=["u"]), "subtopology .* more than once"),
        (one() + one(subtopology_id="1"), "input topic .* more than once"),
        (one() * 1_001, "1000 subtopologies"),
    ],
)
def test_an_invalid_topology_is_rejected(parts: list[Subtopology], text: str) -> None:
    with pytest.raises(ProtocolError, match=text) as raised:
        checked_topology(Topology(0, parts))
    assert raised.value.code is ErrorCode.STREAMS_INVALID_TOPOLOGY


def test_a_pattern_is_rejected_with_the_remedy() -> None:
    with pytest.raises(ProtocolError, match="protocol=classic"):
        checked_topology(Topology(0, one(source_topic_regex=["t.*"])))


def test_the_order_of_topics_does_not_matter_and_the_record_keeps_joins() -> None:
    def joined(sources: list[str]) -> Topology:
        join = CopartitionGroup([sources.index("b")], [], [0])
        keyed = TopicInfo("r", 2, 3, [KeyValue("retention.ms", "-1")])
        parts = one(
            source_topics=sources, repartition_source_topics=[keyed], copartition_groups=[join]
        )
        return Topology(4, parts)

    topology = checked_topology(joined(["b", "a"]))
    assert topology == checked_topology(joined(["a", "b"]))
    assert topology.subtopologies[0].copartitioned == (("b", "r"),)
    assert (
        records.RECORD_FORMAT.decode(
            *records.RECORD_FORMAT.encode(TopologyRecord("g", topology))
        ).value
        == topology
    )
