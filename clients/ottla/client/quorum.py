"""Describes the controller quorum, and adds and removes its voters (KIP-853)."""

from __future__ import annotations

from collections.abc import Sequence

from ottla.client.connections.cluster import Change, Cluster
from ottla.client.errors import check_code
from ottla.client.model import QuorumDescription, QuorumReplica
from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import NIL_UUID, Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import describe_quorum_request as asked
from ottla.protocol.messages.add_raft_voter_request import AddRaftVoterRequest, Listener
from ottla.protocol.messages.add_raft_voter_response import AddRaftVoterResponse
from ottla.protocol.messages.describe_quorum_response import DescribeQuorumResponse, ReplicaState
from ottla.protocol.messages.remove_raft_voter_request import RemoveRaftVoterRequest
from ottla.protocol.messages.remove_raft_voter_response import RemoveRaftVoterResponse

_DESCRIBE_QUORUM_REQUEST = asked.DescribeQuorumRequest(
    [asked.TopicData("__cluster_metadata", [asked.PartitionData(0)])]
)


def describe_quorum(cluster: Cluster) -> QuorumDescription:
    """Return the state of the quorum, as its leader knows it."""

    def attempt() -> QuorumDescription:
        response = cluster.ask(
            ApiKey.DESCRIBE_QUORUM, _DESCRIBE_QUORUM_REQUEST, DescribeQuorumResponse
        )
        check_code(response.error_code, "the quorum", response.error_message)
        partition = response.topics[0].partitions[0]
        check_code(partition.error_code, "the quorum", partition.error_message)
        ends = [voter.log_end_offset for voter in partition.current_voters]
        return QuorumDescription(
            leader_id=partition.leader_id,
            leader_epoch=partition.leader_epoch,
            high_watermark=partition.high_watermark,
            voters=_to_quorum_replicas(partition.current_voters, max(ends, default=0)),
            observers=_to_quorum_replicas(partition.observers, partition.high_watermark),
            listeners={
                node.node_id: {
                    listener.name: str(Address(listener.host, listener.port))
                    for listener in node.listeners
                }
                for node in response.nodes
            },
        )

    return cluster.retry("describing the quorum", attempt)


def add_voter(
    cluster: Cluster,
    node_id: int,
    directory_id: Uuid,
    raft: tuple[str, int],
    internal: tuple[str, int] | None,
    timeout_ms: int,
) -> None:
    """Add a voter. Return once the new set of voters is committed.

    `raft` and `internal` are the host and port of the node's two listeners.
    """
    listeners = [Listener("RAFT", *raft)]
    if internal is not None:
        listeners.append(Listener("INTERNAL", *internal))
    request = AddRaftVoterRequest(None, timeout_ms, node_id, directory_id, listeners)
    change = Change(cluster, ErrorCode.DUPLICATE_VOTER)

    def attempt() -> None:
        response = change.ask(ApiKey.ADD_RAFT_VOTER, request, AddRaftVoterResponse)
        # After a lost response, DUPLICATE_VOTER may mean that the first attempt succeeded. It may
        # also mean that the node is a voter with another directory id, so check the id.
        if not (
            change.was_made(response.error_code)
            and _voter_directory_ids(cluster).get(node_id) == directory_id
        ):
            check_code(response.error_code, f"node {node_id}", response.error_message)

    cluster.retry("adding a voter", attempt)


def remove_voter(cluster: Cluster, node_id: int, directory_id: Uuid | None) -> None:
    """Remove a voter, and return once the new set of voters is committed.

    If `directory_id` is None, any directory matches.
    """
    request = RemoveRaftVoterRequest(None, node_id, directory_id or NIL_UUID)
    # After a lost response, VOTER_NOT_FOUND may mean that the first attempt succeeded.
    change = Change(cluster, ErrorCode.VOTER_NOT_FOUND)

    def attempt() -> None:
        response = change.ask(ApiKey.REMOVE_RAFT_VOTER, request, RemoveRaftVoterResponse)
        if not change.was_made(response.error_code) or node_id in _voter_directory_ids(cluster):
            check_code(response.error_code, f"node {node_id}", response.error_message)

    cluster.retry("removing a voter", attempt)


def _voter_directory_ids(cluster: Cluster) -> dict[int, Uuid | None]:
    """Return the directory id of each voter.

    A user who may change voters may also describe the quorum.
    """
    return {voter.node_id: voter.directory_id for voter in describe_quorum(cluster).voters}


def _to_quorum_replicas(states: Sequence[ReplicaState], end: int) -> tuple[QuorumReplica, ...]:
    """Convert the replicas' states, sorted by id. Each lag is measured from the offset `end`."""
    return tuple(
        QuorumReplica(
            node_id=state.replica_id,
            directory_id=None
            if state.replica_directory_id == NIL_UUID
            else state.replica_directory_id,
            log_end_offset=state.log_end_offset if state.log_end_offset >= 0 else None,
            lag=max(end - state.log_end_offset, 0) if state.log_end_offset >= 0 else None,
            last_fetch_timestamp_ms=_none_if_negative(state.last_fetch_timestamp),
            last_caught_up_timestamp_ms=_none_if_negative(state.last_caught_up_timestamp),
        )
        for state in sorted(states, key=lambda state: state.replica_id)
    )


def _none_if_negative(timestamp_ms: int) -> int | None:
    return timestamp_ms if timestamp_ms >= 0 else None
