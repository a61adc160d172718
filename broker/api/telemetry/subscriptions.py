"""Which metrics each client should send, and how often, by the cluster's subscriptions. Pure.

A client that matches several subscriptions sends the metrics of all of them, at the shortest of
their intervals. A client that matches none sends nothing, and gets its subscription again after the
default interval. In Kafka, the default is also the longest interval. Here, a client's interval is
longer if all its subscriptions have longer ones.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass

import crc32c

from controller.decisions.expressions import SubscriptionMatcher
from ottla.core.configs.client_metrics_configs import (
    ALL_METRICS,
    INTERVAL_MS,
    INTERVAL_MS_DEFAULT,
    MATCH,
    METRICS,
)
from ottla.core.configs.config_spec import split_list
from ottla.core.identifiers import Uuid

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class MergedSubscription:
    """The metrics that one client should send, and how often, from all its subscriptions.

    `prefixes` are sorted. ALL_METRICS alone means all metrics.
    """

    prefixes: tuple[str, ...]
    interval_ms: int

    def wants(self, name: str) -> bool:
        """Whether a metric with this name is requested."""
        return self.prefixes == (ALL_METRICS,) or name.startswith(self.prefixes)

    def subscription_id(self, instance_id: Uuid) -> int:
        """Return the int32 id of this subscription. The id is the same on every broker."""
        text = f"{','.join(self.prefixes)} {self.interval_ms}"
        number = crc32c.crc32c(instance_id + text.encode())
        return number - 2**32 if number >= 2**31 else number


@dataclass(frozen=True, slots=True)
class _Subscription:
    prefixes: frozenset[str]
    interval_ms: int
    match: SubscriptionMatcher


class Subscriptions:
    """All subscriptions of the cluster."""

    def __init__(self, configs: Mapping[str, Mapping[str, str]]) -> None:
        self._subscriptions = []
        for name, values in configs.items():
            try:
                subscription = _Subscription(
                    frozenset(split_list(values.get(METRICS, ""))),
                    int(values.get(INTERVAL_MS, INTERVAL_MS_DEFAULT)),
                    SubscriptionMatcher(values.get(MATCH, "")),
                )
            except ValueError as error:
                # The controller has validated the subscription, but it may run another release of
                # Ottla with other rules.
                logger.error("the subscription to metrics '%s' is not used: %s", name, error)
                continue
            self._subscriptions.append(subscription)

    @property
    def is_empty(self) -> bool:
        """Whether no subscription requests any metric."""
        return not any(subscription.prefixes for subscription in self._subscriptions)

    def wanted(self, client: Mapping[str, str]) -> MergedSubscription:
        """Return the merged subscription for a client. `client` maps *selectors*, such as
        `client_id`, to the client's values.

        `ottla.core.configs.client_metrics_configs` defines the selectors.
        """
        matching = [
            subscription for subscription in self._subscriptions if subscription.match.holds(client)
        ]
        prefixes = frozenset[str]().union(*(subscription.prefixes for subscription in matching))
        return MergedSubscription(
            (ALL_METRICS,) if ALL_METRICS in prefixes else tuple(sorted(prefixes)),
            min(
                (subscription.interval_ms for subscription in matching), default=INTERVAL_MS_DEFAULT
            ),
        )
