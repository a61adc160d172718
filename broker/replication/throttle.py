"""Replication throttles (KIP-73): the rate, and the replicas that it limits."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from broker.control.move_rates import has_throttled_move
from controller.metadata.state import PartitionMetadata
from ottla.core.configs.topic_configs import (
    FOLLOWER_THROTTLED_REPLICAS,
    LEADER_THROTTLED_REPLICAS,
)
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.reassignment.throttles import resume_copying_step

UNLIMITED_RATE = 2**63 - 1
"""Kafka's default throttle rate, which means no limit."""
BURST_MS = 1_000
ALL_REPLICAS: Final = "*"
_NO_BROKERS: Final[frozenset[int]] = frozenset()


class Throttle:
    """A token bucket that limits a broker's replication traffic in one direction.

    The bucket holds the bytes that the rate allows in BURST_MS. A message is never split: it may
    overdraw the bucket, and the next message then waits longer. A rate of 0 pauses the traffic.
    """

    __slots__ = ("_bytes_per_second", "_next_allowed_ms", "bytes_taken")

    def __init__(self, bytes_per_second: int) -> None:
        self._bytes_per_second = bytes_per_second
        self._next_allowed_ms: float | None = None
        self.bytes_taken = 0

    @property
    def bytes_per_second(self) -> int:
        return self._bytes_per_second

    @property
    def is_paused(self) -> bool:
        return not self._bytes_per_second

    def set_rate(self, bytes_per_second: int) -> None:
        """Set the rate. A change cancels any wait caused by the old rate."""
        if bytes_per_second != self._bytes_per_second:
            self._bytes_per_second = bytes_per_second
            self._next_allowed_ms = None

    def wait_ms(self, now_ms: int) -> float:
        """Return how long the next message must wait. The wait is infinite during a pause."""
        if self.is_paused:
            return math.inf
        return 0.0 if self._next_allowed_ms is None else max(0.0, self._next_allowed_ms - now_ms)

    def take(self, size: int, now_ms: int) -> None:
        """Count `size` bytes against the rate."""
        self.bytes_taken += size
        if self.is_paused:
            return
        unused_since_ms = float(now_ms - BURST_MS)
        next_allowed_ms = self._next_allowed_ms
        start_ms = (
            unused_since_ms if next_allowed_ms is None else max(next_allowed_ms, unused_since_ms)
        )
        self._next_allowed_ms = start_ms + size * 1_000 / self._bytes_per_second


def zero_rate_problems(setting: str, broker_id: int, names: Iterable[str]) -> Iterator[Problem]:
    """Yield a problem if a throttle rate of 0 keeps any of the named partitions waiting."""
    if waiting := sorted(names):
        yield Problem.with_steps(
            ProblemKind.MOVE_PAUSED,
            f"the copying of {named('partition', waiting)} is paused, because {setting} is 0",
            resume_copying_step(setting, broker_id),
        )


@dataclass(frozen=True, slots=True)
class ThrottledReplicas:
    """The ids of the brokers that are throttled for one partition. None means all brokers.

    They come from the topic's `{leader,follower}.replication.throttled.replicas`. A listed broker
    is limited only if its `{leader,follower}.replication.throttled.rate` is set too.

    Traffic to a follower that is in the ISR is never throttled.
    """

    leaders: frozenset[int] | None
    followers: frozenset[int] | None

    def throttles_leader(self, leader_id: int) -> bool:
        """Whether `leader.replication.throttled.rate` applies to what `leader_id` sends."""
        return self.leaders is None or leader_id in self.leaders

    def throttles_follower(self, follower_id: int) -> bool:
        """Whether `follower.replication.throttled.rate` applies to what `follower_id` receives."""
        return self.followers is None or follower_id in self.followers


NOT_THROTTLED: Final = ThrottledReplicas(_NO_BROKERS, _NO_BROKERS)


def throttled_replicas(configs: Mapping[str, str], index: int) -> ThrottledReplicas:
    """Parse the throttled replicas of partition `index` from validated topic settings."""
    leaders = _parse_brokers(configs.get(LEADER_THROTTLED_REPLICAS, ""), index)
    followers = _parse_brokers(configs.get(FOLLOWER_THROTTLED_REPLICAS, ""), index)
    if leaders == followers == _NO_BROKERS:
        return NOT_THROTTLED
    return ThrottledReplicas(leaders, followers)


def effective_throttled_replicas(
    configs: Mapping[str, str], partition: PartitionMetadata, min_insync_replicas: int | None
) -> ThrottledReplicas:
    """Return which replicas of a partition are throttled.

    Normally the topic's settings decide. Other rules apply during a reassignment that has its own
    rate, or that the controller started to replace a dead broker's replicas:

    - The replicas that are being added are throttled.
    - The leader is throttled only if the ISR meets min.insync.replicas and contains every existing
      replica that the reassignment keeps. A leader's throttle slows all followers outside the ISR,
      not only the new ones. It would therefore also delay an existing follower that is catching up
      to rejoin the ISR.
    """
    if not has_throttled_move(partition):
        return throttled_replicas(configs, partition.index)
    adding = frozenset(partition.adding_replicas)
    is_writable = len(partition.isr) >= partition.required_in_sync(min_insync_replicas)
    are_others_in_sync = adding.union(partition.isr).issuperset(partition.target_replicas)
    return ThrottledReplicas(None if is_writable and are_others_in_sync else _NO_BROKERS, adding)


def _parse_brokers(listed: str, index: int) -> frozenset[int] | None:
    return (
        None
        if listed.strip() == ALL_REPLICAS
        else _parse_brokers_by_partition(listed).get(index, _NO_BROKERS)
    )


# Cached, because all partitions of a topic parse the same list.
@lru_cache(maxsize=64)
def _parse_brokers_by_partition(listed: str) -> Mapping[int, frozenset[int]]:
    brokers_by_partition: dict[int, set[int]] = {}
    for entry in filter(None, map(str.strip, listed.split(","))):
        partition, _, broker = entry.partition(":")
        brokers_by_partition.setdefault(int(partition), set()).add(int(broker))
    return {partition: frozenset(brokers) for partition, brokers in brokers_by_partition.items()}
