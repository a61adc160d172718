"""Offsets do not expire by default, and a broker limits those of idle groups."""

from __future__ import annotations

import contextlib
import gc
import logging
import tracemalloc
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from broker.coordinators.groups import records
from broker.coordinators.groups.positions import group_topics
from broker.coordinators.groups.requests import CommitRequest, LeavingMember, OffsetToCommit
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord
from controller.metadata.state import FeatureChanged
from ottla.core.health.problems import ProblemKind
from ottla.core.levels import Level
from ottla.protocol.messages.offset_commit_value import OffsetCommitValue
from tests.support.coordinators.consumer_driver import ConsumerDriver
from tests.support.coordinators.group_cluster import PARTITIONS, GroupCluster, index_of
from tests.support.coordinators.group_driver import GROUP, SETTINGS, GroupDriver, offset
from tests.support.coordinators.streams_driver import StreamsDriver
from tests.support.in_loop import in_loop, turns
from tests.support.waiting import async_wait_until
from tests.unit.broker.coordinators.groups.classic.member_metadata import subscription

HOUR = 3_600_000
DAY = 24 * HOUR
TOPIC_ID = bytes([1] * 16)


class Broker(GroupCluster):
    """Coordinates all groups. The topic t has ten partitions."""

    def commit(self, group_id: str, partitions: int = 1, topic_id: bytes = TOPIC_ID) -> None:
        offsets = tuple(OffsetToCommit("t", i, 5, topic_id=topic_id) for i in range(partitions))
        self.groups.commit(CommitRequest(group_id, "", None, -1, offsets))

    async def advance(self, milliseconds: int) -> None:
        """Let time pass, and check all groups. Deletions above the limit are a separate step."""
        runtime = self.groups.runtime
        self.clock.advance(milliseconds)
        while (runtime.next_deadline() or 0) <= self.clock.now_ms():
            runtime.on_deadline(self.clock.now_ms())
            await turns()

    async def fail_over(self) -> None:
        for partition in self.partitions.values():
            partition.change_epoch()
        await self.lead()
        self.groups.runtime._wake.set()  # it sleeps in real time, and missed the manual clock
        await async_wait_until(
            lambda: len(self.groups.runtime.machines()) == PARTITIONS, pause_seconds=0
        )

    async def kept_groups(self) -> set[str]:
        await self.groups.delete_idle_groups()
        return {group.group_id for group in await self.groups.list_groups()}

    def groups_in_metrics(self) -> set[str]:
        pairs = group_topics(self.groups, self.clock.timestamp_ms())
        return {pair.group_id for pair in pairs if pair is not None}


@contextlib.asynccontextmanager
async def broker_with(
    offsets_max: int = SETTINGS.idle_offsets_max, level: int = Level.OFFSET_USE
) -> AsyncIterator[Broker]:
    broker = Broker(replace(SETTINGS, idle_offsets_max=offsets_max))
    async with broker:
        broker.apply(FeatureChanged("metadata.version", level))
        broker.create_offsets_topic()
        broker.create_topic("t", TOPIC_ID, 10)
        await broker.lead()
        yield broker


def stopped_group(kind: str) -> GroupDriver:
    """Return a group with default settings that has an offset and no member."""
    driver = {"consumer": ConsumerDriver, "streams": StreamsDriver}.get(kind, GroupDriver)()
    driver.commit(offset(7))
    if isinstance(driver, ConsumerDriver):
        driver.consumer_beat("a", 0)
    elif isinstance(driver, StreamsDriver):
        driver.thread("a").beat()
    elif kind == "classic":
        driver.stable_group("a")
    driver.advance(60_000)
    return driver


def skip(driver: GroupDriver, milliseconds: int) -> None:
    driver.clock.advance(milliseconds)
    driver.advance(1)


@pytest.mark.parametrize("kind", ["assigned", "classic", "consumer", "streams"])
def test_a_group_that_pauses_for_a_year_keeps_its_offsets(kind: str) -> None:
    driver = stopped_group(kind)
    skip(driver, 8 * DAY)
    driver.reload()
    skip(driver, 365 * DAY)
    assert driver.committed() == 7


