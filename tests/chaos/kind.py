"""What a kind of fault consists of. `faults.py` explains how a fault runs, and lists all kinds."""

from __future__ import annotations

import random
from collections.abc import Callable, Generator
from dataclasses import dataclass

from tests.chaos.scene import Scene
from tests.chaos.schedule import KindPlan


@dataclass(frozen=True, slots=True)
class Harm:
    """What was done, to which nodes, and in how many seconds the fault goes on."""

    about: str
    seconds: float
    nodes: frozenset[int] = frozenset()


Steps = Generator[Harm]
Fault = Callable[[Scene, random.Random, float], Steps]
"""Made of the scene, the dice and the seconds to hold."""


@dataclass(frozen=True, slots=True)
class Kind:
    """One kind of fault. `needs`: "network", "disks", "clock" or nothing."""

    fault: Fault
    hold_seconds: tuple[float, float]
    bound_seconds: float
    stops: bool = False
    alone: bool = False
    needs: str = ""
    early: bool = False

    def plan(self, name: str) -> KindPlan:
        return KindPlan(name, self.hold_seconds, self.alone, self.early)
