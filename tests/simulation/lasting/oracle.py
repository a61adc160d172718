"""Says what a cluster must serve while its faults last. Pure, and imports nothing of the product.

The oracle knows which processes work, which connections can be opened, and the replicas of each
partition. Wherever it demands less than everything, a docstring or a comment gives the reason.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, Flag, auto


class Link(Enum):
    """What a broker finds when it connects to the internal port of another node."""

    OPEN = auto()
    REFUSED = auto()
    SILENT = auto()


class Can(Flag):
    """What one partition must do."""

    NOTHING = 0
    READ = auto()
    """Return its first offset and committed records."""
    READ_END = auto()
    """Return its end offset, or the offsets that a group has committed to it."""
    APPEND = auto()
    """Accept a write with acks=1."""
    COMMIT = auto()
    """Accept a write with acks=all."""
    COORDINATE = READ_END | APPEND | COMMIT
    EVERYTHING = READ | COORDINATE


@dataclass(frozen=True, slots=True)
class Placement:
    """One partition. Without a controller, this is the newest state that a working broker has."""

    leader: int | None
    isr: frozenset[int]
    eligible: frozenset[int]
    """The ELR."""
    possible: frozenset[int]
    """All replicas that a controller might have elected since, including the two sets above."""
    informed: frozenset[int]
    """The brokers that have received this leader epoch."""
    isr_before: frozenset[int]
    """The ISR before the first fault."""
    has_acknowledged_tail: bool
    """Whether the leader works, and has acknowledged records that are not committed."""


@dataclass(frozen=True, slots=True)
class Topology:
    working: frozenset[int]
    """The brokers that run, have their disk, and are reached by clients."""
    heard: frozenset[int]
    """The working brokers that reach an active controller which has a majority."""
    links: Mapping[tuple[int, int], Link]
    """From each broker to each broker."""
    min_isr: int
    has_one_fault_of_three: bool
    """Whether one fault has hit a cluster of at least three live brokers and three controllers."""

    def reaches(self, source: int, target: int) -> bool:
        return self.links[source, target] is Link.OPEN


def duties(topology: Topology, partition: Placement, *, has_consent: bool = False) -> Can:
    """Return what the partition must do. With `has_consent`, an operator accepts stale reads."""
    if topology.has_one_fault_of_three and len(partition.isr_before) >= 3:
        return Can.EVERYTHING  # rule 61, whoever is the active controller and the leader by now
    if topology.heard:
        return _with_controller(topology, partition)
    return _without_controller(topology, partition, has_consent)


def _with_controller(topology: Topology, partition: Placement) -> Can:
    # Any other replica may lack committed records, or cannot learn that it leads.
    candidates = (partition.isr | partition.eligible) & topology.heard
    if not candidates:
        return Can.NOTHING
    if partition.has_acknowledged_tail and partition.leader in topology.heard:
        candidates &= partition.isr  # the others would discard those records (rule 65)
    replicas = partition.possible & topology.heard
    for leader in candidates:
        if sum(topology.reaches(replica, leader) for replica in replicas) >= topology.min_isr:
            return Can.EVERYTHING
    # The high watermark cannot move. A new leader's may be below one that clients have seen.
    return Can.READ | Can.APPEND


def _without_controller(topology: Topology, partition: Placement, has_consent: bool) -> Can:
    """Nobody can elect a leader or shrink an ISR. But a controller that the brokers do not reach
    may have elected any possible successor, so the leader has to ask those."""
    leader = partition.leader
    if leader is None or leader not in topology.working & partition.informed:
        return Can.NOTHING
    successors = partition.possible - {leader}
    confirming = {other for other in successors if topology.reaches(leader, other)}
    refusing = {other for other in successors if topology.links[leader, other] is Link.REFUSED}
    following = {
        member
        for member in partition.isr & topology.working & partition.informed
        if topology.reaches(member, leader)
    }
    can = Can.NOTHING
    if has_consent or confirming & partition.isr:
        can |= Can.READ
    if has_consent or successors == confirming | refusing:  # a silent one may have newer records
        can |= Can.READ | Can.READ_END
    # If all of them refuse, a firewall around the leader may hide a successor that accepts writes.
    if successors == confirming | refusing and (confirming or not successors):
        can |= Can.NOTHING if _may_be_resigning(topology, partition, leader) else Can.APPEND
    if Can.READ in can and following == partition.isr and len(following) >= topology.min_isr:
        can |= Can.COMMIT if confirming or not successors else Can.NOTHING
    if following != partition.isr or len(following) < topology.min_isr:
        # As above, but a leader from before the faults has the highest high watermark.
        can &= ~Can.READ_END if partition.isr != partition.isr_before else can
    return can


def _may_be_resigning(topology: Topology, partition: Placement, leader: int) -> bool:
    """Whether so few replicas reach the leader that it may have proposed a successor.

    A controller that returns would accept the proposal, and the successor would discard all records
    that the leader has acknowledged alone since then (rule 65).
    """
    reaching = {r for r in partition.possible & topology.working if topology.reaches(r, leader)}
    cut_off = partition.possible - reaching
    if len(reaching & partition.isr) >= topology.min_isr:
        return False
    if len(partition.isr) >= topology.min_isr:
        return len(cut_off) >= topology.min_isr
    return bool(cut_off & partition.eligible) and not partition.has_acknowledged_tail


def are_connected(topology: Topology, first: Placement, second: Placement) -> bool:
    """Whether the leaders of two partitions reach each other.

    Markers, admissions and the state of share groups go directly from one leader to the other.
    No broker relays them. This is a limit of the product, and has no reason of safety.
    """
    if first.leader is None or second.leader is None:
        return True
    if not {first.leader, second.leader} <= topology.working:
        return True  # a partition with duties must get another leader
    return topology.reaches(first.leader, second.leader) and topology.reaches(
        second.leader, first.leader
    )
