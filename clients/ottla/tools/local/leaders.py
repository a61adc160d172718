"""Restores the preferred leaders of a local cluster that has restarted with its data.

The brokers that start first become the leaders of all partitions. The controller would move the
leaders back some seconds later, when the user's program already runs. The start therefore moves
them itself, because some client calls do not retry after such a move, for example librdkafka's
query of watermarks.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.connections.cluster import describe_topic, parse_bootstrap
from ottla.client.connections.connection import Connection
from ottla.client.inspection.survey import with_known_moves
from ottla.client.model import PartitionDescription
from ottla.client.options import ClientOptions
from ottla.core.errors import OttlaError
from ottla.core.identifiers import START_CLIENT_ID
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.metadata_response import MetadataResponse
from ottla.tools.local.cluster import LocalCluster

WAIT_SECONDS_MAX = 5.0
"""The limit of each wait and request. A replica may be damaged, or have much to copy."""
_POLL_SECONDS = 0.05

Partitions = dict[tuple[str, int], PartitionDescription]


def rebalance_leaders(cluster: LocalCluster, client_id: str = START_CLIENT_ID) -> list[str]:
    """Wait until the replicas are in sync, and move the partitions to their preferred leaders.

    Returns the names of the partitions without a leader. Raises OttlaError if a node has ended.
    A failed request does not fail the start, because the controller does the same work later.
    """
    options = ClientOptions.make(WAIT_SECONDS_MAX, security=cluster.security)
    options = replace(options, client_id=client_id)
    before: Partitions = {}
    with suppress(OttlaError), Admin(cluster.plan.bootstrap, options=options) as admin:
        before = _wait_for_brokers(cluster, admin, options, _are_in_sync)
        is_balanced = all(
            partition.leader_id in (None, partition.replicas[0]) for partition in before.values()
        )
        if not is_balanced and _has_auto_leader_rebalance(admin, cluster.plan.nodes[0].node_id):
            elected = {name for name, error in admin.elect_leaders().items() if error is None}
            moved = {name: partition for name, partition in before.items() if name in elected}
            _wait_for_brokers(cluster, admin, options, partial(_have_new_leaders, moved))
    for node_id in cluster.ended():
        raise OttlaError(cluster.why_ended(node_id))
    return [
        f"{topic}-{index}"
        for (topic, index), partition in before.items()
        if partition.leader_id is None
    ]


def _have_new_leaders(moved: Partitions, partitions: Partitions) -> bool:
    return all(
        partition.leader_epoch > moved[name].leader_epoch
        for name, partition in partitions.items()
        if name in moved
    )


def _are_in_sync(partitions: Partitions) -> bool:
    return all(
        partition.leader_id is not None and not partition.under_replicated
        for partition in partitions.values()
    )


def _has_auto_leader_rebalance(admin: Admin, node_id: int) -> bool:
    entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(node_id)))
    settings = {entry.name: entry.value for entry in entries}
    return settings.get("auto.leader.rebalance.enable") == "true"


def _wait_for_brokers(
    cluster: LocalCluster,
    admin: Admin,
    options: ClientOptions,
    is_done: Callable[[Partitions], bool],
) -> Partitions:
    """Wait until `is_done` accepts the partitions in each broker's metadata, or until the time is
    up. Return the partitions that were read last.
    """
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    partitions: Partitions = {}
    for address in parse_bootstrap(cluster.plan.bootstrap):
        with closing(Connection.open(address, options)) as connection:
            while True:
                partitions = _read_partitions(connection, admin)
                if is_done(partitions) or time.monotonic() > deadline:
                    break
                time.sleep(_POLL_SECONDS)
    return partitions


def _read_partitions(connection: Connection, admin: Admin) -> Partitions:
    response = connection.request(ApiKey.METADATA, MetadataRequest(topics=None), MetadataResponse)
    return {
        (topic.name, partition.index): partition
        for topic in with_known_moves(admin, [*map(describe_topic, response.topics)])
        for partition in topic.partitions
    }
