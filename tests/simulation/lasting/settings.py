"""What a run with lasting faults is made of."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final, Literal

from tests.simulation.settings import Settings

LASTING_FROM: Final = 700_000
"""In seeds from here on, the faults stay while the clients must be served."""
TOPIC: Final = "events"

LASTING_FAULTS: Final = (
    "dead node",
    "paused node",
    "silent node",
    "internal port refused",
    "internal port dropped",
    "Raft port closed",
    "link refused",
    "link dropped",
    "link cut one way",
    "failed disk",
    "death in mid-broadcast",
)

Target = Literal["active controller", "leader", "any"]


@dataclass(frozen=True, slots=True)
class Fault:
    kind: str
    target: Target = "any"
    """The node that it hits. A fault of a link hits one direction between it and another node."""


@dataclass(frozen=True, slots=True)
class LastingSettings(Settings):
    topics: tuple[str, ...] = (TOPIC,)
    partitions: int = 3
    producers: tuple[str, ...] = ("idempotent", "loose")
    produce_pause_s: float = 1.0
    patience_s: tuple[float, ...] = (1.0, 4.0)
    trouble_s: float = 15.0
    """The time that the cluster has to adapt to the last fault."""
    replicas: int = 3
    min_isr: int = 2
    """The replicas and this minimum apply to the internal topics too."""
    is_combined: bool = True
    """Whether the first brokers share their nodes with the controllers."""
    retired: int = 0
    """So many of the last brokers have died before the faults, and are still registered."""
    faults: tuple[Fault, ...] = ()
    demands_relays: bool = False
    """Whether transactions and share groups are due although their two leaders have no link."""


def draw_lasting(seed: int) -> LastingSettings:
    """Consecutive seeds begin with each kind of fault in turn."""
    chance = random.Random(seed)
    brokers = chance.choice((1, 2, 2, 3, 3, 3, 3, 4, 5, 5))
    controllers = chance.choice((1, 3, 3))
    is_combined = controllers <= brokers and chance.random() < 0.6
    replicas = min(brokers, chance.choice((1, 2, 3, 3, 3)))
    spare = max(0, brokers - max(2, controllers if is_combined else 0))
    kinds = [LASTING_FAULTS[(seed - LASTING_FROM) % len(LASTING_FAULTS)]]
    if chance.random() < 0.3:
        kinds.append(chance.choice(LASTING_FAULTS))
    targets: tuple[Target, ...] = ("active controller", "leader", "any")
    return LastingSettings(
        brokers=brokers,
        controllers=controllers,
        is_combined=is_combined,
        partitions=min(brokers, 3),
        replicas=replicas,
        min_isr=chance.choice((2, 2, 2, 1)) if replicas == 3 else 1,
        retired=min(spare, chance.choice((0, 0, 0, 1, 2))),
        faults=tuple(Fault(kind, chance.choice(targets)) for kind in kinds),
        clock_skew=chance.choice((0.0, 0.01)),
        producers=chance.choice((("idempotent",), ("idempotent", "loose"))),
    )
