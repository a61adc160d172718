"""Settles the leaders of a local cluster that has started again with its data.

The brokers that return first lead all partitions. The controller would move the leaders back some
seconds later, when the user's program already runs. Some calls of clients do not retry after such
a move, for example librdkafka's query of watermarks.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.connections.cluster import describe_topic, parse_bootstrap
from ottla.client.connections.connection import Connection
from ottla.client.model import PartitionDescription
from ottla.client.options import ClientOptions
from ottla.core.errors import OttlaError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.metadata_response import MetadataResponse
from ottla.tools.local.cluster import LocalCluster

WAIT_SECONDS_MAX = 5.0
"""For each wait and request. A replica may be damaged, or have much to copy."""
_POLL_SECONDS = 0.05

Partitions = dict[tuple[str, int], PartitionDescription]


def settle_leaders(cluster: LocalCluster, client_id: str = "ottla") -> None:
    """Wait until the replicas are in sync, and return the partitions to their preferred leaders.

    All brokers must be running. This never fails a start: the controller does the same work later.
    """
    options = ClientOptions.make(WAIT_SECONDS_MAX, security=cluster.security)
    options = replace(options, client_id=client_id)
    with suppress(OttlaError), Admin(cluster.plan.bootstrap, options=options) as admin:
        before = _wait_for_brokers(cluster, options, _are_in_sync)
        if all(partition.leader_id == partition.replicas[0] for partition in before.values()):
            return
        if not _rebalances_leaders(admin, cluster.plan.nodes[0].node_id):
            return
        moved = {name for name, error in admin.elect_leaders().items() if error is None}

        def have_new_leaders(partitions: Partitions) -> bool:
            known = partitions.keys() & before.keys() & moved
            return all(partitions[name].leader_epoch > before[name].leader_epoch for name in known)

        _wait_for_brokers(cluster, options, have_new_leaders)


def _are_in_sync(partitions: Partitions) -> bool:
    return all(
        partition.leader_id is not None and not partition.under_replicated
        for partition in partitions.values()
    )


def _rebalances_leaders(admin: Admin, node_id: int) -> bool:
    entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(node_id)))
    settings = {entry.name: entry.value for entry in entries}
    return settings.get("auto.leader.rebalance.enable") == "true"


def _wait_for_brokers(
    cluster: LocalCluster, options: ClientOptions, is_done: Callable[[Partitions], bool]
) -> Partitions:
    """Wait until each broker's own view `is_done`, or the time is up. Return the last view."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    partitions: Partitions = {}
    for address in parse_bootstrap(cluster.plan.bootstrap):
        with closing(Connection.open(address, options)) as connection:
            while True:
                partitions = _partitions(connection)
                if is_done(partitions) or time.monotonic() > deadline:
                    break
                time.sleep(_POLL_SECONDS)
    return partitions


def _partitions(connection: Connection) -> Partitions:
    response = connection.request(ApiKey.METADATA, MetadataRequest(topics=None), MetadataResponse)
    return {
        (topic.name, partition.index): partition
        for topic in map(describe_topic, response.topics)
        for partition in topic.partitions
    }
