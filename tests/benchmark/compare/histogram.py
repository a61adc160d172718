"""Durations counted in buckets that are 1 % wide, so that a run of any length has a fixed size."""

from __future__ import annotations

import bisect
import itertools
import math
from collections.abc import Sequence

BUCKETS = 2_000
"""From 0.01 ms to more than an hour. The first and the last also count what is beyond."""
_LEAST_MS = 0.01
_GROWTH = 1.01


def bucket(duration_ms: float) -> int:
    return min(BUCKETS - 1, math.ceil(math.log(max(1.0, duration_ms / _LEAST_MS), _GROWTH)))


def quantile_ms(counts: Sequence[int], share: float) -> float:
    """The upper bound of the bucket with the nearest rank. Infinite if nothing was counted."""
    totals = list(itertools.accumulate(counts))
    if not totals[-1]:
        return math.inf
    return _LEAST_MS * _GROWTH ** bisect.bisect_left(totals, math.ceil(share * totals[-1]))
