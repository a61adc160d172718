"""The sticky assignor of streams groups: it balances tasks, and keeps them near their state.

A *member* is one stream thread, and a *process* is one instance of the application. A member's
*target* is the set of tasks chosen for it, and its *load* is their number.

The numbers of active tasks of any two members differ by at most one, and so do the numbers of their
stateful active tasks. Within that limit, a task is assigned to the first of:

1  the member that has it
2  a member with a standby copy
3  a member of a process that has its state, the most recent state first
4  any member with capacity, in turn

standbys.py then adds the standby copies: first in other zones, then on other processes.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from typing import Final

from broker.coordinators.groups.streams.standbys import place_standbys
from broker.coordinators.groups.streams.topology import (
    ACTIVE_ROLE,
    STANDBY_ROLE,
    Task,
    TaskOffsets,
    Tasks,
    TaskWithRole,
)
from storage.process.slicing import paced, pause

ASSIGNOR_NAME: Final = "sticky"


def assign(
    processes: Mapping[str, str],
    stateful: Sequence[Task],
    stateless: Sequence[Task],
    standby_replicas: int,
    former: Mapping[str, Tasks],
    offsets: Mapping[str, TaskOffsets],
    zones: Mapping[str, str],
) -> dict[str, Tasks]:
    """Return the target of each member. There must be at least one member.

    `processes` has the process of each member, and `former` its last target. `offsets` has the
    state that each process reports to have, and `zones` the zone of each process.

    `offsets` maps each process to its tasks' sums of changelog offsets. A larger sum means a more
    recent state.
    """
    threads: defaultdict[str, list[str]] = defaultdict(list)
    for member in sorted(processes):
        threads[processes[member]].append(member)
    owners: dict[Task, str] = {}
    holders: defaultdict[Task, list[str]] = defaultdict(list)
    for member in sorted(processes.keys() & former.keys()):
        for task, role in paced(former[member]):
            if role == ACTIVE_ROLE:
                owners[task] = member
            else:
                holders[task].append(member)
    for task, member in owners.items():
        holders[task].append(member)
    loads = dict.fromkeys(_interleave_by_process(threads), 0)
    active: dict[Task, str] = {}
    for tasks in (stateful, stateless):
        capacity = _ActiveTaskCapacity(processes, threads, loads, len(tasks))
        # Sort by partition index, so that a member with too many tasks keeps some of each
        # subtopology.
        for task in sorted(tasks, key=lambda task: task[1]):
            if task in owners:
                capacity.offer(task, owners[task])
        _assign_to_state_holders(capacity, tasks, holders, processes, offsets)
        capacity.fill(tasks)
        active |= capacity.placed
    targets: dict[str, list[TaskWithRole]] = {member: [] for member in processes}
    for task, member in active.items():
        targets[member].append((task, ACTIVE_ROLE))
    placed = {task: [active[task]] for task in stateful}
    # A domain is a set of members that may fail together: first a zone, then a process.
    for domains in ({member: zones[process] for member, process in processes.items()}, processes):
        for task, member in place_standbys(placed, standby_replicas, holders, domains, loads):
            placed[task].append(member)
            targets[member].append((task, STANDBY_ROLE))
    return {member: frozenset(copies) for member, copies in targets.items()}


def _interleave_by_process(threads: Mapping[str, list[str]]) -> list[str]:
    """Order the members so that neighbours belong to different processes, as far as possible."""
    ranks = {m: i / len(members) for members in threads.values() for i, m in enumerate(members)}
    return sorted(ranks, key=ranks.__getitem__)


def _assign_to_state_holders(
    capacity: _ActiveTaskCapacity,
    tasks: Sequence[Task],
    holders: Mapping[Task, list[str]],
    processes: Mapping[str, str],
    offsets: Mapping[str, TaskOffsets],
) -> None:
    """Apply steps 2 and 3 to the unplaced tasks.

    `holders` has the members that had a copy of each task.
    """
    moving = [task for task in tasks if task not in capacity.placed]
    copies = [(task, member) for task in moving for member in holders.get(task, ())]
    for task, member in copies:
        capacity.offer(task, member)
    for task, member in copies:
        capacity.try_assign_to_process(task, processes[member])
    unplaced = {task for task in moving if task not in capacity.placed}
    by_newest_state = [
        (-sums[t], t, process) for process, sums in offsets.items() for t in sums.keys() & unplaced
    ]
    for _, task, process in sorted(by_newest_state):
        capacity.try_assign_to_process(task, process)


class _ActiveTaskCapacity:
    """Tracks which members can accept `count` more active tasks. Placing a task updates `loads`.

    Every member has capacity up to the mean load, rounded down. The remaining tasks need *extra
    slots*. A member gets at most one extra slot. A process gets at most a share of them in
    proportion to its members, rounded up.
    """

    def __init__(
        self,
        processes: Mapping[str, str],
        threads: Mapping[str, list[str]],
        loads: dict[str, int],
        count: int,
    ) -> None:
        self.placed: dict[Task, str] = {}
        self._processes = processes
        self._loads = loads
        # The members of each process that may still have capacity.
        self._open = {process: deque(members) for process, members in threads.items()}
        self._mean_load, self._extra_slots = divmod(sum(loads.values()) + count, len(loads))
        self._extra_slots_by_process = {
            p: -(-self._extra_slots * len(m) // len(loads)) for p, m in threads.items()
        }
        for member, load in loads.items():
            if load > self._mean_load:
                self._use_extra_slot(member)

    def offer(self, task: Task, member: str) -> bool:
        """Place the task if it has no place and the member has capacity. Returns whether it did."""
        pause()
        load = self._loads[member]
        if task in self.placed or load > self._mean_load:
            return False
        if load == self._mean_load:
            if not (self._extra_slots and self._extra_slots_by_process[self._processes[member]]):
                return False
            self._use_extra_slot(member)
        self._loads[member] = load + 1
        self.placed[task] = member
        return True

    def try_assign_to_process(self, task: Task, process: str) -> None:
        """Place the task on any member of `process` that has capacity."""
        self._try_assign_round_robin(task, self._open[process])

    def fill(self, tasks: Sequence[Task]) -> None:
        """Place all remaining tasks."""
        members = deque(sorted(self._loads, key=self._loads.__getitem__))
        for task in tasks:
            self._try_assign_round_robin(task, members)

    def _try_assign_round_robin(self, task: Task, members: deque[str]) -> None:
        while members and task not in self.placed:
            member = members.popleft()
            if self.offer(task, member):
                # Only a member that accepted is queued again. A full member stays full.
                members.append(member)

    def _use_extra_slot(self, member: str) -> None:
        self._extra_slots -= 1
        self._extra_slots_by_process[self._processes[member]] -= 1
