from __future__ import annotations

from dataclasses import replace

import pytest

from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.machine import GroupStateMachine
from broker.coordinators.groups.mirrored_offsets import MirroredOffsetUpdate
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord
from ottla.core.errors import ErrorCode
from tests.support.coordinators.group_driver import GROUP, SETTINGS, GroupDriver, offset
from tests.unit.broker.coordinators.groups.classic.member_metadata import subscription

MINUTE = 60_000
ID = bytes([1] * 16)


class Mirror(GroupDriver):
    """Topic t is mirrored while `periods` has it. Offsets expire after an hour."""

    def __init__(self) -> None:
        self.periods = {"t": 1}
        super().__init__(
            replace(
                SETTINGS, offsets_retention_minutes=60, offsets_retention_check_interval_ms=MINUTE
            )
        )

    def new_machine(self) -> GroupStateMachine:
        return GroupStateMachine(
            self.settings,
            lambda: TopicsView({"t": (ID, 2)}, mirror_period_by_topic=self.periods),
            has_mirrors=lambda: True,
        )

    def copy(self, value, *, end=100, partition=0, period=1, metadata=""):
        copies = [MirroredOffsetUpdate("t", partition, period, value, metadata, end)]
        return self.response(
            self.decide(lambda m, *rest: m.store_mirrored_offsets(GROUP, copies, *rest))
        )


@pytest.fixture
def mirror() -> Mirror:
    return Mirror()


def test_a_copied_offset_has_its_metadata_and_no_leader_epoch(mirror) -> None:
    mirror.copy(5, metadata="ö")
    stored = mirror.fetch(("t", (0,)))[0].committed
    assert (stored.offset, stored.metadata, stored.leader_epoch) == (5, "ö", -1)


def test_a_group_never_lies_beyond_the_end_of_the_copy(mirror) -> None:
    for end, expected in ((0, 0), (30, 30), (10, 30), (90, 50)):
        mirror.copy(50, end=end)
        assert mirror.committed() == expected


def test_a_reset_at_the_source_follows_and_an_unchanged_offset_writes_nothing(mirror) -> None:
    for value in (5, 5, 0, 0):
        assert mirror.copy(value) is True
    assert (mirror.committed(), len(mirror.log)) == (0, 2)


@pytest.mark.parametrize("retention_ms", [None, 10])
def test_a_restart_does_not_rewind_a_group_that_has_moved(mirror, retention_ms) -> None:
    mirror.copy(5)
    for _ in range(2):
        mirror.commit(offset(9, topic_id=ID), retention_ms=retention_ms)
    mirror.advance(120 * MINUTE)
    mirror.reload()
    assert (mirror.copy(5), mirror.copy(20), mirror.committed()) == (False, False, 9)


def test_an_idle_consumer_that_repeats_the_copy_does_not_take_it_over(mirror) -> None:
    mirror.copy(5)
    mirror.commit(offset(5, topic_id=ID))
    assert (mirror.copy(8), mirror.committed()) == (True, 8)


def test_a_reversal_replaces_all_earlier_commits(mirror) -> None:
    mirror.commit(offset(9, topic_id=ID))
    mirror.periods = {}
    mirror.commit(offset(9, partition=1, topic_id=ID))
    mirror.periods = {"t": 2}
    for index in (0, 1):
        assert mirror.copy(3, partition=index, period=2) is True
        assert mirror.committed(partition=index) == 3


@pytest.mark.parametrize("periods", [{}, {"t": 2}])
def test_a_late_copy_is_refused_after_the_promotion(mirror, periods) -> None:
    mirror.periods = periods
    assert mirror.copy(5).code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS


@pytest.mark.parametrize(("topic", "expected"), [("t", None), ("other", 5)])
def test_members_protect_only_the_topics_that_they_read(mirror, topic, expected) -> None:
    mirror.stable_group("a", protocols=(("range", subscription(topic)),))
    assert (mirror.copy(5), mirror.committed()) == (expected == 5, expected)


def test_a_copy_does_not_cancel_the_offset_of_an_open_transaction(mirror) -> None:
    pending = OffsetRecord(GROUP, "t", 0, CommittedOffset(9, -1, "", 0, None, ID, 1))
    mirror.machine.replay(pending, producer_id=7)
    assert mirror.copy(5) is False
    mirror.machine.replay_end(7, is_commit=True)
    assert mirror.committed() == 9


def test_offsets_survive_a_long_outage_of_the_source_and_the_failover(mirror) -> None:
    mirror.copy(5)
    mirror.decide(lambda m, _, turn: m.mirrored.confirm(["t"], turn))
    mirror.advance(300 * MINUTE)
    mirror.periods = {}
    mirror.advance(50 * MINUTE)
    assert mirror.committed() == 5
    mirror.advance(15 * MINUTE)
    assert mirror.committed() is None


def test_only_the_offsets_that_the_source_has_dropped_expire(mirror) -> None:
    mirror.copy(5, partition=1)
    for _ in range(70):
        mirror.copy(5)
        mirror.decide(lambda m, _, turn: m.mirrored.confirm(["t"], turn))
        mirror.advance(MINUTE)
        assert mirror.committed() == 5
    assert mirror.committed(partition=1) is None


def test_offsets_survive_a_long_outage_of_this_cluster(mirror) -> None:
    mirror.copy(5)
    mirror.clock.advance(300 * MINUTE)
    mirror.reload()
    mirror.advance(2 * MINUTE)
    assert mirror.committed() == 5
