"""What a run is made of; drawn from its seed, or given."""

from __future__ import annotations

import random
from dataclasses import dataclass, field, replace
from typing import Literal

from tests.simulation.ageing.settings import AGEING_FAULTS, AgeingPlan, draw_ageing
from tests.simulation.archive.settings import BACKED_UP, TIERED, ArchivePlan, draw_archive
from tests.simulation.broker_node import BrokerTimes
from tests.simulation.mistakes.settings import FAULTS_BESIDE_MISTAKES, draw_mistakes
from tests.simulation.shares.settings import TOPIC, GroupSettings, draw_group

KINDS = (
    "crash",
    "power cut",
    "crash in mid-write",
    "pause of a broker",
    "crash of a controller",
    "pause of a controller",
    "controller replaced",
    "cut off",
    "cut off one way",
    "cut between two",
    "slow link",
    "connection reset",
    "calls lost",
    "calls repeated",
    "slow disk",
    "disk full",
    "disk error",
    "clock jump",
    "clean restart",
    "topic made anew",
)
UNCLEAN_MARK = "unclean mark on synced logs"


REASSIGNED_FROM = 1_000
"""Seeds from here on move partitions too. Those below stay what they were: planted faults and
regressions are found by them."""


DELETED_FROM = 2_000
"""Seeds from here on delete records too, and move nothing. Producers are not idempotent: a replica
that begins after their records does not know their sequences, as in Kafka."""


SHARED_FROM = 100_000
"""In seeds from here on, a share group consumes the records."""
NOT_WITH_SHARES = "topic made anew"
"""The README describes why these seeds lack this fault."""


MISTAKES_FROM = 200_000
"""In seeds from here on, an operator makes mistakes."""


ARCHIVED_FROM = 300_000
"""In seeds from here on, the cluster has an archive, and the operator makes no mistakes."""


AGEING_FROM = 400_000
"""In seeds from here on, all features run together, disks rot and days pass."""


def is_upgraded(seed: int) -> bool:
    """Every second of these seeds begins with controllers of the first release."""
    return seed >= REASSIGNED_FROM and seed % 2 == 1


@dataclass(frozen=True, slots=True)
class Settings:
    """Times in seconds unless said; `weights` by kind of fault."""

    brokers: int = 3
    controllers: int = 3
    topics: tuple[str, ...] = ("events", "orders")
    partitions: int = 2
    write_caching: bool = False
    """Whether all brokers have `ottla.log.write.caching=true`."""
    flushes_each_batch: bool = False
    """Whether all topics have `flush.messages=1`, which matters only with write caching."""
    unclean_mark_share: float = 0.0
    """The share of power cuts that leave the mark of release 0.8.0, or of a failed sync."""
    producers: tuple[str, ...] = ("idempotent", "plain", "loose")
    produce_pause_s: float = 0.1
    timeouts_s: tuple[float, ...] = (1.0, 4.0, 10.0)
    """Of a produce request, one of these for each producer."""
    patience_s: tuple[float, ...] = (0.3, 1.0, 4.0, 12.0)
    """After which a producer sends a batch again, likewise."""
    trouble_s: float = 20.0
    recovery_s: float = 40.0
    fault_pause_s: float = 0.5
    """Mean time between two faults."""
    restart_s: tuple[float, float] = (0.05, 2.5)
    """How long a killed broker stays down."""
    power_s: tuple[float, float] = (0.3, 3.0)
    """How long a machine stays without power."""
    slow_s: tuple[float, ...] = (0.02, 0.1, 0.5, 1.5)
    """The longest delay of a message on a slow link, one of these."""
    slow_links: Literal["all", "between brokers", "to controllers"] = "all"
    aims_at_joining: bool = False
    """Whether faults prefer a broker that a leader has just proposed for its ISR."""
    leader_cut_share: float = 0.2
    """Of the hosts that are cut off: a leader, until it is replaced, while clients reach it."""
    slow_share: float = 1.0
    """Of the messages on a slow link, so many are late; what follows them on their stream waits."""
    slow_both_share: float = 0.5
    """Of slow links: slow in both directions."""
    overtaking: bool = False
    """The acknowledgements that are in flight when a follower loses power arrive just after its
    next process has subscribed, and the response to that subscription is late."""
    clock_skew: float = 0.01
    segment_bytes: int = 16_384
    lease_ms: int = 1_000
    leader_imbalance_check_ms: int = 2_000
    reassign_pause_s: float | None = None
    """Mean time between two reassignments; None: partitions stay where they are."""
    reassigned_replicas: tuple[int, ...] = (2, 3, 3)
    """How many replicas a reassignment asks for, one of these."""
    delete_pause_s: float | None = None
    """Mean time between two deletions of records; None: there are none."""
    upgraded: bool = False
    """The controllers begin with the previous release, and are upgraded during the trouble."""
    share_group: GroupSettings | None = None
    archive: ArchivePlan | None = None
    ageing: AgeingPlan | None = None
    mistakes: tuple[str, ...] = ()
    """Kinds of mistakes, which an operator makes one after the other."""
    calm_share: float = 0.5
    """The share of mistakes that no other fault accompanies."""
    times: BrokerTimes = field(default_factory=BrokerTimes)
    weights: dict[str, float] = field(default_factory=lambda: dict.fromkeys(KINDS, 1.0))

    @property
    def durable(self) -> bool:
        """Whether records count only after their sync, so that the power may fail anywhere."""
        return not self.write_caching or self.flushes_each_batch

    @property
    def broker_ids(self) -> range:
        return range(1, self.brokers + 1)

    @property
    def controller_ids(self) -> range:
        return range(101, 101 + self.controllers)


