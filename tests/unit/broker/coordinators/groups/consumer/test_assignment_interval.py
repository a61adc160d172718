"""A burst of changes needs one assignment (KIP-1263)."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest

from broker.coordinators.groups.consumer.group import ConsumerGroup
from broker.coordinators.groups.consumer.records import CurrentAssignment
from broker.coordinators.groups.modern.records import NO_PARTITIONS, MemberState
from broker.coordinators.groups.records import encode
from broker.coordinators.runtime.partitions import GroupedPartitions
from controller.metadata.state import ConfigsChanged
from tests.support.coordinators.consumer_driver import TOPIC, ConsumerDriver, subscription
from tests.support.coordinators.group_driver import SETTINGS
from tests.support.in_loop import in_loop
from tests.support.shares.share_group_cluster import GROUP, ShareGroupCluster

LARGE = 600
INTERVAL = "share.assignment.interval.ms"


def joined(count: int, driver: ConsumerDriver | None = None) -> ConsumerDriver:
    driver = driver or ConsumerDriver(partitions=LARGE)
    for number in range(count):
        driver.consumer_beat(f"m{number}", 0)
        driver.advance(0)
    return driver


def test_members_that_join_within_the_interval_get_one_assignment() -> None:
    driver = joined(5)
    waiting = driver.response(driver.consumer_beat("late", 0))
    assert (waiting.member_epoch, waiting.assignment) == (3, NO_PARTITIONS)
    assert waiting.heartbeat_interval_ms == 1_000
    driver.advance(999)
    driver.consumer_beat("late", 3)
    assert driver.consumers.assignment_epoch == 3
    driver.advance(1)
    assert driver.response(driver.consumer_beat("late", 3)).member_epoch == 7
    assert [*map(len, driver.consumers.targets.values())] == [LARGE // 6] * 6


def test_members_that_leave_within_the_interval_get_one_assignment() -> None:
    driver = joined(6)
    driver.advance(1_000)
    for number in (1, 2, 3):
        driver.consumer_beat(f"m{number}", -1)
        driver.consumer_beat("m5", driver.consumers.current("m5").member_epoch)
    assert (driver.consumers.assignment_epoch, driver.consumers.group_epoch) == (8, 10)


def test_a_small_group_never_waits_and_no_group_without_an_interval() -> None:
    never = replace(SETTINGS, consumer_assignment_interval_ms=0)
    for driver in (ConsumerDriver(partitions=100), ConsumerDriver(never, LARGE)):
        assert joined(10, driver).consumers.assignment_epoch == 11


def test_a_member_that_is_left_alone_does_not_wait() -> None:
    driver = joined(2)
    driver.consumer_beat("m0", -1)
    assert len(driver.response(driver.consumer_beat("m1", 3)).assignment) == LARGE


def test_a_new_expression_is_resolved_with_the_rights_of_its_member_at_once() -> None:
    driver = joined(2)
    driver.consumer_beat("curious", 0, topics=(), regex=".*", hidden={"t"})
    assert driver.consumers.regexes[".*"].topics == ()
    assert driver.consumers.assignment_epoch == 3


def test_a_classic_member_does_not_join_again_until_the_assignment_is_due() -> None:
    driver = joined(2)
    protocols = (("range", subscription()),)
    generation = driver.response(driver.join(fresh_member_id="c", protocols=protocols)).generation
    assert driver.response(driver.sync("c", generation)).protocol == "range"
    assert driver.response(driver.heartbeat("c", generation)) is None
    driver.advance(1_000)
    assert driver.error(driver.heartbeat("c", generation)).name == "REBALANCE_IN_PROGRESS"


def test_a_partition_stays_held_if_the_log_names_its_next_owner_first() -> None:
    """Compaction during a load can cause this order (KAFKA-19862)."""
    group, partition = joined(1, ConsumerDriver(partitions=1)).consumers, (TOPIC, 0)
    owning = replace(group.current("m0"), state=MemberState.STABLE)
    group.replay(group.current_assignment_record("next", owning))
    group.replay(group.current_assignment_record("m0", None))
    assert group.is_free("next", partition)
    assert not group.is_free("third", partition)
    group.replay(group.current_assignment_record("next", replace(owning, assigned=NO_PARTITIONS)))
    assert (group.held, group.extra_owner_counts, group.assigned_since) == (set(), {}, {})


@in_loop
async def test_a_large_share_group_waits_too() -> None:
    async with ShareGroupCluster() as cluster:
        cluster.create_topic("large", bytes([3] * 16), LARGE)
        await cluster.reset(bytes([3] * 16), 0, 0)
        for member in "abcd":
            result = await cluster.beat(member, "large")
        assert (result.assignment, result.heartbeat_interval_ms) == (NO_PARTITIONS, 1_000)
        cluster.advance(0)
        cluster.advance(1_000)
        await cluster.beat("d")
        assert len(cluster.assigned["d"]) == LARGE // 4


@pytest.mark.parametrize("is_own", [False, True], ids=["all brokers", "the group"])
def test_an_interval_that_is_set_at_run_time_applies(is_own: bool) -> None:
    @in_loop
    async def test() -> None:
        async with ShareGroupCluster() as cluster:
            cluster.apply(ConfigsChanged("broker", "", {f"group.{INTERVAL}": "3000"}))
            if is_own:
                cluster.apply(ConfigsChanged("group", GROUP, {INTERVAL: "2000"}))
            cluster.create_topic("large", bytes([3] * 16), LARGE)
            await cluster.reset(bytes([3] * 16), 0, 0)
            for member in "abcd":
                result = await cluster.beat(member, "large")
            assert result.heartbeat_interval_ms == (2_000 if is_own else 3_000)

    test()


def test_a_consumer_group_may_have_its_own_interval_within_the_bounds() -> None:
    for own, applied_ms in (("7", 7), ("99999", 15_000)):
        settings = SETTINGS.of_group({"consumer.assignment.interval.ms": own})
        assert settings.consumer_assignment_interval_ms == applied_ms


def test_holders_are_known_after_any_order_of_assignments_and_tombstones() -> None:
    """Compaction can also leave a tombstone without its record (KAFKA-17306)."""
    group, random = ConsumerGroup("g"), Random(1)
    partitions = [(TOPIC, index) for index in range(6)]
    model: dict[str, dict[tuple[bytes, int], int]] = {"a": {}, "b": {}, "c": {}}
    for step in range(300):
        member_id, epoch = random.choice("abc"), step // 3
        held = random.sample(partitions, random.randrange(5))
        assigned, revoked = frozenset(held[:2]), frozenset(held[2:])
        current = CurrentAssignment(epoch, 0, MemberState.STABLE, assigned, revoked)
        group.replay(group.current_assignment_record(member_id, current if held else None))
        model[member_id] = {one: model[member_id].get(one, epoch) for one in held}
        since = group.assigned_since.get(member_id, {})
        assert {one: at for at, some in since.items() for one in some} == model[member_id]
        taken = {one for other, its in model.items() if other != member_id for one in its}
        assert {one for one in partitions if not group.is_free(member_id, one)} == taken


def test_a_large_assignment_is_grouped_in_the_decision_and_has_the_same_bytes() -> None:
    group = joined(1, ConsumerDriver(partitions=3_000)).consumers
    plain = group.target_assignment_record(
        "m0", frozenset((TOPIC, index) for index in range(3_000))
    )
    for partitions in (group.targets["m0"], group.current("m0").assigned):
        assert isinstance(partitions, GroupedPartitions)
        assert encode(group.target_assignment_record("m0", partitions)) == encode(plain)
