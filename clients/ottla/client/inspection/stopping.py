"""Checks whether a node can be stopped safely, for example during a rolling restart.

This module collects the cluster's state, with requests that every release supports.
`ottla.core.health.ok_to_stop` evaluates the state, and returns an *obstacle* for each reason not to
stop the node.
"""

from __future__ import annotations

from ottla.client.admin import Admin
from ottla.client.inspection.survey import (
    MIN_ISR,
    hosts_other_topics,
    partition_states,
    topic_settings,
    with_moves,
)
from ottla.client.model import QuorumDescription
from ottla.core.errors import OttlaError
from ottla.core.health.ok_to_stop import Obstacle, VoterState, obstacles_to_stop
from ottla.core.health.steps import Action, manual_step
from ottla.core.machines import node_ids_that_stop_together

_USE_PRIVILEGED_USER_STEP = manual_step(
    Action.CHANGE_CLIENTS, "use a user with Describe and DescribeConfigs on all topics"
)
_HIDDEN_TOPICS_OBSTACLE = Obstacle(
    f"the broker has topics that this user cannot check; {_USE_PRIVILEGED_USER_STEP.text}",
    steps=(_USE_PRIVILEGED_USER_STEP,),
)


def find_obstacles(admin: Admin, node_id: int) -> list[Obstacle]:
    """Return the current reasons not to stop a node together with all brokers on the same machine.

    Raises OttlaError if they cannot be determined.
    """
    voters = voter_states(admin.describe_quorum())
    brokers = admin.describe_cluster(include_fenced=True).brokers
    nodes = {broker.broker_id for broker in brokers} | {voter.node_id for voter in voters}
    if node_id not in nodes:
        listed = ", ".join(map(str, sorted(nodes)))
        raise OttlaError(f"the cluster has no node {node_id}; its nodes are {listed}")
    live_broker_ids = {broker.broker_id for broker in brokers if not broker.fenced}
    # The ids of this node and of the brokers that stop with it.
    machine_node_ids = node_ids_that_stop_together(
        node_id, {broker.broker_id: broker.host for broker in brokers}
    )
    topics = admin.list_topics(internal=True)
    hosted_topics = [
        topic for topic in topics if any(machine_node_ids & {*p.replicas} for p in topic.partitions)
    ]
    settings = topic_settings(admin, [topic.name for topic in hosted_topics], [MIN_ISR])
    readable_topics = [topic for topic in hosted_topics if topic.name in settings]
    partitions = [
        *partition_states(with_moves(readable_topics, admin.list_reassignments()), settings)
    ]
    obstacles = []
    for colocated_id in sorted(machine_node_ids):
        obstacles += obstacles_to_stop(
            colocated_id,
            partitions=partitions,
            live_brokers=live_broker_ids,
            voters=voters,
            machine=machine_node_ids,
        )
        # The check is incomplete if the user cannot see a hosted topic or its settings.
        if colocated_id in live_broker_ids and (
            len(settings) < len(hosted_topics)
            or hosts_other_topics(admin, colocated_id, {topic.name for topic in topics})
        ):
            obstacles.append(_HIDDEN_TOPICS_OBSTACLE)
    return [*dict.fromkeys(obstacles)]


def voter_states(quorum: QuorumDescription) -> list[VoterState]:
    """Return the state of each voter.

    The age of a voter's last fetch is measured from the newest fetch time in the quorum. The
    client's clock is not used, because it may differ from the quorum leader's clock.
    """
    now_ms = max((voter.last_fetch_timestamp_ms or 0 for voter in quorum.voters), default=0)
    return [
        VoterState(voter.node_id, now_ms - (voter.last_fetch_timestamp_ms or 0), voter.lag)
        for voter in quorum.voters
    ]
