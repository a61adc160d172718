"""What a run with blackouts is made of."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final

from tests.simulation.settings import KINDS, UNCLEAN_MARK, Settings

BLACKOUTS_FROM: Final = 900_000
"""In seeds from here on, all nodes lose their power under plain load, after other faults."""
TOPIC: Final = "events"

CALM: Final = "blackout of a healthy cluster"
AMID_FAULTS: Final = "blackout amid other faults"
AFTER_TWO_LEADERS: Final = "blackout after two leaders failed"
AFTER_DELETION: Final = "blackout after all was deleted"
PRELUDES: Final = (CALM, AMID_FAULTS, AFTER_TWO_LEADERS, AFTER_DELETION)
SECOND_CUT: Final = "second cut during the start"
AWAY: Final = "a node stays away"
LIE: Final = "a disk lies about its syncs"
BLACKOUT_FAULTS: Final = (*PRELUDES, SECOND_CUT, AWAY, LIE, UNCLEAN_MARK)


@dataclass(frozen=True, slots=True)
class Blackout:
    prelude: str
    is_cut_twice: bool = False
    has_absent_node: bool = False


@dataclass(frozen=True, slots=True)
class BlackoutSettings(Settings):
    topics: tuple[str, ...] = (TOPIC,)
    partitions: int = 3
    patience_s: tuple[float, ...] = (0.3, 1.0)
    blackouts: tuple[Blackout, ...] = ()
    has_lying_disk: bool = False


def draw_blackouts(seed: int) -> BlackoutSettings:
    """Of four consecutive seeds, one has unclean marks and one has a disk that lies."""
    chance, number = random.Random(seed), seed - BLACKOUTS_FROM
    has_unclean_marks, has_lying_disk = number % 4 == 1, number % 4 == 3
    write_caching = has_unclean_marks and chance.random() < 0.3
    # The manual promises nothing if the disk lies and the only other copy stays away.
    preludes = (CALM, AMID_FAULTS) if has_lying_disk else PRELUDES
    blackouts = []
    for prelude in chance.choices(preludes, k=3):
        may_be_absent = not has_unclean_marks and (prelude == CALM or not has_lying_disk)
        is_absent = may_be_absent and chance.random() < 0.6
        blackouts.append(Blackout(prelude, chance.random() < 0.4, is_absent))
    # A failed sync leaves an unclean mark, and then the partition may wait for the absent node.
    left_out = {"topic made anew"} if has_unclean_marks else {"topic made anew", "disk error"}
    return BlackoutSettings(
        blackouts=tuple(blackouts),
        has_lying_disk=has_lying_disk,
        write_caching=write_caching,
        flushes_each_batch=write_caching,
        unclean_mark_share=chance.choice((0.7, 1.0)) if has_unclean_marks else 0.0,
        # A replica that begins after a producer's records does not know its sequences.
        producers=("plain" if AFTER_DELETION in preludes else "idempotent", "loose"),
        produce_pause_s=chance.choice((0.02, 0.1)),
        fault_pause_s=chance.choice((0.2, 0.5)),
        segment_bytes=chance.choice((4_096, 1 << 20)),
        weights={kind: float(kind not in left_out) for kind in KINDS},
    )
