"""Observes the failover after `ottla kill` has killed a node of a local cluster: which nodes become
the active controller and the partitions' leaders.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, field

from ottla.client.admin import Admin
from ottla.core.errors import OttlaError
from ottla.tools.local.cluster import LocalCluster

FAILOVER_SECONDS_MAX = 15.0
"""How long `watch_failover` waits. It is longer than the default session of a broker."""
_REQUEST_SECONDS_MAX = 5.0
_POLL_SECONDS = 0.05


@dataclass(frozen=True, slots=True)
class Leaders:
    """The active controller and the leader of each partition. An id is None if there is none."""

    controller_id: int | None = None
    partitions: Mapping[tuple[str, int], int | None] = field(default_factory=dict)
    internal_topics: frozenset[str] = frozenset()
    is_electing: bool = False
    """Whether a partition has no leader yet, although one of its in-sync replicas runs."""

    def has_failed_over_from(self, node_id: int) -> bool:
        """Return whether the node leads nothing, and each election that is possible has ended."""
        return (
            self.controller_id not in (None, node_id)
            and node_id not in self.partitions.values()
            and not self.is_electing
        )


def check_killable(cluster: LocalCluster, node_id: int) -> None:
    """Raise OttlaError unless the node runs, and this process can signal it."""
    # This call raises an error if the plan has no such node.
    cluster.plan.node(node_id)
    if cluster.process(node_id) is not None:
        return
    if node_id in cluster.hidden():
        raise OttlaError(f"node {node_id} runs in a container or on another machine; kill it there")
    if cluster.running():
        raise OttlaError(f"node {node_id} is already down; 'ottla restart {node_id}' starts it")
    raise OttlaError(
        f"the cluster in {cluster.directory} is stopped; start it with 'ottla up'. "
        f"{advice_for_non_local_cluster(node_id)}"
    )


def advice_for_non_local_cluster(node_id: int) -> str:
    """Return the sentence for a user whose cluster is not one of `ottla up`."""
    return f"For a cluster of docker compose, run 'docker compose kill broker-{node_id}'"


def read_leaders(cluster: LocalCluster) -> Leaders | None:
    """Ask the running nodes for the leaders. Returns None if they do not respond in time."""
    running = cluster.running()
    bootstrap = ",".join(map(cluster.plan.address, running))
    try:
        with Admin(
            bootstrap, timeout_seconds=_REQUEST_SECONDS_MAX, security=cluster.security
        ) as admin:
            controller_id = admin.describe_quorum().leader_id
            topics = admin.list_topics(internal=True)
    except OttlaError:
        return None
    return Leaders(
        controller_id if controller_id >= 0 else None,
        {
            (topic.name, partition.index): partition.leader_id
            for topic in topics
            for partition in topic.partitions
        },
        frozenset(topic.name for topic in topics if topic.internal),
        is_electing=any(
            partition.leader_id is None and not set(partition.isr).isdisjoint(running)
            for topic in topics
            for partition in topic.partitions
        ),
    )


def watch_failover(cluster: LocalCluster, node_id: int) -> Leaders | None:
    """Wait until a killed node leads nothing, and return the leaders.

    Returns None if that takes too long, and at once if too few controllers run for an election.
    """
    deadline = time.monotonic() + FAILOVER_SECONDS_MAX
    while cluster.has_majority() and time.monotonic() < deadline:
        leaders = read_leaders(cluster)
        if leaders is not None and leaders.has_failed_over_from(node_id):
            return leaders
        time.sleep(_POLL_SECONDS)
    return None
