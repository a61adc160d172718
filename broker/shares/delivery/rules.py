"""The effective settings of one share group (KIP-932), which control how its records are delivered.

A *suspect* is a record whose delivery has failed repeatedly. Suspects are delivered in ever smaller
groups, to isolate a record that crashes its consumer.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from broker.shares.delivery.settings import ShareSettings
from ottla.core.configs import group_configs as names


@dataclass(frozen=True, slots=True)
class ShareGroupRules:
    """The settings of one share group.

    They can change at any time, so each decision receives the current rules.
    """

    lock_duration_ms: int = 30_000
    delivery_count_limit: int = 5
    """The most deliveries of a record (inclusive)."""
    in_flight_records_max: int = 2_000
    allows_lock_renewal: bool = True
    has_dead_letters: bool = False
    committed_only: bool = True
    auto_offset_reset: str = "latest"

    def is_suspect(self, delivery_count: int) -> bool:
        """Whether a record has failed so often that it is delivered apart from other records."""
        return delivery_count >= self._poison_delivery_count_threshold

    def poison_suspects_per_delivery_max(self, delivery_count: int, records: int) -> int:
        """Return how many suspects one delivery may contain, if `records` became suspect together.

        The number halves with each failure, and the last attempt has a single record. A record that
        crashes its consumer thus reaches the delivery count limit alone, and its neighbours can
        still be processed.
        """
        if delivery_count >= self.delivery_count_limit - 1:
            return 1
        return max(1, records >> (delivery_count - self._poison_delivery_count_threshold + 1))

    @property
    def _poison_delivery_count_threshold(self) -> int:
        return max(2, (self.delivery_count_limit + 1) // 2)


def group_rules(
    broker: ShareSettings, overrides: Mapping[str, str], *, has_dead_letters: bool
) -> ShareGroupRules:
    """Return a group's rules, with its `overrides` clamped to the broker's current bounds."""

    def clamped_value(name: str, default: int, lowest: int, highest: int) -> int:
        return min(max(int(overrides[name]), lowest), highest) if name in overrides else default

    return ShareGroupRules(
        lock_duration_ms=clamped_value(
            names.SHARE_RECORD_LOCK_DURATION_MS,
            broker.lock_duration_ms,
            broker.lock_duration_ms_min,
            broker.lock_duration_ms_max,
        ),
        delivery_count_limit=clamped_value(
            names.SHARE_DELIVERY_COUNT_LIMIT,
            broker.delivery_count_limit,
            broker.delivery_count_limit_min,
            broker.delivery_count_limit_max,
        ),
        in_flight_records_max=clamped_value(
            names.SHARE_PARTITION_MAX_RECORD_LOCKS,
            broker.record_locks,
            broker.record_locks_min,
            broker.record_locks_max,
        ),
        allows_lock_renewal=overrides.get(names.SHARE_RENEW_ACKNOWLEDGE_ENABLE) != "false",
        has_dead_letters=has_dead_letters,
        committed_only=overrides.get(names.SHARE_ISOLATION_LEVEL) != "read_uncommitted",
        auto_offset_reset=overrides.get(names.SHARE_AUTO_OFFSET_RESET, "latest"),
    )
