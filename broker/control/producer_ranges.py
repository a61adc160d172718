"""Keeps the producer ids of two histories apart (SAFETY rule 53). Pure.

A running producer keeps its id when its address leads to a standby, to a restored or recovered
cluster, or to disks that were rolled back. If that cluster issued the same id to another producer,
a log would acknowledge the batches of one as duplicates of the other's.

The controller counts ids upwards, so one history never repeats an id. A *draw* raises the counter
by a random step of up to 5 * 10**10. Each broker draws before it takes its first block of ids,
because a broker cannot know whether it has started on a copy of its disks. So all ids come from a
range that this history has drawn, and a switch needs no step of its own. A restore also draws,
since it raises the counter to that of another history.

    - Kafka and the levels below 28 count from 0.
    - The random ranges lie between `RANDOM_RANGE_ID_MIN` and `_RANDOM_RANGE_ID_MAX`.
    - The ids of mirrored producers begin at `MIRRORED_ID_MIN`.

A step is a fraction of what is left, so that the draws of decades stay below the mirrored ids.
"""

from __future__ import annotations

from random import Random, SystemRandom
from typing import Final

from storage.producers.state import MIRRORED_ID_MIN

RANDOM_RANGE_ID_MIN: Final = 1 << 40
_RANDOM_RANGE_ID_MAX: Final = MIRRORED_ID_MIN // 4 * 3
_STEP_DIVISOR: Final = 4_096
_RANGE_MIN: Final = 1 << 26
_STEPS_AFTER_A_RESTORE_POINT: Final = 16


def random_range_start(next_producer_id: int, rng: Random) -> int:
    """Return a random new value for the controller's counter, at or above `next_producer_id`."""
    start = max(next_producer_id, RANDOM_RANGE_ID_MIN)
    return start + rng.randrange(_step_max(start))


def estimate_issued_id_bound(next_producer_id: int) -> int:
    """Return an id above all that a cluster has probably issued since a restore point.

    `next_producer_id` is the counter at that restore point.
    """
    start = max(next_producer_id, RANDOM_RANGE_ID_MIN)
    return start + _STEPS_AFTER_A_RESTORE_POINT * _step_max(start)


def range_start_after_restore(next_producer_id: int) -> int:
    """Return the counter for a cluster that continues from a restore point with this counter."""
    return random_range_start(estimate_issued_id_bound(next_producer_id), SystemRandom())


def _step_max(start: int) -> int:
    return max((_RANDOM_RANGE_ID_MAX - start) // _STEP_DIVISOR, _RANGE_MIN)
