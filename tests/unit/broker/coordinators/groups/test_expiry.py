from __future__ import annotations

from dataclasses import replace

import pytest

from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.requests import CommitRequest, LeavingMember
from tests.support.coordinators.consumer_driver import ConsumerDriver
from tests.support.coordinators.group_driver import SETTINGS, GroupDriver, offset
from tests.support.coordinators.streams_driver import StreamsDriver
from tests.unit.broker.coordinators.groups.classic.member_metadata import subscription

HOUR = 3_600_000
HOURLY = replace(SETTINGS, offsets_retention_minutes=60, offsets_retention_check_interval_ms=1_000)


def test_offsets_outlive_their_empty_group_by_the_retention() -> None:
    driver = GroupDriver(HOURLY)
    generation = driver.stable_group("a")
    driver.commit(offset(1), member_id="a", generation=generation)
    driver.advance(5_000)
    driver.leave(LeavingMember("a"))
    driver.advance(HOUR - 1_000)
    assert driver.committed() == 1
    driver.advance(2_000)
    assert driver.committed() is None
    assert "group" not in driver.machine.groups
    assert driver.replayed().groups == {}
    assert driver.replayed().offsets.count == 0


def test_a_group_without_offsets_goes_as_soon_as_it_is_empty() -> None:
    driver = GroupDriver(HOURLY)
    driver.stable_group("a")
    driver.leave(LeavingMember("a"))
    assert driver.group.state is GroupState.EMPTY
    driver.advance(1_000)
    assert "group" not in driver.machine.groups


def test_offsets_without_a_group_expire_after_the_commit() -> None:
    driver = GroupDriver(HOURLY)
    driver.commit(offset(1))
    driver.advance(HOUR // 2)
    driver.commit(offset(2, partition=1))
    driver.advance(HOUR // 2 + 1_000)
    assert driver.committed() is None
    assert driver.committed(partition=1) == 2


def test_a_live_group_keeps_what_it_subscribes_to() -> None:
    driver = GroupDriver(HOURLY)
    generation = driver.stable_group(
        "a", session_timeout_ms=3 * HOUR, protocols=(("range", subscription("t")),)
    )
    driver.commit(offset(1), offset(2, "former"), member_id="a", generation=generation)
    driver.advance(2 * HOUR)
    assert driver.committed() == 1
    assert driver.committed("former") is None


def test_unreadable_subscriptions_and_other_protocols_keep_everything() -> None:
    for fields in ({"protocols": (("range", b"?"),)}, {"protocol_type": "connect"}):
        driver = GroupDriver(HOURLY)
        generation = driver.stable_group("a", session_timeout_ms=3 * HOUR, **fields)
        driver.commit(offset(1), member_id="a", generation=generation)
        driver.advance(2 * HOUR)
        assert driver.committed() == 1


def test_nothing_expires_in_a_rebalance() -> None:
    driver = GroupDriver(HOURLY)
    fields = {"session_timeout_ms": 3 * HOUR, "rebalance_timeout_ms": 3 * HOUR}
    generation = driver.stable_group("a", "b", **fields)
    driver.commit(offset(1), member_id="a", generation=generation)
    driver.join("a", **fields)
    driver.advance(2 * HOUR)
    assert driver.group.state is GroupState.PREPARING_REBALANCE
    assert driver.committed() == 1


def test_an_expiry_time_of_its_own_comes_first() -> None:
    driver = GroupDriver(HOURLY)
    driver.commit(offset(1), retention_ms=5_000)
    driver.commit(offset(2, partition=1), retention_ms=2 * HOUR)
    driver.advance(6_000)
    assert driver.committed() is None
    driver.advance(HOUR)
    assert driver.committed(partition=1) == 2
    driver.advance(HOUR)
    assert driver.committed(partition=1) is None


def test_a_given_out_id_keeps_an_empty_group() -> None:
    driver = GroupDriver(HOURLY)
    driver.stable_group("a")
    driver.leave(LeavingMember("a"))
    driver.join(fresh_member_id="b", requires_known_member_id=True)
    driver.advance(2_000)
    assert driver.response(driver.join("b")).generation == 3


def test_a_commit_to_an_empty_group_has_the_whole_retention() -> None:
    driver = GroupDriver(HOURLY)
    generation = driver.stable_group("a")
    driver.commit(offset(1), member_id="a", generation=generation)
    driver.leave(LeavingMember("a"))
    driver.advance(HOUR // 2)
    driver.commit(offset(2))
    driver.advance(HOUR - 1_000)
    assert driver.committed() == 2
    driver.advance(2_000)
    assert driver.committed() is None


DAY = 24 * HOUR
WEEK_MINUTES = 7 * 24 * 60


def stopped_after_idle_days(kind: str, *, leaves: bool) -> GroupDriver:
    """Return a group whose only commit is eight days older than its stop. Retention is a week."""
    driver: ConsumerDriver | StreamsDriver = StreamsDriver(offsets_retention_minutes=WEEK_MINUTES)
    if kind == "consumer":
        driver = ConsumerDriver(replace(SETTINGS, offsets_retention_minutes=WEEK_MINUTES))
    driver.commit(offset(7, "t"), offset(7, "keyed"))
    driver.clock.advance(8 * DAY)
    if isinstance(driver, ConsumerDriver):
        driver.consumer_beat("a", 0)
        if leaves:
            driver.consumer_beat("a", -1)
    else:
        driver.thread("a").beat()
    driver.advance(60_000)
    assert not driver.machine.groups["group"].members
    return driver


@pytest.mark.parametrize("fails_over", [False, True])
@pytest.mark.parametrize(
    ("kind", "topic", "leaves"),
    [("consumer", "t", True), ("consumer", "t", False), ("streams", "keyed", False)],
)
def test_retention_counts_from_the_stop_of_every_kind_of_group(
    kind: str, topic: str, leaves: bool, fails_over: bool
) -> None:
    driver = stopped_after_idle_days(kind, leaves=leaves)
    driver.advance(7 * DAY - HOUR)
    if fails_over:
        driver.reload()
        driver.advance(HOUR // 2)
    assert driver.committed(topic) == 7
    driver.advance(2 * HOUR)
    assert (driver.committed(topic), driver.machine.groups) == (None, {})


def test_an_unfinished_classic_join_does_not_shorten_the_retention() -> None:
    driver = stopped_after_idle_days("consumer", leaves=True)
    driver.join(fresh_member_id="b", requires_known_member_id=True)
    driver.reload()
    driver.advance(7 * DAY - HOUR)
    assert driver.committed() == 7
    driver.advance(2 * HOUR)
    assert driver.committed() is None


def test_the_offsets_that_mark_finished_dead_letters_never_expire() -> None:
    driver = GroupDriver(replace(SETTINGS, offsets_retention_minutes=WEEK_MINUTES))
    for group_id in ("ottla-dlt.orders.dlt", "ottla-dlt"):
        request = CommitRequest(group_id, "", None, -1, (offset(1),))
        driver.decide(lambda machine, *step, request=request: machine.commit(request, *step))
    assert driver.machine.offsets.count == 2
    driver.advance(8 * DAY)
    assert [*driver.reload().offsets.group_ids] == ["ottla-dlt.orders.dlt"]
