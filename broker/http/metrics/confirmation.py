"""Metrics that show whether other nodes confirm that the broker has not been replaced.

A broker is *confirmed* while the active controller or the other brokers vouch for it. Otherwise it
is *in doubt*, and requests wait while it asks them. An *isolated* broker may be cut off from the
cluster, and no other replica confirms any of its partitions.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from broker.confirmation.confirmation import Confirmation
from broker.http.metrics.families import Family, add_samples

_CONFIRMATION_STATE_LABELS: Final = ("confirmed", "in_doubt", "isolated")


def confirmation_families(confirmation: Confirmation) -> Iterator[Family]:
    if confirmation.is_isolated:
        state = "isolated"
    else:
        state = "confirmed" if confirmation.is_confirmed() else "in_doubt"
    yield add_samples(
        GaugeMetricFamily(
            "ottla_broker_confirmation",
            "1 for the broker's state: confirmed by a controller, in doubt, or isolated.",
            labels=["state"],
        ),
        [([candidate], int(candidate == state)) for candidate in _CONFIRMATION_STATE_LABELS],
    )
    yield CounterMetricFamily(
        "ottla_broker_confirmation_waits",
        "Requests that waited while the broker asked other nodes to confirm its role.",
        confirmation.wait_count,
    )
