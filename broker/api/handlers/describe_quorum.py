"""DescribeQuorum (key 55), versions 0–2: leader, voters, observers of the metadata log (KIP-595).

1   times when a voter last fetched and was last caught up with the leader (KIP-836)
2   directory ids, addresses of the voters, messages with errors (KIP-853)

In Ottla, voters do not fetch, since the leader sends them the entries that they lack. The time of
the last fetch is the time of the voter's last response to the leader.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_quorum_request import DescribeQuorumRequest
from ottla.protocol.messages.describe_quorum_response import (
    DescribeQuorumResponse,
    Listener,
    Node,
    PartitionData,
    ReplicaState,
    TopicData,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from controller.generated import control_pb2

METADATA_TOPIC: Final = "__cluster_metadata"
CONTROLLER_TIMEOUT_MS: Final = 10_000


async def handle(
    services: BrokerServices, context: RequestContext, request: DescribeQuorumRequest
) -> DescribeQuorumResponse:
    quorum = await await_controller(
        services.controller.voters.describe(CONTROLLER_TIMEOUT_MS), CONTROLLER_TIMEOUT_MS
    )
    now_ms = services.clock.timestamp_ms()
    topics = [
        TopicData(
            topic.topic_name,
            [
                _describe_metadata_log(quorum, now_ms, context.api_version)
                if (topic.topic_name, partition.partition_index) == (METADATA_TOPIC, 0)
                else PartitionData(
                    partition.partition_index,
                    int(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
                    f"only partition 0 of {METADATA_TOPIC} has a quorum",
                )
                for partition in paced(topic.partitions)
            ],
        )
        for topic in request.topics
    ]
    nodes = [
        Node(
            node.node_id,
            [
                Listener(name, address.host, address.port)
                for name, address in (("RAFT", node.raft), ("INTERNAL", node.internal))
                if address.host
            ],
        )
        for node in quorum.nodes
    ]
    return DescribeQuorumResponse(topics=topics, nodes=nodes if context.api_version >= 2 else [])


def _describe_metadata_log(
    quorum: control_pb2.DescribeQuorumResponse, now_ms: int, version: int
) -> PartitionData:
    end = max((voter.log_end_offset for voter in quorum.voters), default=-1)
    return PartitionData(
        partition_index=0,
        leader_id=quorum.leader_id,
        leader_epoch=quorum.leader_epoch,
        high_watermark=quorum.high_watermark,
        current_voters=[_replica_state(voter, end, now_ms, version) for voter in quorum.voters],
        observers=[
            _replica_state(observer, quorum.high_watermark, now_ms, version)
            for observer in quorum.observers
        ],
    )


def _replica_state(
    replica: control_pb2.QuorumReplica, end: int, now_ms: int, version: int
) -> ReplicaState:
    # `silent_ms` is the time since the replica last responded to the leader.
    """Describe a voter or an observer.

    It counts as caught up if its log reaches the offset `end`.
    """
    responded_ms = now_ms - replica.silent_ms if replica.HasField("silent_ms") else -1
    state = ReplicaState(replica.node_id, log_end_offset=replica.log_end_offset)
    if version >= 1:
        state.last_fetch_timestamp = responded_ms
        state.last_caught_up_timestamp = responded_ms if replica.log_end_offset >= end else -1
    if version >= 2:
        state.replica_directory_id = replica.directory_id
    return state


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_QUORUM,
    0,
    2,
    handle,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.CLUSTER),),
)
