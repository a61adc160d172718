"""Excludes long-lived objects, such as replicas and ACLs, from garbage collections."""

from __future__ import annotations

import gc


class GcFreezer:
    """Calls `gc.freeze` as the number of long-lived things, such as replicas, grows.

    A full collection visits all objects and stops every thread meanwhile. So the collector's
    objects are frozen whenever there are `per_freeze` more things than at the last freeze.

    A frozen object is still freed with its last reference, but a frozen reference cycle never is.
    The objects of a removed thing therefore must form no cycle. Other cycles that are alive at a
    freeze are leaked. That leak is bounded, because a freeze happens only when the count reaches a
    new maximum.
    """

    def __init__(self, per_freeze: int) -> None:
        self._per_freeze = per_freeze
        self._count_at_last_freeze = 0

    def note(self, count: int) -> None:
        """Freeze the collector's objects if `count` has grown enough since the last freeze."""
        if count >= self._count_at_last_freeze + self._per_freeze:
            self._count_at_last_freeze = count
            # Saves a pause of about 20 ms for each 1,000 replicas in each full collection. To
            # measure: time gc.collect() in a broker that has opened its replicas.
            gc.collect()
            gc.freeze()
