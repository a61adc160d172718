"""A time-out of 0 or less skips the wait for other brokers, not the command.

A secure broker also waits for current metadata before it checks the client's rights.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from ottla.client.connections.connection import Connection
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import alter_partition_reassignments_request as moves
from ottla.protocol.messages.add_raft_voter_request import AddRaftVoterRequest, Listener
from ottla.protocol.messages.add_raft_voter_response import AddRaftVoterResponse
from ottla.protocol.messages.alter_partition_reassignments_response import (
    AlterPartitionReassignmentsResponse,
)
from ottla.protocol.messages.elect_leaders_request import ElectLeadersRequest, TopicPartitions
from ottla.protocol.messages.elect_leaders_response import ElectLeadersResponse
from ottla.protocol.messages.update_features_request import FeatureUpdateKey, UpdateFeaturesRequest
from ottla.protocol.messages.update_features_response import UpdateFeaturesResponse
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, wait_until


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, secure=True, topics=["old:1", "grown:1"]) as cluster:
        yield cluster


def test_topics_are_created_grown_and_deleted_and_a_refusal_is_reported(cluster: Cluster) -> None:
    admin = AdminClient(cluster.client_config)
    futures = {
        **admin.create_topics([NewTopic("new", 1, 1), NewTopic("wide", 1, 9)], operation_timeout=0),
        **admin.create_partitions([NewPartitions("grown", 3)], operation_timeout=0),
        **admin.delete_topics(["old"], operation_timeout=0),
    }
    assert [name for name, one in futures.items() if one.exception(SECONDS_MAX)] == ["wide"]

    def partition_counts() -> dict[str, int]:
        topics = admin.list_topics(timeout=SECONDS_MAX).topics
        return {name: len(topics[name].partitions) for name in futures if name in topics}

    wait_until(lambda: partition_counts() == {"new": 1, "grown": 3})


@pytest.mark.parametrize("timeout_ms", [0, -1])
def test_the_other_commands_return_the_controllers_decision(
    cluster: Cluster, timeout_ms: int
) -> None:
    host, _, port = cluster.bootstrap.partition(":")
    options = ClientOptions.make(SECONDS_MAX, security=cluster.security)
    with closing(Connection.open(Address(host, int(port)), options)) as broker:
        elect = ElectLeadersRequest(0, [TopicPartitions("grown", [0])], timeout_ms)
        (topic,) = broker.request(
            ApiKey.ELECT_LEADERS, elect, ElectLeadersResponse
        ).replica_election_results
        assert topic.partition_result[0].error_code == ErrorCode.ELECTION_NOT_NEEDED

        target = moves.ReassignableTopic("grown", [moves.ReassignablePartition(0, [1])])
        move = moves.AlterPartitionReassignmentsRequest(timeout_ms, topics=[target])
        moved = broker.request(
            ApiKey.ALTER_PARTITION_REASSIGNMENTS, move, AlterPartitionReassignmentsResponse
        )
        assert (moved.error_code, moved.responses[0].partitions[0].error_code) == (0, 0)

        update = UpdateFeaturesRequest(timeout_ms, [FeatureUpdateKey("metadata.version", 999)])
        updated = broker.request(ApiKey.UPDATE_FEATURES, update, UpdateFeaturesResponse)
        assert updated.error_code == ErrorCode.INVALID_UPDATE_VERSION

        add = AddRaftVoterRequest(
            None, timeout_ms, 1, b"1" * 16, [Listener("RAFT", host, int(port))]
        )
        added = broker.request(ApiKey.ADD_RAFT_VOTER, add, AddRaftVoterResponse)
        assert added.error_code == ErrorCode.DUPLICATE_VOTER
