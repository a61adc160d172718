"""The states of a classic group, and the transitions between them.

The log determines four of the five states: only `replay` moves a group to EMPTY,
COMPLETING_REBALANCE, STABLE or DEAD. PREPARING_REBALANCE exists only in the coordinator. The log
does not store which members are joining, so they join again after a change of coordinator.

A *round* is the join phase of a rebalance. Each state's docstring lists how requests are handled in
it (Action), which states can follow (Transition), and which can precede it (Previous).
"""

from __future__ import annotations

from enum import Enum
from typing import Final


class GroupState(Enum):
    """The state of a group. Values are the names that DescribeGroups and ListGroups use."""

    EMPTY = "Empty"
    """The group has no members, but may have committed offsets.

    Action: JoinGroup starts a round that lasts for group.initial.rebalance.delay.ms. Heartbeat,
    SyncGroup and LeaveGroup return UNKNOWN_MEMBER_ID. OffsetCommit without a generation is allowed,
    for admin tools and for consumers without a subscription. Offsets expire
    offsets.retention.minutes after the last member left, if that is set.
    Transition: a first member joins → PREPARING_REBALANCE; DeleteGroups, or the last offset expires
    → DEAD.
    Previous: PREPARING_REBALANCE (all members left), or none.
    In every state, a first heartbeat of the consumer protocol turns the group into a consumer group
    → DEAD.
    """

    PREPARING_REBALANCE = "PreparingRebalance"
    """A round is open: members join, while the former generation is still valid.

    Action: JoinGroup waits for the end of the round. Heartbeat returns REBALANCE_IN_PROGRESS and
    extends the session. SyncGroup returns REBALANCE_IN_PROGRESS. OffsetCommit of the former
    generation is allowed, because members commit before they give up partitions.
    Transition: all members have joined, or the rebalance time-out has passed
    → COMPLETING_REBALANCE; no member is left → EMPTY. The time-out removes members that have not
    joined, except static ones.
    Previous: EMPTY, COMPLETING_REBALANCE, STABLE.
    """

    COMPLETING_REBALANCE = "CompletingRebalance"
    """A generation is stored and its members know it, but the leader has not assigned yet.

    Action: SyncGroup of a follower waits, and that of the leader stores the assignment. Heartbeat
    succeeds. OffsetCommit returns REBALANCE_IN_PROGRESS. JoinGroup with unchanged metadata repeats
    the response.
    Transition: the assignment is stored → STABLE; a member joins, joins with other metadata,
    leaves, crashes, or does not sync within the rebalance time-out → PREPARING_REBALANCE.
    Previous: PREPARING_REBALANCE.
    """

    STABLE = "Stable"
    """Every member can fetch its assignment.

    Action: Heartbeat succeeds, SyncGroup returns the stored assignment, OffsetCommit is allowed.
    JoinGroup returns the current generation to a follower with unchanged metadata, and to a
    restarted static member.
    Transition: a member joins, leaves, crashes or changes its metadata, or the leader joins again
    → PREPARING_REBALANCE; a static member gets a new id → STABLE.
    Previous: COMPLETING_REBALANCE, STABLE. Also EMPTY, for a group that was a consumer group until
    its last member of that protocol left. Such a group has no leader, and rebalances at once.
    """

    DEAD = "Dead"
    """The group is deleted, and the log has a tombstone. The object is dropped. A new group may use
    the same group id at once.

    Action: none. Transition: none. Previous: EMPTY; any state if it becomes a consumer group.
    """


VALID_PREVIOUS_STATES: Final = {
    GroupState.EMPTY: frozenset({GroupState.PREPARING_REBALANCE}),
    GroupState.PREPARING_REBALANCE: frozenset(
        {GroupState.EMPTY, GroupState.COMPLETING_REBALANCE, GroupState.STABLE}
    ),
    GroupState.COMPLETING_REBALANCE: frozenset({GroupState.PREPARING_REBALANCE}),
    GroupState.STABLE: frozenset(
        {GroupState.COMPLETING_REBALANCE, GroupState.STABLE, GroupState.EMPTY}
    ),
    GroupState.DEAD: frozenset(
        {
            GroupState.EMPTY,
            GroupState.PREPARING_REBALANCE,
            GroupState.COMPLETING_REBALANCE,
            GroupState.STABLE,
        }
    ),
}
