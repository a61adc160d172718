"""Decides which ISR change a leader proposes (tests/SAFETY.md, rule 5, KIP-841, KIP-903). No I/O.

A follower joins once it has reached the high watermark and the start of the leader epoch. It leaves
if it has not caught up for replica.lag.time.max.ms, cannot append, or is *silent* (has stopped
responding). Removals have priority, because they can unblock the high watermark.

A member also leaves if its disk has been far slower than the others' for some seconds
(disk_delay.py). If that member is the leader, it proposes the ISR without itself, and the
controller elects another member. A replica with a slow disk joins only if the ISR has too few
faster members.

Silent followers can mean that the leader itself is cut off. The leader therefore *resigns* if
min.insync.replicas cannot be met without the silent followers, but can be met by them alone. An
example is a partition with three replicas and min.insync.replicas=2, whose two followers are both
silent.

To resign, the leader proposes an ISR that consists of one silent member, its successor. The other
members are left out for two reasons:

- An ISR of one is below min.insync.replicas, so no new record can be committed (SAFETY rule 6). The
  members that left, including the old leader, therefore still have every committed record. One of
  them can be elected if the successor turns out to be dead.
- The successor cannot resign to a member of its ISR in turn.

The followers may have left the ISR before they fell silent, for example because they were fenced.
The successor is then an eligible leader replica (ELR): one that is
outside the ISR but has all committed records. If all brokers are cut off from each other, each new
leader would resign in turn, so repeated resignations are delayed (resignation_pause.py). An ELR
lacks the uncommitted records, so a leader that has acknowledged one with acks=1 stays (SAFETY rule
65). The state machine then passes no electable replica.

An old leader that can still connect to its successor can follow it, and so helps the successor to
meet min.insync.replicas. If one of three replicas is dead and the other is silent, the leader
therefore first shrinks the ISR, and then resigns to the silent replica.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from broker.replication.state.disk_delay import NO_DELAY, DiskWriteLatency, is_far_slower
from broker.replication.state.isr import (
    UNKNOWN_BROKER_EPOCH,
    IsrChange,
    PendingExpand,
    PendingShrink,
)
from broker.replication.state.progress import BrokerView, FollowerProgress


@dataclass(frozen=True, slots=True)
class IsrDecisionInputs:
    """The leader's inputs to an ISR decision. `members` is the committed ISR."""

    node_id: int
    leader_epoch: int
    partition_epoch: int
    replicas: tuple[int, ...]
    members: tuple[int, ...]
    high_watermark: int
    epoch_start_offset: int
    replica_lag_ms_max: int
    required_in_sync: int = 1
    """The smallest ISR that can commit: min(min.insync.replicas, replication factor)."""
    unreachable: frozenset[int] = frozenset()
    """Brokers that do not respond when this broker tries to replicate from them."""
    leader_disk_delay: DiskWriteLatency = NO_DELAY
    slow: int | None = None
    """The ISR member to remove because of its slow disk, if any."""
    silent_brokers: frozenset[int] = frozenset()
    """The live brokers that do not respond as followers at present. Empty below metadata.version
    31.
    """
    electable: tuple[int, ...] = ()
    """The eligible leader replicas to which the leader may resign now."""
    resume_offset: int = 0
    """The end of the offsets that an accepted loss leaves unused (leader/lost_offsets.py)."""


def decide_isr_change(
    facts: IsrDecisionInputs,
    followers: Mapping[int, FollowerProgress],
    brokers: Mapping[int, BrokerView],
    now_ms: int,
) -> PendingExpand | PendingShrink | None:
    members = facts.members
    removed = frozenset(
        replica
        for replica, follower in followers.items()
        if replica in members and not follower.is_keeping_up(now_ms, facts.replica_lag_ms_max)
    )
    if removed:
        remaining = tuple(member for member in members if member not in removed)
        if len(remaining) < facts.required_in_sync <= len(members):
            remaining = _choose_successor(facts, followers, brokers) or remaining
            removed = frozenset(members).difference(remaining)
        return PendingShrink(
            members, removed, _build_isr_change(facts, remaining, followers, brokers)
        )
    if facts.electable and (remaining := _choose_elr_successor(facts, followers, brokers)):
        return PendingShrink(
            members, frozenset(members), _build_isr_change(facts, remaining, followers, brokers)
        )
    if facts.slow is not None:
        remaining = tuple(member for member in members if member != facts.slow)
        change = _build_isr_change(facts, remaining, followers, brokers)
        return PendingShrink(members, frozenset([facts.slow]), replace(change, slow=facts.slow))
    for replica, follower in followers.items():
        if (
            replica not in members
            and _may_join(facts, replica, follower, brokers.get(replica), now_ms)
            and not is_disk_too_slow_for_isr(facts, followers, replica, follower.disk.recent_ms)
        ):
            change = _build_isr_change(facts, (*members, replica), followers, brokers)
            return PendingExpand(members, replica, change)
    return None


