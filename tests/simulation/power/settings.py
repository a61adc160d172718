"""What a run with power cuts of all nodes is made of."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final

from controller.metadata.state import OFFSETS_TOPIC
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
POWER_FAULTS: Final = (CUT, SECOND_CUT, CRASH, RESTART)


@dataclass(frozen=True, slots=True)
class PowerSettings(Settings):
    topics: tuple[str, ...] = TOPICS
    partitions: int = 2
    """Of the input, with one application each. All applications share the outputs."""
    producers: tuple[str, ...] = ()
    durable: bool = True
    """The ledger checks only the topics with flush.messages=1."""
    flushed: tuple[str, ...] = ()
    """The topics with flush.messages=1."""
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

    def is_synced(self, topic: str) -> bool:
        """Return whether the topic must keep what a transaction has written to it."""
        return bool(self.flushed) if topic == OFFSETS_TOPIC else topic in self.flushed


def draw_power(seed: int) -> PowerSettings:
    """Twelve consecutive seeds have each mix of flushed topics, protocol and cluster size."""
    chance, number = random.Random(seed), seed - POWER_FROM
    brokers = (1, 3)[number // 6 % 2]
    sequels = (None, SECOND_CUT, CRASH, RESTART)
    return PowerSettings(
        brokers=brokers,
        controllers=brokers,
        flushed=(TOPICS, (), TOPICS)[number % 3],
        protocol=(1, 2)[number // 3 % 2],
        sequels=tuple(chance.choices(sequels, k=chance.choice((2, 3)))),
        survival_share=chance.choice((0.0, 0.5)),
        segment_bytes=chance.choice((4_096, 1 << 20)),
    )