@pytest.mark.parametrize("kind", ["assigned", "classic", "consumer", "streams"])
def test_an_idle_group_of_any_kind_is_deleted_with_all_its_records(kind: str) -> None:
    driver = stopped_group(kind)
    skip(driver, 8 * DAY)
    driver.decide(lambda machine, *step: machine.delete_idle_groups([GROUP], *step))
    loaded = driver.replayed()
    assert (loaded.groups, loaded.offsets.count) == ({}, 0)


@pytest.mark.parametrize("use", ["commit", "join", "transaction"])
def test_a_group_that_is_used_after_it_was_chosen_is_not_deleted(use: str) -> None:
    driver = stopped_group("assigned")
    skip(driver, 8 * DAY)
    if use == "commit":
        driver.commit(offset(1, "other"))
    elif use == "join":
        driver.stable_group("a", protocols=(("range", subscription("other")),))
    else:
        driver.machine.replay(OffsetRecord(GROUP, "t", 1, CommittedOffset(9, -1, "", 0)), 7)
    driver.decide(lambda machine, *step: machine.delete_idle_groups([GROUP], *step))
    assert driver.committed() == 7


def test_a_group_is_idle_seven_days_after_its_last_member_left() -> None:
    driver = stopped_group("assigned")
    skip(driver, 30 * DAY)
    driver.stable_group("a")
    driver.leave(LeavingMember("a"))
    skip(driver, 7 * DAY - HOUR)
    assert driver.machine.offsets.idle_topics == {}
    skip(driver, HOUR)
    assert driver.machine.offsets.idle_topics == {GROUP: ("t",)}


def test_a_running_group_keeps_the_offsets_of_a_former_topic_but_reports_no_lag_for_it() -> None:
    driver = GroupDriver()
    driver.commit(offset(1), offset(2, "former"))
    protocols = (("range", subscription("t")),)
    driver.stable_group("a", session_timeout_ms=10 * DAY, protocols=protocols)
    skip(driver, 8 * DAY)
    assert driver.committed("former") == 2
    assert driver.machine.offsets.idle_topics == {GROUP: ("former",)}
    assert driver.machine.unused.offset_count == 0


def test_the_limit_does_not_apply_if_a_retention_is_set() -> None:
    driver = GroupDriver(replace(SETTINGS, offsets_retention_minutes=30 * 24 * 60))
    driver.commit(offset(7))
    skip(driver, 8 * DAY)
    assert driver.machine.unused.offset_count == 0


@in_loop
async def test_the_groups_that_were_used_most_briefly_go_first_also_after_a_failover(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO)
    async with broker_with(offsets_max=2) as broker:
        for group_id, used_ms in (("service", 30 * DAY), ("job", HOUR), ("test", 1_000)):
            broker.commit(group_id)
            await broker.advance(used_ms)
            broker.commit(group_id)
        broker.commit("once")
        await broker.fail_over()
        await broker.advance(8 * DAY)
        assert await broker.kept_groups() == {"service", "job"}
    assert "group test loses 1 offsets" in caplog.text


@in_loop
async def test_offsets_of_an_older_release_outlast_throwaway_groups() -> None:
    async with broker_with(offsets_max=1, level=Level.OFFSET_USE - 1) as broker:
        broker.commit("upgraded")
        broker.apply(FeatureChanged("metadata.version", Level.OFFSET_USE))
        await broker.advance(HOUR)
        broker.commit("throwaway")
        await broker.advance(8 * DAY)
        assert await broker.kept_groups() == {"upgraded"}


@in_loop
async def test_recent_groups_are_kept_and_push_no_idle_group_over_the_limit() -> None:
    async with broker_with(offsets_max=10) as broker:
        broker.commit("paused", partitions=10)
        await broker.advance(2 * DAY)
        broker.commit("recent", partitions=10)
        await broker.advance(7 * DAY - HOUR)
        assert await broker.kept_groups() == {"paused", "recent"}
        await broker.advance(HOUR)
        assert await broker.kept_groups() == {"recent"}


