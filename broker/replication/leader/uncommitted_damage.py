"""Decides what a leader does when damage that it cannot repair blocks a follower.

Usually the leader sends a *placeholder*: a batch that marks the offsets as damaged in the
follower's log. The high watermark then passes the damaged offsets, and consumers wait there until a
copy is found or an operator accepts the loss.

That wait is needless if the records were never committed. Every replica in the ISR or among the
eligible leader replicas (ELR) has all committed records. If such a replica's log ends inside the
damaged range, the rest of the range was never committed, and the leader resigns. The rest is an
ordinary failover: as a follower, the former leader truncates what its successor lacks, and
producers send their unacknowledged batches again.

Intact records after the range are truncated too. Keeping them would put a producer's later batches
before its retry of the damaged one. They may have been acknowledged with acks=1, so the replica
first copies them for the operator (follower/cut_copy.py).
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from broker.replication.partition import Partition
from controller.metadata.state import ClusterState
from storage.damage.log_damage import Damage

ELIGIBLE_WAIT_MS: Final = 30_000
"""How long after finding the damage a leader waits for an ISR or ELR member that has not connected.

That replica's broker may still be starting. Sending a placeholder early would let another follower
join the ISR. That empties the ELR, so the awaited replica could not be elected any more.
"""


class Action(Enum):
    SEND_PLACEHOLDER = "send a placeholder"
    WAIT = "wait"
    RESIGN = "resign"


def decide_damaged_range_action(leader: Partition, damage: Damage, state: ClusterState) -> Action:
    if damage.end_offset <= leader.high_watermark:
        return Action.SEND_PLACEHOLDER
    machine, info = leader.machine, state.partition(leader.topic_id, leader.index)
    if (
        info is None
        or info.partition_epoch != machine.partition_epoch
        or machine.pending_isr_change
    ):
        return Action.WAIT  # the ISR is changing, so a follower may no longer be eligible
    eligible = {*info.isr, *info.elr} - {machine.node_id}
    # `position` is the next offset to send, so the follower's log ends at or below it. It is used
    # because the leader does not track the log end offset of a follower that is still catching up.
    subscribed = [
        subscription
        for subscription in leader.feed.subscriptions
        if subscription.follower_id in eligible
        and _can_lead(leader, subscription.follower_id, state)
    ]
    lacking = [
        subscription for subscription in subscribed if subscription.position < damage.end_offset
    ]
    uncommitted_offset = max(damage.base_offset, leader.high_watermark)
    if any(
        subscription.position >= uncommitted_offset and not subscription.in_flight_bytes
        for subscription in lacking
    ):
        return Action.RESIGN
    if any(
        subscription.position < damage.base_offset or subscription.in_flight_bytes
        for subscription in lacking
    ):
        return Action.WAIT  # that replica first receives the intact records before the range
    if len(subscribed) < len(eligible) and leader.usable_log.damage.age_ms < ELIGIBLE_WAIT_MS:
        return Action.WAIT
    return Action.SEND_PLACEHOLDER


def _can_lead(leader: Partition, broker_id: int, state: ClusterState) -> bool:
    """Whether the subscribed follower is its broker's current process, and would be elected."""
    follower, broker = leader.machine.followers.get(broker_id), state.brokers.get(broker_id)
    return (
        follower is not None
        and broker is not None
        and broker.broker_epoch == follower.broker_epoch
        and not (broker.fenced or broker.in_controlled_shutdown)
        and not (follower.silent or follower.cannot_append)
    )
