"""What a run with a share group is made of."""

from __future__ import annotations

import random
from dataclasses import dataclass

GROUP_ID = "workers"
TOPIC = "jobs"
DEAD_LETTER_TOPIC = "dlq.jobs"


@dataclass(frozen=True, slots=True)
class GroupSettings:
    """The limits are below those that the product allows, so that a short run reaches them."""

    workers: int = 4
    lock_duration_ms: int = 600
    delivery_count_limit: int = 3
    record_locks: int = 30
    auto_offset_reset: str = "earliest"
    has_dead_letters: bool = True
    updates_per_snapshot: int = 5
    prune_interval_ms: int = 2_000
    state_segment_bytes: int = 100 << 20
    reset_pause_s: float | None = None
    """The mean time between two resets or deletions of the group's offsets. None: never."""
    echo_share: float = 0.0
    """The share of calls between brokers that arrive again later, even if their sender is dead."""


def draw_group(chance: random.Random) -> GroupSettings:
    return GroupSettings(
        workers=chance.choice((3, 4, 6)),
        lock_duration_ms=chance.choice((300, 600, 1_500)),
        delivery_count_limit=chance.choice((2, 3, 5)),
        record_locks=chance.choice((10, 30, 200)),
        auto_offset_reset=chance.choice(("earliest", "latest")),
        has_dead_letters=chance.random() < 0.7,
        updates_per_snapshot=chance.choice((0, 5, 500)),
        prune_interval_ms=chance.choice((700, 2_000, 300_000)),
        reset_pause_s=chance.choice((None, 5.0)),
        echo_share=chance.choice((0.0, 0.1)),
    )
