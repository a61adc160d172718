"""The sticky assignor, with its standby copies. The first letter of a member names its process."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable, Mapping

from broker.coordinators.groups.streams.assignor import assign
from broker.coordinators.groups.streams.topology import (
    ACTIVE_ROLE,
    STANDBY_ROLE,
    Task,
    TaskOffsets,
    Tasks,
)


def assigned(
    members: Iterable[str],
    stateful: int,
    former: Mapping[str, Tasks] | None = None,
    *,
    stateless: int = 0,
    standbys: int = 0,
    offsets: Mapping[str, TaskOffsets] | None = None,
    zones: Mapping[str, str] | None = None,
) -> dict[str, Tasks]:
    processes = {member: member[0] for member in members}
    return assign(
        processes,
        [("state", index) for index in range(stateful)],
        [("plain", index) for index in range(stateless)],
        standbys,
        former or {},
        offsets or {},
        zones or dict.fromkeys(processes.values(), ""),
    )


def active(tasks: Tasks) -> set[Task]:
    return {task for task, role in tasks if role == ACTIVE_ROLE}


def test_every_assignment_is_complete_balanced_and_stable() -> None:
    source = random.Random(1)
    everyone = [process + thread for process in "abcde" for thread in "123"]
    targets: dict[str, Tasks] = {}
    for _ in range(400):
        members = source.sample(everyone, source.randint(1, 12))
        stateful, stateless, standbys = (source.randrange(n) for n in (25, 25, 3))
        targets = assigned(members, stateful, targets, stateless=stateless, standbys=standbys)
        actives = [active(tasks) for tasks in targets.values()]
        assert sum(map(len, actives)) == len(set().union(*actives)) == stateful + stateless
        for parts in (("state",), ("state", "plain")):
            counts = [sum(task[0] in parts for task in tasks) for tasks in actives]
            assert max(counts) - min(counts) <= 1
        copies = [(member[0], task) for member, tasks in targets.items() for task, _ in tasks]
        assert len(copies) == len(set(copies))
        replicas = min(standbys, len({member[0] for member in members}) - 1)
        found = Counter(
            t for tasks in targets.values() for t, role in tasks if role == STANDBY_ROLE
        )
        assert found == Counter({("state", index): replicas for index in range(stateful)})
        again = assigned(members, stateful, targets, stateless=stateless, standbys=standbys)
        assert again == targets


def test_a_new_member_takes_its_share_and_no_other_active_task_moves() -> None:
    before = assigned("abc", 12, standbys=1)
    after = assigned("abcd", 12, before, standbys=1)
    assert all(active(after[member]) < active(before[member]) for member in "abc")
    assert [len(tasks) for tasks in after.values()] == [6, 6, 6, 6]


def test_the_standby_copies_of_a_failed_member_take_over() -> None:
    before = assigned("abcd", 12, standbys=1)
    for failed in "abcd":
        for member, tasks in assigned(set("abcd") - {failed}, 12, before, standbys=1).items():
            assert active(tasks) <= {task for task, _ in before[member]}


def test_a_task_goes_to_the_process_with_the_most_recent_state() -> None:
    offsets = {"a": {("state", 0): 5}, "b": {("state", 0): 9}}
    assert active(assigned("ab", 2, offsets=offsets)["b"]) == {("state", 0)}


def test_few_tasks_spread_over_processes_with_many_threads() -> None:
    members = [process + thread for process in "ab" for thread in "1234"]
    after = assigned(members, 4, assigned(members[:4], 4))
    assert Counter(member[0] for member, tasks in after.items() if tasks) == {"a": 2, "b": 2}


def test_standby_copies_use_other_zones_before_other_processes() -> None:
    zones = {"a": "east", "b": "east", "c": "east", "d": "west"}
    for standbys in (1, 2):
        targets = assigned("abcd", 8, standbys=standbys, zones=zones)
        assert len(targets["d"]) == 8
        assert sum(map(len, targets.values())) == 8 * (1 + standbys)
