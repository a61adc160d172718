"""Limits this broker's replication rates while partitions are being moved.

A *move* is a reassignment of a partition's replicas, and may have a rate limit of its own.
*Healing* is the automatic replacement of a dead broker's replicas, whose moves have a default limit
(`healing_rate`). All rates are in bytes per second, and LONG_MAX means no limit.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TypeAlias

from broker.control.metadata_cache import MetadataCache, MetadataDelta
from controller.metadata.state import PARTITIONS_PER_RECORD, PartitionMetadata
from ottla.core.configs.config_spec import LONG_MAX
from ottla.core.identifiers import Uuid
from storage.process.slicing import Steps, steps_for_each

_RatesByPartition: TypeAlias = dict[tuple[Uuid, int], int | None]
"""The rate limit of each move, by (topic id, partition index).

None means that `healing_rate` applies.
"""


def has_throttled_move(partition: PartitionMetadata) -> bool:
    """Whether a throttled move is copying the partition.

    Such a throttle applies even if the topic's settings do not list the partition as throttled.
    """
    is_limited = partition.move_rate is not None or partition.move_reason.is_from_healing
    return is_limited and bool(partition.copying_replicas)


class ReassignmentThrottles:
    """Derives this broker's replication rate limits from the moves in the partitions' metadata.

    A limit therefore disappears with its move, and nobody has to remove it. A broker has one
    throttle for each direction, and its moves share the lowest of their rates. `on_change` is
    called when a limit may have changed.
    """

    def __init__(self, node_id: int, cache: MetadataCache, on_change: Callable[[], None]) -> None:
        self._node_id = node_id
        self._on_change = on_change
        self._sending: _RatesByPartition = {}
        self._receiving: _RatesByPartition = {}
        cache.subscribe(self._on_delta)

    def rate_out(self, own_rate: int, healing_rate: int) -> int:
        """Return the rate limit for sending. `own_rate` is the limit in this broker's settings."""
        return lowest_rate({*self._sending.values()}, own_rate, healing_rate)

    def rate_in(self, own_rate: int, healing_rate: int) -> int:
        """Return the rate limit for receiving.

        `own_rate` is the limit in this broker's settings.
        """
        return lowest_rate({*self._receiving.values()}, own_rate, healing_rate)

    def _on_delta(self, delta: MetadataDelta) -> Steps[None]:
        rates_before = self._distinct_rates()
        if delta.deleted:
            for rates in (self._sending, self._receiving):
                for key in [key for key in rates if key[0] in delta.deleted]:
                    del rates[key]
        yield from steps_for_each(delta.partitions, self._note, PARTITIONS_PER_RECORD)
        if self._distinct_rates() != rates_before:
            self._on_change()

    def _distinct_rates(self) -> tuple[set[int | None], set[int | None]]:
        return {*self._sending.values()}, {*self._receiving.values()}

    def _note(self, partition: PartitionMetadata) -> None:
        """Update the rate of the partition's move, or forget it if the move has ended."""
        key = (partition.topic_id, partition.index)
        self._sending.pop(key, None)
        self._receiving.pop(key, None)
        if not has_throttled_move(partition):
            return
        if partition.leader_id == self._node_id:
            self._sending[key] = partition.move_rate
        elif self._node_id in partition.copying_replicas:
            self._receiving[key] = partition.move_rate


def lowest_rate(move_rates: Collection[int | None], own_rate: int, healing_rate: int) -> int:
    """Return the lowest rate that applies.

    A rate that a user has set for the broker takes precedence over the rate of healing.
    """
    if None in move_rates and own_rate == LONG_MAX:
        own_rate = healing_rate
    return min([own_rate, *(rate for rate in move_rates if rate is not None)])
