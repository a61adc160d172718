"""What a run with power cuts of all nodes is made of."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final

from tests.simulation.lasting.settings import TOPIC as INPUT
from tests.simulation.settings import Settings

POWER_FROM: Final = 800_000
"""In seeds from here on, all nodes lose their power while applications run transactions."""
OUTPUTS: Final = ("invoices", "audit")
TOPICS: Final = (INPUT, *OUTPUTS)

CUT: Final = "power cut of all nodes"
SECOND_CUT: Final = "second cut before any producer starts"
CRASH: Final = "crash before any producer starts"
RESTART: Final = "restart before any producer starts"
ABSENCE: Final = "a node stays away under transactions"
POWER_FAULTS: Final = (CUT, SECOND_CUT, CRASH, RESTART, ABSENCE)


@dataclass(frozen=True, slots=True)
class PowerSettings(Settings):
    topics: tuple[str, ...] = TOPICS
    partitions: int = 2
    """Of the input, with one application each. All applications share the outputs."""
    producers: tuple[str, ...] = ()
    protocol: int = 2
    """The transaction protocol of the applications: 2 with KIP-890, 1 without it."""
    sequels: tuple[str | None, ...] = (None,)
    """For each cut, the fault that follows it at once."""
    survival_share: float = 0.5
    """The probability that an application survives a cut."""

    @property
    def replicas(self) -> int:
        return self.brokers

    @property
    def min_isr(self) -> int:
        return min(self.brokers, 2)


def draw_power(seed: int, *, write_caching: bool | None = None) -> PowerSettings:
    """Twelve consecutive seeds have each mix of syncs, protocol and cluster size."""
    chance, number = random.Random(seed), seed - POWER_FROM
    if write_caching is None:
        write_caching = number % 3 == 1
    has_unclean_marks = number % 3 == 2 and not write_caching
    brokers = (1, 3)[number // 6 % 2]
    sequels = chance.choices((None, SECOND_CUT, CRASH, RESTART), k=chance.choice((2, 3)))
    if brokers == 3 and not (write_caching or has_unclean_marks):
        sequels[chance.randrange(len(sequels))] = ABSENCE
    return PowerSettings(
        brokers=brokers,
        controllers=brokers,
        write_caching=write_caching,
        unclean_mark_share=0.7 if has_unclean_marks else 0.0,
        protocol=(1, 2)[number // 3 % 2],
        sequels=tuple(sequels),
        survival_share=chance.choice((0.0, 0.5)),
        segment_bytes=chance.choice((4_096, 1 << 20)),
    )
