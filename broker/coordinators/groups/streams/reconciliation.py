"""Moves a member of a streams group towards its target tasks, as KIP-848 does for partitions.

No task is active on two members, and no two members of a process have a copy of one task: they
would share its state folder. A member may be *promoted* from the standby copy of a task to the
active copy, or *demoted* the other way. In both cases the task is never removed from the member,
because closing the task would discard its in-memory stores.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.groups.modern.reconciliation import reconcile
from broker.coordinators.groups.modern.records import MemberState
from broker.coordinators.groups.streams.group import StreamsGroup
from broker.coordinators.groups.streams.records import CurrentTasks
from broker.coordinators.groups.streams.topology import (
    ACTIVE_ROLE,
    NO_TASKS,
    STANDBY_ROLE,
    Tasks,
    TaskWithRole,
)


def reconcile_member_tasks(
    group: StreamsGroup, member_id: str, current: CurrentTasks, owned: Tasks | None
) -> CurrentTasks:
    """Return the member's next state. `owned` is the result of `apply_missed_promotions`."""
    if (current.state, current.member_epoch) == (MemberState.STABLE, group.assignment_epoch):
        return current
    target = group.targets.get(member_id, NO_TASKS)
    promoted = _as_standby(target) & current.assigned
    blocked = _tasks_held_by_others(group, member_id, target - current.assigned)
    next_state = reconcile(
        current, target | promoted, group.assignment_epoch, owned, lambda copy: copy not in blocked
    )
    if next_state is current:
        return current
    demoted = _as_standby(next_state.pending_revocation) & target
    assigned = (next_state.assigned - _as_standby(next_state.assigned)) | demoted
    active_since = {
        task: current.epoch_by_active_task.get(task, next_state.member_epoch)
        for task, role in assigned | next_state.pending_revocation
        if role == ACTIVE_ROLE
    }
    # If the epoch does not advance, keep the previous epoch valid. The member may still not have
    # received the response with the current one.
    has_advanced = next_state.member_epoch != current.member_epoch
    previous = current.member_epoch if has_advanced else current.previous_epoch
    return replace(
        next_state, previous_epoch=previous, assigned=assigned, epoch_by_active_task=active_since
    )


def apply_missed_promotions(owned: Tasks | None, current: CurrentTasks) -> Tasks | None:
    """Return `owned`, with standby copies replaced by active ones where they were promoted.

    A member that lost the response with a promotion still reports the task as a standby copy.
    """
    if owned is None:
        return None
    unassigned = owned - current.assigned
    missed = {(task, role) for task, role in unassigned if task in current.epoch_by_active_task}
    return (owned - missed) | {(task, ACTIVE_ROLE) for task, _ in missed}


def _as_standby(tasks: Tasks) -> Tasks:
    """Return a standby copy for each active task."""
    return frozenset((task, STANDBY_ROLE) for task, role in tasks if role == ACTIVE_ROLE)


def _tasks_held_by_others(group: StreamsGroup, member_id: str, wanted: Tasks) -> set[TaskWithRole]:
    """Return the tasks in `wanted` that another member must revoke first."""
    blocked: set[TaskWithRole] = set()
    if not wanted:
        return blocked
    process_id = group.members[member_id].process_id
    active = {(task, role) for task, role in wanted if role == ACTIVE_ROLE}
    any_role = {(task, role) for task, _ in wanted for role in (ACTIVE_ROLE, STANDBY_ROLE)}
    for other_id, other in group.members.items():
        if other_id != member_id:
            current = group.current(other_id)
            conflicts = any_role if other.process_id == process_id else active
            assigned = conflicts & current.assigned
            being_revoked = conflicts & current.pending_revocation
            for task, _ in assigned | being_revoked:
                blocked |= {(task, ACTIVE_ROLE), (task, STANDBY_ROLE)}
    return blocked
