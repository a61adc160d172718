"""Places the replicas of new partitions evenly on brokers and racks.

The idea comes from Kafka's StripedReplicaPlacer. The live brokers form a ring in which the racks
alternate. The seed determines the order. The leader of each partition is the next broker in the
ring. The other replicas are chosen by continuing around the ring (the *walk*), preferring the racks
that the partition uses least so far. After every broker has become a leader once, the walk skips
one more broker. A leader's partitions thus have different followers, which share its load if it
dies. Fenced brokers are used only if there are not enough live ones, and never as the first
replica.

`place_replicas` uses only this walk, and applies below `metadata.version` 29. `place_evenly` also
counts how many of the topic's replicas each broker has, so that racks of different sizes and added
partitions get even shares too.

Pure, and the same on every controller, because it uses only integer arithmetic on the seed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from ottla.core.errors import ErrorCode, ProtocolError

_UINT64_MASK: Final = 2**64 - 1
_BALANCING_PASSES_MAX: Final = 3
"""The most passes that `_with_even_followers` makes over the new partitions.

It bounds the time that one command takes.
"""


@dataclass(frozen=True, slots=True)
class UsableBroker:
    """A broker that replicas may be placed on."""

    broker_id: int
    rack: str | None
    live: bool
    """Whether the broker is neither fenced, shutting down nor full."""


def place_replicas(
    brokers: Sequence[UsableBroker],
    *,
    first_partition: int,
    partition_count: int,
    replication_factor: int,
    seed: int,
) -> list[tuple[int, ...]]:
    """Return the replicas of `partition_count` partitions from `first_partition` on, leaders first.

    Raises INVALID_REPLICATION_FACTOR if there are fewer brokers than replicas, or no broker is
    live.
    """
    live, fenced = _live_and_fenced_rings(brokers, replication_factor, seed)
    start = _splitmix64(seed ^ len(live)) % len(live) + first_partition
    return [
        _choose_replicas(live, _rotated(fenced, step), step, step // len(live), replication_factor)
        for step in range(start, start + partition_count)
    ]


def place_evenly(
    brokers: Sequence[UsableBroker],
    *,
    existing: Sequence[tuple[int, ...]],
    partition_count: int,
    replication_factor: int,
    seed: int,
) -> list[tuple[int, ...]]:
    """Return the replicas of `partition_count` partitions that follow `existing`, leaders first.

    Raises the errors of `place_replicas`.
    """
    live, fenced = _live_and_fenced_rings(brokers, replication_factor, seed)
    start = _splitmix64(seed ^ len(live)) % len(live)
    leader_counts = Counter(replicas[0] for replicas in existing)
    layout = []
    for number in range(partition_count):
        step = start + number
        # The next broker in the ring that leads the fewest of the topic's partitions.
        position = min(
            range(step, step + len(live)),
            key=lambda n: leader_counts[live[n % len(live)].broker_id],
        )
        # The shift changes only after a full cycle through the ring. Within each cycle, racks of
        # equal size then get equal shares.
        shift = (len(existing) + number) // len(live)
        layout.append(
            _choose_replicas(live, _rotated(fenced, step), position, shift, replication_factor)
        )
        leader_counts[layout[-1][0]] += 1
    return _with_even_followers(layout, existing, live)


def with_even_preferred_leaders(layout: Iterable[tuple[int, ...]]) -> list[tuple[int, ...]]:
    """Return the same replicas, in an order that makes each broker the preferred leader equally
    often.

    That includes fenced brokers. Another replica leads until they return.
    """
    leader_counts: Counter[int] = Counter()
    ordered = []
    for replicas in layout:
        first = min(replicas, key=leader_counts.__getitem__)
        leader_counts[first] += 1
        ordered.append((first, *(other for other in replicas if other != first)))
    return ordered


def _live_and_fenced_rings(
    brokers: Sequence[UsableBroker], replication_factor: int, seed: int
) -> tuple[list[UsableBroker], list[UsableBroker]]:
    """Return the ring of the live brokers and the ring of the fenced brokers."""
    # The message copies Kafka's wording, because client programs match on it.
    refusal = f"Unable to replicate the partition {replication_factor} time(s)"
    if replication_factor > len(brokers):
        raise ProtocolError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"{refusal}: The target replication factor of {replication_factor} cannot be reached "
            f"because only {len(brokers)} broker(s) are registered. Start more brokers or ask for "
            "fewer replicas. default.replication.factor sets the default.",
        )
    live = _rack_alternating_ring([broker for broker in brokers if broker.live], seed)
    if not live:
        raise ProtocolError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"{refusal}: All brokers are currently fenced; no broker is live, so wait until one "
            "has started.",
        )
    return live, _rack_alternating_ring([broker for broker in brokers if not broker.live], seed)


def _choose_replicas(
    live: list[UsableBroker],
    fenced: list[UsableBroker],
    position: int,
    shift: int,
    replication_factor: int,
) -> tuple[int, ...]:
    """Return the replicas of one partition.

    The broker at position `position` of the ring leads. The walk skips `shift` brokers after it.
    """
    leader, *others = _rotated(live, position)
    chosen = [leader]
    # The number of this partition's replicas in each rack.
    uses = {leader.rack: 1}
    for candidates in (_rotated(others, shift), list(fenced)):
        while candidates and len(chosen) < replication_factor:
            # min() returns the first of equal candidates, so the order of the walk decides between
            # them. A broker without a rack counts as a rack of its own.
            best = min(candidates, key=lambda b: 0 if b.rack is None else uses.get(b.rack, 0))
            candidates.remove(best)
            chosen.append(best)
            uses[best.rack] = uses.get(best.rack, 0) + 1
    return tuple(broker.broker_id for broker in chosen)


def _with_even_followers(
    layout: list[tuple[int, ...]], existing: Sequence[tuple[int, ...]], live: list[UsableBroker]
) -> list[tuple[int, ...]]:
    """Even out the replica counts: move a follower to a broker that has at least two replicas
    fewer, unless that would make the partition's spread over racks worse.
    """
    racks = {broker.broker_id: broker.rack for broker in live}
    if not layout or len(layout[0]) >= len(live):
        return layout  # every live broker has every partition
    replica_counts = Counter(
        broker_id for replicas in (*existing, *layout) for broker_id in replicas
    )
    partitions = [list(replicas) for replicas in layout]
    for _ in range(_BALANCING_PASSES_MAX):
        is_settled = True
        for replicas in partitions:
            for place, follower in enumerate(replicas[1:], 1):
                better = _least_loaded_replacement(follower, replicas, racks, replica_counts)
                if better is not None:
                    replicas[place] = better
                    replica_counts[follower] -= 1
                    replica_counts[better] += 1
                    is_settled = False
        if is_settled:
            break
    return [tuple(replicas) for replicas in partitions]


def _least_loaded_replacement(
    follower: int, replicas: list[int], racks: dict[int, str | None], replica_counts: Counter[int]
) -> int | None:
    """Return the broker with the fewest replicas that can replace `follower`, if that evens the
    shares.
    """
    used_racks = [
        racks[other] for other in replicas if other != follower and racks[other] is not None
    ]
    count_max, uses_max = replica_counts[follower] - 2, used_racks.count(racks[follower])
    candidates = (
        broker_id
        for broker_id, rack in racks.items()
        if replica_counts[broker_id] <= count_max
        and broker_id not in replicas
        and used_racks.count(rack) <= uses_max
    )
    return min(candidates, key=replica_counts.__getitem__, default=None)


def _rotated(brokers: list[UsableBroker], by: int) -> list[UsableBroker]:
    if not brokers:
        return []
    start = by % len(brokers)
    return brokers[start:] + brokers[:start]


def _rack_alternating_ring(brokers: list[UsableBroker], seed: int) -> list[UsableBroker]:
    """Order the brokers in a ring in which the racks alternate.

    The seed determines the order of the racks, and of the brokers in a rack.
    """
    racks: dict[str | None, list[UsableBroker]] = {}
    for broker in sorted(brokers, key=lambda b: (_splitmix64(seed ^ b.broker_id), b.broker_id)):
        racks.setdefault(broker.rack, []).append(broker)
    queues = list(racks.values())
    ring: list[UsableBroker] = []
    for depth in range(max(map(len, queues), default=0)):
        ring += [queue[depth] for queue in queues if depth < len(queue)]
    return ring


def _splitmix64(value: int) -> int:
    """Hash a value with the finaliser of splitmix64 (Steele, Lea, Flood 2014)."""
    value = (value + 0x9E3779B97F4A7C15) & _UINT64_MASK
    value = ((value ^ (value >> 30)) * 0xBF58476D1CE4E5B9) & _UINT64_MASK
    value = ((value ^ (value >> 27)) * 0x94D049BB133111EB) & _UINT64_MASK
    return value ^ (value >> 31)
