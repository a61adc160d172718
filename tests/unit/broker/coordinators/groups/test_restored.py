"""A coordinator loads a partition that another cluster wrote."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from broker.control.restore_mark import RESTORE_MARK_KEY
from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.machine import GroupStateMachine
from broker.coordinators.groups.settings import IDLE_MS
from broker.coordinators.restoring import RestoredCoordinators
from ottla.core.errors import ErrorCode
from tests.support.coordinators.group_driver import GroupDriver, offset

TOPIC_ID = b"restored topic 1"


class Restored(GroupDriver):
    def new_machine(self) -> GroupStateMachine:
        view = TopicsView({"t": (TOPIC_ID, 1), "reused": (b"another topic 12", 1)})
        return GroupStateMachine(self.settings, lambda: view)


@pytest.fixture
def driver() -> Restored:
    driver = Restored()
    driver.commit(
        offset(5, topic_id=TOPIC_ID),
        offset(6, "left-out"),
        offset(7, "reused", topic_id=b"left out topic 1"),
    )
    driver.stable_group("old")
    driver.clock.advance(2 * IDLE_MS)
    driver.log.append((RESTORE_MARK_KEY, b""))
    driver.reload()
    return driver


def test_old_members_and_offsets_of_other_topics_are_gone_at_once(driver: Restored) -> None:
    assert driver.fetch(everything=True).code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    driver.advance(1)
    assert not driver.group.members
    assert [(one.topic, one.committed.offset) for one in driver.fetch(everything=True)] == [
        ("t", 5)
    ]


def test_restored_offsets_have_their_whole_retention(driver: Restored) -> None:
    driver.advance(1)
    (fetched,) = driver.fetch(everything=True)
    assert driver.clock.timestamp_ms() - fetched.committed.commit_timestamp_ms <= 1


def test_the_next_coordinator_keeps_the_new_members(driver: Restored) -> None:
    driver.advance(1)
    driver.stable_group("new")
    driver.reload()
    driver.advance(1)
    assert [*driver.group.members] == ["new"]


@pytest.mark.parametrize(
    ("committed", "restored", "expected"), [(0, "t", []), (1, "t", ["g"]), (0, "other", ["g"])]
)
def test_a_restore_may_drop_only_offsets_of_0_in_its_own_topics(committed, restored, expected):
    driver, groups = Restored(), mock.AsyncMock(is_current=bool)
    driver.commit(offset(committed, topic_id=TOPIC_ID))
    groups.list_groups.return_value = [mock.Mock(group_id="g", kind="classic")]
    groups.fetch.return_value = driver.fetch(everything=True)
    coordinators = RestoredCoordinators(1, groups, mock.Mock())
    assert asyncio.run(coordinators.groups_with_offsets({restored})) == expected
