"""Chooses random ranges of producer ids, so that copies of a cluster issue different ids.

A *history* is the life of one copy of a cluster. A second history begins when a standby takes over,
or when a cluster is restored, recovered or started on old disks (SAFETY.md, rule 53). This module
does no I/O.

A running producer keeps its id when its address leads to a standby, to a restored or recovered
cluster, or to disks that were rolled back. If that cluster issued the same id to another producer,
a partition would mistake one producer's batches for duplicates of the other's. It would acknowledge
them without storing them.

The controller counts ids upwards, so one history never repeats an id. A *draw* raises the counter
by a random step of up to 5 * 10**10. Each broker draws before it takes its first block of ids,
because a broker cannot know whether it has started on a copy of its disks. So all ids come from a
range that this history has drawn, and the promotion of a standby needs no extra draw. A restore
also draws, because it copies the counter of another history.

    - Kafka and the levels below 28 count from 0.
    - The random ranges lie between `RANDOM_RANGE_ID_MIN` and `_RANDOM_RANGE_ID_MAX`.
    - The ids of mirrored producers begin at `MIRRORED_ID_MIN`.

The "levels" are values of `metadata.version`. The largest step is a fixed fraction of the ids that
remain, so the counter stays below the mirrored ids even after decades of draws.
"""

from __future__ import annotations

from random import Random, SystemRandom
from typing import Final

from storage.producers.state import MIRRORED_ID_MIN

RANDOM_RANGE_ID_MIN: Final = 1 << 40
_RANDOM_RANGE_ID_MAX: Final = MIRRORED_ID_MIN // 4 * 3
_FREE_IDS_TO_STEP_RATIO: Final = 4_096
_RANDOM_STEP_LIMIT_MIN: Final = 1 << 26
_STEPS_AFTER_A_RESTORE_POINT: Final = 16


def random_range_start(next_producer_id: int, rng: Random) -> int:
    """Return a random new value for the controller's counter, at or above `next_producer_id`."""
    start = max(next_producer_id, RANDOM_RANGE_ID_MIN)
    return start + rng.randrange(_random_step_max(start))


def estimate_producer_id_bound(next_producer_id: int) -> int:
    """Return an id above all that a cluster has probably issued since a restore point.

    A restore point is a backup from which a cluster can be restored. `next_producer_id` is the
    counter in that backup. The original cluster may have drawn further ranges afterwards.
    """
    start = max(next_producer_id, RANDOM_RANGE_ID_MIN)
    return start + _STEPS_AFTER_A_RESTORE_POINT * _random_step_max(start)


def range_start_after_restore(next_producer_id: int) -> int:
    """Return the counter for a cluster that continues from a restore point with this counter."""
    return random_range_start(estimate_producer_id_bound(next_producer_id), SystemRandom())


def _random_step_max(start: int) -> int:
    """Return the exclusive upper bound of one draw's step, for a counter at `start`."""
    return max((_RANDOM_RANGE_ID_MAX - start) // _FREE_IDS_TO_STEP_RATIO, _RANDOM_STEP_LIMIT_MIN)
