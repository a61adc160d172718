"""Requests the status of *healing*, the replica moves that the cluster makes by itself."""

from __future__ import annotations

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import Cluster
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.healing import HealingStatus


def status(cluster: Cluster) -> HealingStatus:
    def ask() -> HealingStatus:
        return send_call(
            cluster.control(),
            table.HEALING_STATUS,
            NoArguments(),
            if_unknown="the broker has no healing, which needs Ottla 0.4 or later",
        )

    return cluster.retry("asking for the status of healing", ask)
