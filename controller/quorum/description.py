"""The state of the quorum as operators see it (KIP-595, DescribeQuorum)."""

from __future__ import annotations

from controller.quorum.metadata_log import QuorumDescription, QuorumReplica
from ottla.core.identifiers import Uuid
lazy from controller.quorum.engine import RaftEngine


def describe_quorum(engine: RaftEngine) -> QuorumDescription:
    """Return the quorum as this voter sees it. Call this on the quorum's thread."""
    voters = engine.voter_set()
    learner = engine.members.learner
    return QuorumDescription(
        leader_id=engine.leader_id(),
        term=engine.raft.current_term,
        high_watermark=engine.raft.commit_index + 1,
        voters=tuple(
            _describe_replica(engine, voter_id, voters.voters[voter_id].directory_id)
            for voter_id in voters.ids
        ),
        observers=()
        if learner is None
        else (_describe_replica(engine, learner[0], learner[1].directory_id),),
        voter_set=voters,
    )


def _describe_replica(engine: RaftEngine, node_id: int, directory_id: Uuid | None) -> QuorumReplica:
    match_index = engine.match_index(node_id)
    return QuorumReplica(
        node_id, directory_id, match_index + 1 if match_index else -1, engine.silent_ms(node_id)
    )
