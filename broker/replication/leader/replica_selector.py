"""Chooses the replica from which a consumer should read (KIP-392).

A candidate must be in sync, be in the consumer's rack, and have the fetch offset. The leader is
chosen if it is a candidate, or if there are no candidates. Otherwise the candidate with the highest
log end offset is chosen.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

RACK_AWARE = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
"""The only supported replica.selector.class. Without it, consumers read from leaders."""


@dataclass(frozen=True, slots=True)
class ReadableReplica:
    """A replica that a consumer can reach, with its offset range [start, end)."""

    broker_id: int
    rack: str | None
    log_start_offset: int
    log_end_offset: int


def preferred_replica(
    rack: str, fetch_offset: int, leader_id: int, replicas: Iterable[ReadableReplica]
) -> int | None:
    """Return the follower to read from, or None to stay with the leader."""
    candidates = [
        replica
        for replica in replicas
        if replica.rack == rack
        and replica.log_start_offset <= fetch_offset <= replica.log_end_offset
    ]
    if not candidates or any(replica.broker_id == leader_id for replica in candidates):
        return None
    best = max(candidates, key=lambda replica: (replica.log_end_offset, -replica.broker_id))
    return best.broker_id