def is_disk_too_slow_for_isr(
    facts: IsrDecisionInputs, followers: Mapping[int, FollowerProgress], replica: int, delay_ms: int
) -> bool:
    """Whether `replica`, whose writes take `delay_ms`, is too slow for the ISR.

    `is_far_slower` compares its disk with those of the other ISR members, including the leader. A
    follower is left out of the comparison while its log end offset is unknown, for example because
    it has disconnected.
    """
    others = (
        facts.leader_disk_delay if member == facts.node_id else followers[member].disk
        for member in facts.members
        if member != replica
        and (member == facts.node_id or followers[member].log_end_offset is not None)
    )
    return is_far_slower(delay_ms, others, facts.required_in_sync)


def would_resign_to_elr(
    facts: IsrDecisionInputs,
    followers: Mapping[int, FollowerProgress],
    brokers: Mapping[int, BrokerView],
) -> bool:
    """Whether one of `facts.electable` could meet min.insync.replicas in place of the leader."""
    return bool(facts.electable and _choose_elr_successor(facts, followers, brokers))


def _choose_successor(
    facts: IsrDecisionInputs,
    followers: Mapping[int, FollowerProgress],
    brokers: Mapping[int, BrokerView],
) -> tuple[int, ...]:
    """Choose the replica that takes over from a leader that seems cut off from its followers.

    Return an ISR of one silent (unresponsive) member. The candidates are the silent followers whose
    brokers are neither fenced nor shutting down. The controller still considers them alive, which
    suggests that the fault is on the leader's side.

    Return () if the leader should stay: there are fewer candidates than min.insync.replicas, or
    none of them is in the ISR.
    """
    silent = [
        replica
        for replica in facts.replicas
        if replica in followers
        and followers[replica].silent
        and replica in brokers
        and brokers[replica].eligible
    ]
    if len(silent) < facts.required_in_sync:
        return ()
    return tuple(replica for replica in silent if replica in facts.members)[:1]


def _choose_elr_successor(
    facts: IsrDecisionInputs,
    followers: Mapping[int, FollowerProgress],
    brokers: Mapping[int, BrokerView],
) -> tuple[int, ...]:
    """Choose an eligible leader replica that takes over from a leader with too few followers.

    The successor must be able to meet min.insync.replicas with the silent brokers. This broker is
    counted too if it can connect to the successor.

    The search begins after the leader, so that repeated resignations try every replica. Return ()
    if the leader should stay, for example because enough followers can still rejoin its ISR.
    """
    position = facts.replicas.index(facts.node_id)
    live = [
        replica
        for replica in facts.replicas[position + 1 :] + facts.replicas[:position]
        if replica in brokers and brokers[replica].eligible
    ]
    silent = [
        replica
        for replica in live
        if replica in facts.silent_brokers and followers[replica].broker_epoch is None
    ]
    if 1 + len(live) - len(silent) >= facts.required_in_sync:
        return ()
    for replica in silent:
        in_sync_count = len(silent) if replica in facts.unreachable else len(silent) + 1
        if replica in facts.electable and in_sync_count >= facts.required_in_sync:
            return (replica,)
    return ()


def _may_join(
    facts: IsrDecisionInputs,
    replica: int,
    follower: FollowerProgress,
    broker: BrokerView | None,
    now_ms: int,
) -> bool:
    """Whether a follower may join the ISR.

    It must have reached the high watermark, the start of the leader epoch and the resume offset. It
    must also have caught up within replica.lag.time.max.ms, or the next ISR check would remove it
    again.

    The preferred leader is kept out while connections to it get no response (`facts.unreachable`).
    It can be caught up all the same, because a follower opens its own connection to the leader.
    Once in the ISR, it would be elected, be unreachable for its followers and resign, over and
    over. It joins all the same if the ISR is below its minimum, provided that the controller knows
    not to elect it.
    """
    end = follower.log_end_offset
    is_unwanted = replica == facts.replicas[0] and replica in facts.unreachable
    is_needed = len(facts.members) < facts.required_in_sync
    return (
        end is not None
        and end >= facts.high_watermark
        and end >= facts.epoch_start_offset
        and end >= facts.resume_offset
        and replica in facts.replicas
        and (is_needed or not is_unwanted)
        and follower.is_keeping_up(now_ms, facts.replica_lag_ms_max)
        and follower.eligible(broker)
    )


def _build_isr_change(
    facts: IsrDecisionInputs,
    members: tuple[int, ...],
    followers: Mapping[int, FollowerProgress],
    brokers: Mapping[int, BrokerView],
) -> IsrChange:
    return IsrChange(
        facts.leader_epoch,
        facts.partition_epoch,
        tuple((member, _broker_epoch(member, followers, brokers)) for member in members),
    )


def _broker_epoch(
    member: int, followers: Mapping[int, FollowerProgress], brokers: Mapping[int, BrokerView]
) -> int:
    """The broker epoch that `member` sent when it subscribed to this partition. If it is not
    subscribed, the epoch of its broker registration."""
    follower = followers.get(member)
    if follower is not None and follower.broker_epoch is not None:
        return follower.broker_epoch
    broker = brokers.get(member)
    return UNKNOWN_BROKER_EPOCH if broker is None else broker.broker_epoch
