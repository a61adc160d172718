"""Places the standby copies of stateful tasks. No domain gets two copies of one task.

A domain is a set of members that may fail together: a process, or a zone of processes.
A copy stays with a member that has the task's state. A new copy is assigned to the member with the
fewest tasks. Then copies move from members that have at least two tasks more than another member.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Container, Mapping
from itertools import groupby
from typing import Final

from broker.coordinators.groups.streams.topology import Task
from storage.process.slicing import paced

_SPREAD_FAILURE_DOMAINS_MAX: Final = 8
"""The number of domains over which the new standby copies of one member's active tasks are spread.

If that member fails, its tasks then move to several members, and the load stays balanced.
"""
_BALANCE_PASSES_MAX: Final = 8
"""The most passes of balancing in one assignment. The next assignment continues the work."""


def place_standbys(
    placed: Mapping[Task, list[str]],
    replicas: int,
    holders: Mapping[Task, list[str]],
    domains: Mapping[str, str],
    counts: dict[str, int],
) -> list[tuple[Task, str]]:
    """Return (task, member) for each added copy, up to `replicas` standby copies per task.

    `placed` has the members that already have a copy of each task, the active copy first. `holders`
    has the members that had a copy in the former assignment. `domains` maps each member to its
    domain. `counts` has each member's number of tasks, and is updated.
    """
    replicas = min(replicas, len(set(domains.values())) - 1)
    if not replicas:
        return []
    copies: list[tuple[Task, str]] = []
    # The domains that have a copy of each task.
    used: dict[Task, set[str]] = {}
    for task in paced(sorted(placed, key=placed.__getitem__)):
        used[task] = task_domains = {domains[member] for member in placed[task]}
        for member in holders.get(task, ()):
            if len(task_domains) <= replicas and domains[member] not in task_domains:
                task_domains.add(domains[member])
                copies.append((task, member))
                counts[member] += 1
    loads = _MembersByLoad(counts, domains)
    spread = min(_SPREAD_FAILURE_DOMAINS_MAX, len(set(domains.values())))
    for _, owner_tasks in groupby(used, key=lambda task: placed[task][0]):
        # The domains that received the latest copies of this member's tasks.
        recent: set[str] = set()
        for task in paced(owner_tasks):
            while len(task_domains := used[task]) <= replicas:
                if len(task_domains | recent) >= spread:
                    recent.clear()
                member = loads.least_loaded(task_domains | recent)
                task_domains.add(domains[member])
                recent.add(domains[member])
                copies.append((task, member))
                loads.add(member, 1)
    copies.reverse()  # new copies move first, since they have no state to lose
    mean = -(-sum(counts.values()) // len(counts))
    _balance(copies, used, loads, domains, mean)
    for _ in range(_BALANCE_PASSES_MAX):
        if not _balance(copies, used, loads, domains, 0):
            break
    return copies


def _balance(
    copies: list[tuple[Task, str]],
    used: Mapping[Task, set[str]],
    loads: _MembersByLoad,
    domains: Mapping[str, str],
    above: int,
) -> bool:
    """Move copies from members with more than `above` tasks. Returns whether any copy moved."""
    has_moved = False
    counts = loads.counts
    above = max(above, min(counts.values()) + 1)
    for position, (task, member) in paced(enumerate(copies)):
        if counts[member] <= above:
            continue
        others = used[task] - {domains[member]}
        lightest = loads.least_loaded(others)
        if counts[lightest] + 1 < counts[member]:
            used[task].remove(domains[member])
            used[task].add(domains[lightest])
            copies[position] = task, lightest
            loads.add(member, -1)
            loads.add(lightest, 1)
            has_moved = True
    return has_moved


class _MembersByLoad:
    """The members in the order of their numbers of tasks."""

    def __init__(self, counts: dict[str, int], domains: Mapping[str, str]) -> None:
        self.counts = counts
        self._domains = domains
        self._members: dict[str, list[tuple[int, str]]] = {}
        for member, count in counts.items():
            insort(self._members.setdefault(domains[member], []), (count, member))
        self._least_loaded_by_domain = sorted(members[0] for members in self._members.values())
        """The member with the fewest tasks in each domain."""

    def least_loaded(self, excluded: Container[str]) -> str:
        """Return the member with the fewest tasks outside the `excluded` domains."""
        return next(
            member
            for _, member in self._least_loaded_by_domain
            if self._domains[member] not in excluded
        )

    def add(self, member: str, change: int) -> None:
        members = self._members[self._domains[member]]
        del self._least_loaded_by_domain[bisect_left(self._least_loaded_by_domain, members[0])]
        del members[bisect_left(members, (self.counts[member], member))]
        self.counts[member] += change
        insort(members, (self.counts[member], member))
        insort(self._least_loaded_by_domain, members[0])
