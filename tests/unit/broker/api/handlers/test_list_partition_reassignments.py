from __future__ import annotations

from typing import cast

from broker.api.handlers import list_partition_reassignments
from controller.generated import metadata_pb2 as pb
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_partition_reassignments_request import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsTopics,
)
from ottla.protocol.messages.list_partition_reassignments_response import (
    ListPartitionReassignmentsResponse,
)
from tests.support.broker.fake_broker import FakeBroker
from tests.support.controller.cluster_states import Cluster

Ongoing = dict[tuple[str, int], tuple[list[int], list[int], list[int]]]


def call(fake_broker: FakeBroker, topics: list[ListPartitionReassignmentsTopics] | None) -> Ongoing:
    """(replicas, adding, removing) by partition."""
    cluster = Cluster(4)
    cluster.topic("t", [1, 2, 3], [1, 2, 3])
    cluster.topic("u", [3, 2, 1])
    cluster.topic("still", [3, 2, 1])
    cluster.do(
        reassign_partitions=pb.ReassignPartitions(
            partitions=[
                pb.Reassignment(
                    partition=pb.PartitionName(topic=topic, index=index),
                    target=pb.ReplicaAssignment(replicas=[4, 1, 2]),
                )
                for topic, index in (("t", 1), ("u", 0))
            ],
            replication_factor_may_change=True,
        )
    )
    fake_broker.metadata.state = cluster.state
    context = fake_broker.context(ApiKey.LIST_PARTITION_REASSIGNMENTS, 0)
    asked = ListPartitionReassignmentsRequest(topics=topics)
    reply = list_partition_reassignments.handle(fake_broker.services, context, asked)
    response = ListPartitionReassignmentsResponse.decode(
        cast(ListPartitionReassignmentsResponse, reply).encode(0), 0
    )
    return {
        (topic.name, p.partition_index): (p.replicas, p.adding_replicas, p.removing_replicas)
        for topic in response.topics
        for p in topic.partitions
    }


def test_all_that_are_under_way(fake_broker: FakeBroker) -> None:
    assert call(fake_broker, None) == {
        ("t", 1): ([4, 1, 2, 3], [4], [3]),
        ("u", 0): ([4, 1, 2, 3], [4], [3]),
    }


def test_only_what_is_asked_for_and_exists(fake_broker: FakeBroker) -> None:
    asked = [
        ListPartitionReassignmentsTopics("t", [0, 1, 7]),
        ListPartitionReassignmentsTopics("still", [0]),
        ListPartitionReassignmentsTopics("nope", [0]),
    ]
    assert list(call(fake_broker, asked)) == [("t", 1)]