@in_loop
async def test_the_limit_spares_finished_dead_letters_and_groups_with_open_transactions() -> None:
    async with broker_with(offsets_max=1) as broker:
        for group_id in ("ottla-dlt.t.dlt", "open", "plain"):
            broker.commit(group_id, partitions=2)
        offsets = (OffsetToCommit("t", 0, 6, topic_id=TOPIC_ID),)
        await broker.groups.commit_in_transaction(
            CommitRequest("open", "", None, -1, offsets), 7, 0
        )
        await broker.advance(8 * DAY)
        assert await broker.kept_groups() == {"ottla-dlt.t.dlt", "open"}


@in_loop
async def test_the_warning_begins_six_days_before_a_deletion_and_ends_with_the_groups() -> None:
    async with broker_with(offsets_max=10) as broker:
        broker.commit("a", partitions=5)
        broker.commit("b")
        await broker.advance(DAY - HOUR)
        assert not [*broker.groups.problems()]
        await broker.advance(HOUR)
        await broker.fail_over()
        assert [one.kind for one in broker.groups.problems()] == [ProblemKind.TOO_MANY_IDLE_GROUPS]
        await broker.groups.delete("b")
        assert not [*broker.groups.problems()]


@in_loop
async def test_metrics_leave_out_an_idle_group_until_it_commits_again() -> None:
    async with broker_with() as broker:
        broker.commit("paused")
        await broker.advance(6 * DAY)
        assert broker.groups_in_metrics() == {"paused"}
        await broker.advance(DAY)
        assert broker.groups_in_metrics() == set()
        await broker.fail_over()
        assert broker.groups_in_metrics() == set()
        broker.commit("paused", partitions=2)
        assert broker.groups_in_metrics() == {"paused"}


@in_loop
async def test_an_offset_without_a_topic_id_goes_with_a_topic_whose_deletion_was_missed() -> None:
    async with broker_with() as broker:
        broker.groups.commit(CommitRequest("old", "", None, -1, (offset(5, "gone"), offset(5))))
        for _ in range(2):
            broker.groups.drop_offsets_of_unknown_topics()
        machine = broker.groups.runtime.active_state_machine(index_of("old"))
        assert machine is not None
        assert [*machine.offsets.of_group("old")] == ["t"]


@in_loop
async def test_a_commit_has_the_format_of_the_last_release_until_the_upgrade_is_finalized() -> None:
    async with broker_with(level=Level.OFFSET_USE - 1) as broker:
        broker.commit("g")
        machine = broker.groups.runtime.active_state_machine(index_of("g"))
        assert machine is not None
        assert machine.offsets.of_group("g")["t"][0].used_ms is None


@pytest.mark.parametrize("note", ["", "x" * 300])
def test_the_time_of_use_is_a_tagged_field_that_kafkas_schema_skips(note: str) -> None:
    committed = CommittedOffset(5, 3, note, 1_000, None, TOPIC_ID, used_ms=DAY)
    record = OffsetRecord("g", "t", 0, committed)
    key, value = records.encode(record)
    assert value is not None
    assert records.decode(key, value) == record
    assert OffsetCommitValue.decode(value, 4, 2).topic_id == TOPIC_ID


def test_an_abandoned_group_takes_at_most_the_memory_that_the_manual_states() -> None:
    group_count, bytes_max = 500, 3_000
    driver = stopped_group("classic")
    stored = [records.decode(key, value) for key, value in dict(driver.log).items()]
    log = [
        records.encode(replace(record, group_id=f"{number:036}"))  # type: ignore[type-var]
        for number in range(group_count)
        for record in stored
    ]
    driver.log = log
    driver.clock.advance(8 * DAY)
    tracemalloc.start()
    try:
        machine = driver.reload()
        gc.collect()
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert machine.unused.offset_count == group_count
    assert used_bytes <= group_count * bytes_max
