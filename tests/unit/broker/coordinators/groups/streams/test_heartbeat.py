"""Members join a streams group, receive tasks and statuses, and leave."""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.groups.streams.configuration import Status
from broker.coordinators.groups.streams.group import StreamsGroupState
from broker.coordinators.groups.streams.topology import STANDBY_ROLE, Subtopology, Topology
from ottla.core.errors import ErrorCode
from tests.support.coordinators.streams_driver import REBALANCE_TIMEOUT_MS, TOPOLOGY, StreamsDriver


def test_an_empty_group_waits_for_more_members_and_then_between_assignments() -> None:
    driver = StreamsDriver(streams_assignment_interval_ms=1_000)
    driver.configs["streams.initial.rebalance.delay.ms"] = "3000"
    a, b, c = map(driver.thread, "abc")
    first = a.beat()
    assert (first.member_epoch, first.heartbeat_interval_ms) == (1, 3_000)
    driver.advance(2_999)
    assert list(b.beat().statuses) == [Status.ASSIGNMENT_DELAYED]
    driver.advance(1)
    assert len(a.beat().assignment) == len(b.beat().assignment) == 2
    assert c.beat().statuses == {
        Status.ASSIGNMENT_DELAYED: "Assignment delayed due to the configured assignment interval."
    }
    assert driver.streams.state is StreamsGroupState.ASSIGNING
    driver.advance(1_000)
    assert not c.beat().statuses


def test_the_initial_delay_is_reported_before_missing_topics_in_kafkas_words() -> None:
    driver = StreamsDriver()
    driver.configs["streams.initial.rebalance.delay.ms"] = "3000"
    driver.set_topics(t=2, keyed=2)
    assert list(driver.thread("a").beat().statuses.values()) == [
        "Assignment delayed due to the configured initial rebalance delay.",
        "Internal topics are missing: log",
    ]


def test_tasks_follow_the_topics() -> None:
    driver = StreamsDriver()
    a = driver.thread("a")
    for topics, statuses, tasks in (
        ({}, [Status.MISSING_SOURCE_TOPICS], 0),
        ({"t": 2}, [Status.MISSING_INTERNAL_TOPICS], 0),
        ({"t": 2, "keyed": 2, "log": 2}, [], 4),
        ({"t": 3, "keyed": 2, "log": 2}, [Status.INCORRECTLY_PARTITIONED_TOPICS], 0),
        ({"t": 3, "keyed": 3, "log": 3}, [], 6),
    ):
        driver.set_topics(**topics)
        driver.settle()
        assert (list(a.beat().statuses), len(a.tasks())) == (statuses, tasks)
        assert driver.streams.state.value == ("NotReady" if statuses else "Stable")


def test_a_task_moves_after_its_owner_has_given_it_up_and_stays_there_as_standby() -> None:
    driver = StreamsDriver(streams_num_standby_replicas=1)
    a = driver.thread("a")
    driver.settle()
    b = driver.thread("b")
    assert b.beat().heartbeat_interval_ms == 500
    a.beat()
    assert a.tasks(STANDBY_ROLE) == {("1", 1)}
    b.beat()
    assert not b.tasks()
    a.follow()
    a.beat()
    assert b.beat().heartbeat_interval_ms == 5_000
    assert b.tasks() == {("0", 1), ("1", 1)}


def test_a_standby_becomes_active_in_one_step_even_if_the_response_is_lost() -> None:
    driver = StreamsDriver(streams_num_standby_replicas=1)
    a, b = map(driver.thread, "ab")
    driver.settle()
    a.leave()
    assert b.beat(is_lost=True).assignment == b.beat().assignment
    assert (len(b.tasks()), b.tasks(STANDBY_ROLE)) == (4, set())


def test_a_stable_group_appends_and_repeats_nothing_even_at_the_next_coordinator() -> None:
    driver = StreamsDriver()
    a, _ = (driver.thread(name, endpoint=(name, 80)) for name in "ab")
    driver.settle()
    assert a.endpoints[1] == (("b", 80), [("t", [1]), ("keyed", [1])], [])
    length = len(driver.log)
    driver.reload()
    result = a.beat()
    assert (result.assignment, result.endpoints, len(driver.log)) == (None, None, length)


