"""The work of a frequent request, or between two pauses, does not grow with the cluster."""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from typing import Any
from unittest import mock

from broker.coordinators.groups.consumer.mixed_subscriptions import assign_mixed
from broker.coordinators.groups.kept_offsets import plan_offset_moves
from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.offsets import OffsetStore, forget_topics
from broker.coordinators.groups.pending import PendingTransactionalOffsets
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord
from storage.process.slicing import Work
from tests.support.coordinators.group_driver import GroupDriver, offset
from tests.support.coordinators.streams_driver import StreamsDriver
from tests.support.steps import Steps


def test_heartbeats_commits_and_fetches_of_offsets_walk_no_other_groups() -> None:
    def measure(groups: int) -> int:
        driver = GroupDriver()
        generation = driver.stable_group("a")
        for number in range(groups):
            driver.commit(offset(1), group_id=f"other-{number}")
        with Steps() as steps:
            driver.heartbeat("a", generation)
            driver.commit(offset(5), member_id="a", generation=generation)
            assert driver.committed() == 5
        return steps.count

    assert measure(200) < measure(2) + 100


def test_the_deletion_of_a_topic_walks_no_offsets_of_other_topics() -> None:
    deleted = {bytes([1] * 16): "deleted"}

    def measure(groups: int) -> int:
        store, pending = OffsetStore(), PendingTransactionalOffsets()
        for number in range(groups):
            store.replay(OffsetRecord(f"other-{number}", "t", 0, CommittedOffset(1, -1, "", 0)))
        store.replay(OffsetRecord("g", "deleted", 0, CommittedOffset(1, -1, "", 0)))
        turn: Any = []
        with Steps() as steps:
            moves = plan_offset_moves(store, pending, TopicsView({}, 0, deleted), deleted)
            forget_topics(store, pending, deleted, turn, just_now=True)
        assert len(moves.records) == 2
        assert turn == [OffsetRecord("g", "deleted", 0, None)]
        return steps.count

    assert measure(200) < measure(2) + 20


def test_a_streams_heartbeat_does_not_rebuild_the_table_of_endpoints() -> None:
    def measure(members: int) -> int:
        driver = StreamsDriver()
        threads = [driver.thread(f"a{n}", endpoint=("host", n)) for n in range(members)]
        driver.settle()
        assert len(threads[0].endpoints) == members
        with Steps() as steps:
            threads[0].beat()
        return steps.count

    assert measure(25) < measure(2) + 40


def most_steps_between_pauses(function: Callable[[], object]) -> int:
    counts, steps = [0], Steps()

    def note(*_: object) -> None:
        counts.append(steps.count)

    def counted() -> None:
        with steps:
            function()

    with mock.patch.object(Work, "step", note):
        work = Work(counted)
        work.advance()
        work.result()
    return max(after - before for before, after in pairwise([*counts, steps.count]))


def test_the_search_for_topics_with_offsets_pauses() -> None:
    store = OffsetStore()
    for index in range(1_000):
        store.replay(OffsetRecord("g", "t", index, CommittedOffset(1, -1, "", 0)))
    assert most_steps_between_pauses(store.topic_ids) < 200


def test_the_assignor_of_mixed_subscriptions_pauses_while_it_ranks_topics() -> None:
    counts = {number.to_bytes(16): 1 for number in range(1_000)}
    topics = {"a": frozenset(counts)}
    assert most_steps_between_pauses(lambda: assign_mixed(topics, counts, {"a": []})) < 200