def settings_of(seed: int) -> Settings:
    """A run as its seed wants it: sizes, and which faults it sees more of than of others."""
    chance = random.Random(seed)
    weights = {kind: chance.choice((0.0, 0.5, 1.0, 1.0, 3.0)) for kind in KINDS}
    if not any(weights.values()):
        weights = dict.fromkeys(KINDS, 1.0)
    drawn = replace(
        Settings(),
        brokers=chance.choice((3, 3, 3, 4)),
        controllers=chance.choice((1, 3, 3)),
        write_caching=seed % 7 in (3, 6),
        flushes_each_batch=seed % 7 == 6,
        unclean_mark_share=0.7 if seed % 7 == 2 else 0.0,
        produce_pause_s=chance.choice((0.03, 0.1, 0.3)),
        fault_pause_s=chance.choice((0.2, 0.4, 0.8)),
        clock_skew=chance.choice((0.0, 0.01, 0.05)),
        segment_bytes=chance.choice((4_096, 16_384, 1 << 20)),
        leader_imbalance_check_ms=chance.choice((1_000, 3_000)),
        weights=weights,
        reassign_pause_s=chance.choice((0.5, 1.5, 4.0)) if seed >= REASSIGNED_FROM else None,
        upgraded=is_upgraded(seed),
    )
    if seed < DELETED_FROM:
        return drawn
    if seed >= AGEING_FROM:
        return replace(
            drawn,
            ageing=draw_ageing(chance),
            archive=replace(draw_archive(chance), transactions=0, lag_ms_max=1_000),
            share_group=replace(
                draw_group(chance), workers=2, echo_share=0.0, state_segment_bytes=8_192
            ),
            brokers=chance.choice((3, 4)),
            topics=(BACKED_UP, TIERED, TOPIC),
            partitions=1,
            producers=("plain",),
            produce_pause_s=0.4,
            trouble_s=15.0,
            recovery_s=25.0,
            fault_pause_s=chance.choice((0.5, 1.0)),
            patience_s=(0.3, 1.0),
            segment_bytes=chance.choice((1_024, 4_096)),
            flushes_each_batch=False,
            upgraded=False,
            reassign_pause_s=chance.choice((None, 1.0)),
            reassigned_replicas=(3,),
            weights=weights | {kind: chance.choice((1.0, 4.0)) for kind in AGEING_FAULTS},
        )
    if seed >= ARCHIVED_FROM:
        return replace(
            drawn,
            archive=draw_archive(chance),
            topics=(BACKED_UP, TIERED),
            producers=("plain",),
            produce_pause_s=chance.choice((0.05, 0.2)),
            # A restore point needs a leader for every partition at the same time.
            fault_pause_s=chance.choice((0.4, 0.8, 1.6)),
            patience_s=(0.3, 1.0),
            segment_bytes=chance.choice((1_024, 4_096)),
            flushes_each_batch=False,
            upgraded=False,
            reassign_pause_s=chance.choice((None, None, 2.0)),
            delete_pause_s=chance.choice((None, None, 2.0)),
        )
    if seed >= MISTAKES_FROM:
        return replace(
            drawn,
            mistakes=draw_mistakes(seed - MISTAKES_FROM),
            topics=("events",),
            producers=("plain",),
            produce_pause_s=0.1,
            patience_s=(1.0, 4.0),
            upgraded=False,
            reassign_pause_s=None,
            weights={kind: weights[kind] + 0.1 for kind in FAULTS_BESIDE_MISTAKES},
        )
    if seed >= SHARED_FROM:
        return replace(
            drawn,
            share_group=draw_group(chance),
            topics=(TOPIC,),
            producers=("plain",),
            produce_pause_s=chance.choice((0.05, 0.15)),
            # A delivery needs two or three partitions to be available at the same time.
            fault_pause_s=chance.choice((0.4, 0.8)),
            patience_s=(0.3, 1.0),
            flushes_each_batch=False,
            upgraded=False,
            reassign_pause_s=chance.choice((None, None, 2.0)),
            delete_pause_s=chance.choice((None, None, 3.0)),
            weights=weights | {"calls repeated": 3.0, NOT_WITH_SHARES: 0.0},
        )
    return replace(
        drawn,
        producers=("plain", "loose"),
        reassign_pause_s=None,
        delete_pause_s=chance.choice((0.2, 0.5, 1.0)),
    )
