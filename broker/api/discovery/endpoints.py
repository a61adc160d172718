"""The brokers that responses report to a client, and their addresses.

Responses report only live brokers, which are registered, not fenced and not stopping (departures.py
has the exceptions). Each broker's address is taken from the listener with the same name as the one
that received the request, since the client may be unable to reach other listeners.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from ottla.core.identifiers import Uuid
lazy from controller.metadata.state import BrokerRegistration, ClusterState

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from controller.metadata.state import Endpoint


@dataclass(frozen=True, slots=True)
class LeaderHint:
    """The leader of a partition in committed metadata (KIP-951)."""

    leader_id: int
    leader_epoch: int
    endpoint: Endpoint | None
    rack: str | None


def has_left(broker: BrokerRegistration) -> bool:
    """Whether the broker is fenced, or has handed over its partitions in order to stop.

    A stopping broker closes its port once all brokers know of the handover. It is fenced only
    later, after an election if its node was the active controller.
    """
    return broker.fenced or broker.in_controlled_shutdown


def live_endpoint(state: ClusterState, broker_id: int, listener_name: str) -> Endpoint | None:
    """Return the endpoint of a live broker on the listener.

    Returns None if the broker is not alive or has no such listener.
    """
    broker = state.brokers.get(broker_id)
    if broker is None or has_left(broker):
        return None
    return registered_endpoint(state, broker_id, listener_name)


def registered_endpoint(state: ClusterState, broker_id: int, listener_name: str) -> Endpoint | None:
    """Return the endpoint of a registered broker on the listener, even if the broker is fenced."""
    broker = state.brokers.get(broker_id)
    for endpoint in broker.endpoints if broker is not None else ():
        if endpoint.name == listener_name:
            return endpoint
    return None


def advertised_controller_id(state: ClusterState, listener_name: str) -> int:
    """Return the broker to which clients send admin requests, or -1 if no broker is alive.

    Every broker forwards these requests to the active controller. The result is the active
    controller's node if that is a live broker, or else the live broker with the lowest id. It is
    never a node without a broker, since clients cannot connect to it.
    """
    active = state.controller_id
    if active is not None and live_endpoint(state, active, listener_name) is not None:
        return active
    for broker_id in sorted(state.brokers):
        if live_endpoint(state, broker_id, listener_name) is not None:
            return broker_id
    return -1


def leader_hint(
    state: ClusterState, listener_name: str, topic: str | Uuid, index: int
) -> LeaderHint | None:
    """Return a partition's current leader, for a client that sent its request to the wrong broker.

    Returns None if the partition is unknown or has no leader.
    """
    topic_id = state.topic_ids.get(topic) if isinstance(topic, str) else topic
    partition = None if topic_id is None else state.partition(topic_id, index)
    if partition is None or partition.leader_id is None:
        return None
    broker = state.brokers.get(partition.leader_id)
    return LeaderHint(
        partition.leader_id,
        partition.leader_epoch,
        live_endpoint(state, partition.leader_id, listener_name),
        broker.rack if broker is not None else None,
    )
