"""Sends the call with which an operator confirms a jump of the controller's clock.

If the controller's clock jumps ahead, retention and expiry do not follow at once, because a wrong
clock would delete records. The call declares the new time correct.
"""

from __future__ import annotations

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import Cluster
from ottla.core.clock import ClusterTime
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments


def confirm(cluster: Cluster, validate_only: bool) -> ClusterTime:
    """Accept the jump, and return the cluster's time before the confirmation."""

    def ask() -> ClusterTime:
        status = send_call(
            cluster.control(),
            table.CLOCK_CONFIRM,
            NoArguments(),
            validate_only=validate_only,
            if_unknown="the broker does not check its clock, which needs Ottla 0.4 or later",
        )
        return ClusterTime(status.timestamp_ms, status.has_majority, status.jump_ms, status.wait_ms)

    return cluster.retry("confirming the time", ask)