def test_members_that_keep_tasks_or_stay_silent_are_removed_also_after_a_reload() -> None:
    driver = StreamsDriver()
    driver.configs["streams.session.timeout.ms"] = "999999"  # above the broker's 60 s
    a = driver.thread("a")
    driver.settle()
    driver.thread("b").beat()
    a.beat()
    driver.reload()
    driver.advance(REBALANCE_TIMEOUT_MS - 1)
    assert a.beat().member_epoch
    driver.advance(1)
    assert a.beat() is ErrorCode.UNKNOWN_MEMBER_ID
    driver.advance(60_000 - REBALANCE_TIMEOUT_MS - 1)
    assert list(driver.streams.members) == ["b"]
    driver.advance(1)
    assert driver.streams.state is StreamsGroupState.EMPTY


def test_a_fenced_member_joins_a_full_group_again() -> None:
    driver = StreamsDriver(streams_max_size=1)
    a = driver.thread("a")
    a.beat()
    assert a.beat(member_epoch=9) is ErrorCode.FENCED_MEMBER_EPOCH
    assert driver.thread("b").beat() is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert len(a.beat().assignment) == 4
    assert a.beat(process_id="other") is ErrorCode.INVALID_REQUEST


def test_a_static_member_returns_to_its_tasks_without_a_new_epoch() -> None:
    driver = StreamsDriver()
    old, b = driver.thread("a1", instance_id="i"), driver.thread("b")
    driver.settle()
    new = driver.thread("a2", instance_id="i")
    assert new.beat() is ErrorCode.UNRELEASED_INSTANCE_ID
    old.leave(-2)
    assert b.beat().assignment is None
    new.beat()
    assert (new.member_epoch, new.assigned) == (b.member_epoch, old.assigned)
    assert old.beat(member_epoch=b.member_epoch) is ErrorCode.FENCED_INSTANCE_ID


def test_a_shutdown_reaches_all_members_until_the_group_is_empty() -> None:
    driver = StreamsDriver()
    a, b = map(driver.thread, "ab")
    driver.settle()
    assert driver.thread("x").leave(wants_shutdown=True) is ErrorCode.UNKNOWN_MEMBER_ID
    assert not b.beat().statuses
    a.leave(wants_shutdown=True)
    assert list(b.beat().statuses) == [Status.SHUTDOWN_APPLICATION]
    b.leave()
    c = driver.thread("c")
    assert not c.beat().statuses
    assert list(c.beat(wants_shutdown=True).statuses) == [Status.SHUTDOWN_APPLICATION]


def test_only_an_empty_group_takes_another_topology() -> None:
    driver = StreamsDriver()
    a = driver.thread("a")
    b = driver.thread("b", topology=Topology(0, (Subtopology("new", ("t",)),)))
    a.beat()
    assert b.beat() is ErrorCode.INVALID_REQUEST
    a.leave()
    b.beat()
    assert b.tasks() == {("new", 0), ("new", 1)}


def test_a_member_with_an_older_topology_epoch_hears_so() -> None:
    driver = StreamsDriver()
    driver.thread("a", topology=replace(TOPOLOGY, topology_epoch=1)).beat()
    assert list(driver.thread("b").beat().statuses) == [Status.STALE_TOPOLOGY]


def test_the_configured_tags_decide_where_standby_copies_are() -> None:
    driver = StreamsDriver(streams_num_standby_replicas=1)
    driver.set_topics(t=6, keyed=6, log=6)
    for name, zone in zip("abc", "112", strict=True):
        last = driver.thread(name, tags=(("host", name), ("zone", zone)))
    driver.settle()
    assert len(last.tasks(STANDBY_ROLE)) == 2
    driver.configs["streams.rack.aware.assignment.tags"] = "zone"
    driver.settle()
    assert len(last.tasks(STANDBY_ROLE)) == 4
    assert "client.tag.zone" in driver.thread("d").beat().statuses[Status.MISSING_CLIENT_TAGS]


def test_instances_that_restart_get_the_tasks_whose_state_they_report() -> None:
    driver = StreamsDriver(streams_initial_rebalance_delay_ms=1)
    driver.thread("a")
    b = driver.thread("b", task_offsets={("1", 0): 7})
    driver.settle()
    driver.advance(1)
    driver.settle()
    assert ("1", 0) in b.tasks()
