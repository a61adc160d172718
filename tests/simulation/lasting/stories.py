"""Lasting faults under which the planted faults show."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from tests.simulation.lasting.settings import Fault, LastingSettings


def _small(fault: Fault, *, replicas: int, is_combined: bool) -> LastingSettings:
    return LastingSettings(
        brokers=2,
        controllers=1,
        partitions=2,
        replicas=replicas,
        min_isr=1,
        is_combined=is_combined,
        faults=(fault,),
    )


_SILENT_CONTROLLER: Final = Fault("silent node", "active controller")
_LAST_FOLLOWER: Final = LastingSettings(
    is_combined=False, retired=1, faults=(Fault("link refused", "leader"),)
)

STORIES: Final = {
    "two survivors": LastingSettings(controllers=1, faults=(_SILENT_CONTROLLER,)),
    "one replica": _small(_SILENT_CONTROLLER, replicas=1, is_combined=True),
    "missed change": _small(Fault("death in mid-broadcast"), replicas=2, is_combined=False),
    "refused peer": _small(Fault("link refused", "leader"), replicas=1, is_combined=False),
    "stale pair": LastingSettings(
        controllers=1, faults=(Fault("internal port dropped", "active controller"),)
    ),
    "last follower": replace(_LAST_FOLLOWER, producers=("idempotent",)),
    "last follower and acks=1": _LAST_FOLLOWER,
    "deaf controller": LastingSettings(
        faults=(Fault("internal port refused", "active controller"),)
    ),
}
