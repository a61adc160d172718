"""The settings of one share group, as its share partitions apply them."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Rules:
    """A group's settings can change at any time, so each decision receives the current rules."""

    lock_duration_ms: int = 30_000
    delivery_count_limit: int = 5
    """Inclusive."""
    in_flight_records_max: int = 2_000
    may_renew: bool = True
    has_dead_letters: bool = False
    committed_only: bool = False
    auto_offset_reset: str = "latest"

    def is_suspect(self, delivery_count: int) -> bool:
        """Whether a record has failed so often that it is delivered apart from other records."""
        return delivery_count >= self._suspect_count

    def suspects_max(self, delivery_count: int, records: int) -> int:
        """How many of `records` suspects one delivery may contain.

        The number halves with each failure, and the last attempt has a single record. A record
        that crashes its consumer thus reaches the limit without its neighbours.
        """
        if delivery_count >= self.delivery_count_limit - 1:
            return 1
        return max(1, records >> (delivery_count - self._suspect_count + 1))

    @property
    def _suspect_count(self) -> int:
        return max(2, (self.delivery_count_limit + 1) // 2)
