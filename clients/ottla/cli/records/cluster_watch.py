"""Detects that a new cluster has taken over the address of a command that keeps schema ids.

The same id means another schema in the new cluster, as after `ottla down --delete` and `ottla up`.
"""

from __future__ import annotations

from typing import Final

from ottla.core.errors import OttlaError
lazy from ottla.client.connections.cluster import Cluster

_CHECK_INTERVAL_MS: Final = 1_000
"""The shortest time between two requests. A new cluster needs longer than this to start."""


class ClusterWatch:
    """Compares the cluster's id with the one that it had before. An idle watch sends no request."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._first_id = self._cluster_id = self._fetch_cluster_id()
        self._checked_ms = cluster.now_ms()

    def was_replaced(self) -> bool:
        """Return whether the cluster was replaced since the last call.

        Waits while no broker responds, and raises OttlaError at the client's deadline.
        """
        if self._cluster.now_ms() - self._checked_ms < _CHECK_INTERVAL_MS:
            return False
        previous_id, self._cluster_id = self._cluster_id, self._fetch_cluster_id()
        self._checked_ms = self._cluster.now_ms()
        return self._cluster_id != previous_id

    def require_same_cluster(self) -> None:
        """Raise OttlaError if the cluster was replaced since the watch began."""
        if self.was_replaced() or self._cluster_id != self._first_id:
            raise OttlaError(
                "a new cluster has replaced the one that this command started with, and its "
                "schemas have other ids; the waiting records were not sent, so run the "
                "command again"
            )

    def _fetch_cluster_id(self) -> str | None:
        cluster = self._cluster
        return cluster.retry("identifying the cluster", lambda: cluster.metadata([])).cluster_id
