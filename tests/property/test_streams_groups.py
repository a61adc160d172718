"""Random histories of a streams group. The driver checks for conflicts after every event."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from broker.coordinators.groups.streams.group import StreamsGroupState
from broker.coordinators.groups.streams.topology import STANDBY_ROLE
from tests.support.coordinators.streams_driver import StreamsDriver
from tests.support.examples import examples


def start(driver: StreamsDriver, source: random.Random, number: int) -> None:
    process = source.choice("abc")
    driver.thread(f"{process}{number}", endpoint=(process, 1), instance_id=f"i{number}")


def restart_static(driver: StreamsDriver, source: random.Random, number: int) -> None:
    """A static member returns, perhaps in another process."""
    thread, process = source.choice(driver.threads), source.choice("abc")
    if member := driver.streams.members.get(thread.member_id):
        thread.leave(-2)
        driver.thread(f"{process}{number}", endpoint=(process, 1), instance_id=member.instance_id)


def fail_over(driver: StreamsDriver) -> None:
    """The next coordinator loads the same group from the compacted log."""
    before = driver.streams
    last = {key: position for position, (key, _) in enumerate(driver.log)}
    driver.log = [driver.log[position] for position in sorted(last.values())]
    driver.reload()
    for name in (
        "stored",
        "assignment_epoch",
        "topology",
        "members",
        "targets",
        "current_assignments",
    ):
        assert getattr(driver.streams, name) == getattr(before, name)


def happen(driver: StreamsDriver, source: random.Random, number: int) -> None:
    dice = source.randrange(100)
    if dice < 5 or not driver.threads:
        start(driver, source, number)
    elif dice < 7:
        source.choice(driver.threads).leave()
    elif dice < 8:
        driver.threads.remove(source.choice(driver.threads))
    elif dice < 10:
        restart_static(driver, source, number)
    elif dice < 12:
        fail_over(driver)
    elif dice < 14:
        count = source.randint(1, 7)
        driver.set_topics(t=count, keyed=count, log=source.choice([count] * 4 + [9]))
    elif dice < 16:
        driver.configs["streams.num.standby.replicas"] = str(source.randrange(3))
    elif dice < 22:
        driver.advance(source.choice([100, 1_000, 9_000]))
    elif dice < 45:
        source.choice(driver.threads).follow()
    else:
        source.choice(driver.threads).beat(is_lost=source.random() < 0.2)


@pytest.mark.parametrize("seed", range(examples(30, long=30)))
def test_threads_never_conflict_and_end_with_all_tasks(seed: int) -> None:
    source = random.Random(seed)
    driver = StreamsDriver(
        streams_num_standby_replicas=1,
        streams_assignment_interval_ms=source.choice([0, 1_000]),
        streams_initial_rebalance_delay_ms=source.choice([0, 3_000]),
    )
    start(driver, source, 0)
    driver.settle()
    for number in range(1, 300):
        happen(driver, source, number)

    start(driver, source, 300)
    driver.set_topics(t=5, keyed=5, log=5)
    for _ in range(5):  # longer than the sessions of the threads that crashed
        driver.advance(15_000)
        driver.settle()
    threads = driver.threads
    assert driver.streams.state is StreamsGroupState.STABLE
    assert driver.streams.targets == {thread.member_id: thread.owned for thread in threads}
    assert sum(len(thread.tasks()) for thread in threads) == 10
    wanted = int(driver.configs.get("streams.num.standby.replicas", 1))
    replicas = min(wanted, len({thread.member_id[0] for thread in threads}) - 1)
    standbys = Counter(task for thread in threads for task in thread.tasks(STANDBY_ROLE))
    assert standbys == Counter({("1", index): replicas for index in range(5)})
    hosts = {index: t.member_id[0] for t in threads for part, index in t.tasks() if part == "1"}
    for thread in threads:
        rows = thread.endpoints
        assert {i: r.endpoint[0] for r in rows for i in dict(r.active).get("keyed", ())} == hosts
