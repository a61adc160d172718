"""Metrics of how near the broker is to its CPU limit, and of its busiest clients."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.core import GaugeMetricFamily

from broker.api.security.session import ANONYMOUS
from broker.http.metrics.families import Family, add_samples
from ottla.core.health.load import BrokerLoad


def load_families(load: BrokerLoad, *, has_token: bool, is_open: bool) -> Iterator[Family]:
    """Yield the metrics of the broker's load and of its busiest clients.

    `has_token` is whether `/metrics` requires a token. If it does not, everyone can read the
    metrics. They then list only anonymous clients, and only if the cluster has no access control
    (`is_open`).
    """
    yield GaugeMetricFamily(
        "ottla_broker_utilization_ratio",
        "Use of the event loop or of the CPU quota in the last minute, whichever is higher.",
        load.utilization,
    )
    yield GaugeMetricFamily(
        "ottla_broker_cpu_wait_ratio",
        "The part of the last minute in which the event loop had work, but got no core.",
        load.waiting,
    )
    shares = {
        (client.user, client.client_id): client.share
        for client in load.clients
        if has_token or (is_open and f"User:{client.user}" == ANONYMOUS)
    }
    # The series with empty labels covers all work that is not for a listed client.
    shares["", ""] = max(0.0, load.running + load.waiting - sum(shares.values()))
    yield add_samples(
        GaugeMetricFamily(
            "ottla_client_utilization_ratio",
            "The part of the last minute in which the event loop served one of the busiest "
            "clients. Empty labels: all other work.",
            labels=["user", "client_id"],
        ),
        shares.items(),
    )
