"""Lasting faults under which release 0.6.0 stops serving."""

from __future__ import annotations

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

STORIES: Final = {
    "two survivors": LastingSettings(controllers=1, faults=(_SILENT_CONTROLLER,)),
    "one replica": _small(_SILENT_CONTROLLER, replicas=1, is_combined=True),
    "missed change": _small(Fault("death in mid-broadcast"), replicas=2, is_combined=False),
    "refused peer": _small(Fault("link refused", "leader"), replicas=1, is_combined=False),
    "stale pair": LastingSettings(
        controllers=1, faults=(Fault("internal port dropped", "active controller"),)
    ),
    "last follower": LastingSettings(
        is_combined=False, retired=1, faults=(Fault("link refused", "leader"),)
    ),
    "deaf controller": LastingSettings(
        faults=(Fault("internal port refused", "active controller"),)
    ),
}
