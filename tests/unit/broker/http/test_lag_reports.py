"""The lags in pulses and scrapes are exact, and their work follows what has changed."""

from __future__ import annotations

import asyncio
import math
import random
from collections import Counter
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.lag_cache import LagCache
from broker.coordinators.groups.offsets import OffsetStore
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord
from broker.generated.gateway_pb2 import Pulse
from broker.http.gateway import reports
from broker.http.gateway.reports import LagReporter, build_lag_report
from broker.http.metrics import coordinators
from broker.http.metrics.families import OmittedSeriesCounts
from broker.replication.remote_ends import OffsetReport
from broker.shares.groups.group import ShareGroup
from broker.shares.groups.records import TopicStateInitialization
from broker.shares.state.interfaces import SharePartitionKey, ShareState
from ottla.core.health.lag import EXACT_OFFSETS
from storage.process.slicing import wait
from tests.support.broker.metrics_page import values
from tests.support.in_loop import in_loop, turns
from tests.support.steps import Steps

Logs = dict[int, OffsetReport | None]


class Coordinator:
    """Stands in for a broker with one topic, `t`, whose partitions are on other brokers."""

    def __init__(self, partitions: int, groups: int = 0) -> None:
        self.topic = SimpleNamespace(name="t", topic_id=b"1" * 16, partitions=[None] * partitions)
        self.logs: Logs = dict.fromkeys(range(partitions), OffsetReport(0, 10))
        self.owned: list[tuple[str, int]] = []
        self.machine = SimpleNamespace(offsets=OffsetStore(), groups={})
        self.share_states: dict[Any, Any] = {}
        runtime = SimpleNamespace(machines=lambda: [self.machine], counts=Counter())
        share_machine = SimpleNamespace(states=self.share_states)
        self.broker: Any = SimpleNamespace(
            groups=SimpleNamespace(
                runtime=runtime, topic_named=lambda _: self.topic, topic_name=None
            ),
            replicas=SimpleNamespace(maybe_partition=lambda *_: None),
            remote_ends=SimpleNamespace(
                report=lambda _, index: self.logs.get(index),
                on_scrape_finished=lambda: None,
            ),
            share_coordinator=SimpleNamespace(
                runtime=SimpleNamespace(machines=lambda: [share_machine])
            ),
            services=SimpleNamespace(
                clock=SimpleNamespace(timestamp_ms=lambda: 10**12),
                metadata=SimpleNamespace(state=SimpleNamespace(topics={b"1" * 16: self.topic})),
            ),
        )
        for number in range(groups):
            for index in range(partitions):
                self.commit(f"g{number}", index, 4)

    def commit(self, group_id: str, index: int, offset: int | None) -> None:
        committed = None
        if offset is not None:
            committed = CommittedOffset(offset, -1, "", 0, topic_id=self.topic.topic_id)
        self.machine.offsets.replay(OffsetRecord(group_id, "t", index, committed))

    def pulse(self, cache: LagCache) -> Pulse:
        return build_lag_report(self.broker, cache)

    def scrape(self, cache: LagCache) -> dict[tuple[str, ...], float]:
        broker = self.broker
        clock: Any = SimpleNamespace(timestamp_ms=lambda: 0, now_ms=lambda: 0)
        found = values(
            coordinators.group_families(
                broker.groups,
                broker.replicas,
                broker.remote_ends,
                OmittedSeriesCounts(),
                clock,
                cache,
            )
        )
        # Only the age depends on earlier scrapes.
        return {k: v for k, v in found.items() if k[0] != "ottla_group_oldest_unread_seconds"}


@pytest.mark.parametrize("report", [Coordinator.pulse, Coordinator.scrape])
@pytest.mark.parametrize("end_offset", [10, 25], ids=["idle", "logs grow"])
def test_a_repeated_report_reads_no_offsets_of_groups_that_have_not_committed(
    monkeypatch: pytest.MonkeyPatch,
    report: Callable[[Coordinator, LagCache], object],
    end_offset: int,
) -> None:
    monkeypatch.setattr(coordinators, "GROUP_PARTITIONS_MAX", 0)

    def steps_of(partitions: int, groups: int) -> int:
        node, cache = Coordinator(partitions, groups), LagCache()
        report(node, cache)
        node.logs.update(dict.fromkeys(node.logs, OffsetReport(0, end_offset)))
        node.commit("g0", 0, 5)
        with Steps() as steps:
            found = report(node, cache)
        assert found == report(node, LagCache())
        return steps.count

    def steps_of_more_groups(partitions: int) -> int:
        return steps_of(partitions, 40) - steps_of(partitions, 20)

    assert steps_of_more_groups(100) < 1.2 * steps_of_more_groups(10)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_remembered_lags_equal_new_ones_after_any_change(seed: int) -> None:
    rng, node, cache = random.Random(seed), Coordinator(2, groups=3), LagCache()
    node.machine.groups["g0"] = SimpleNamespace(
        kind="classic",
        state=GroupState.STABLE,
        members={"m": None},
        partitions_of=lambda *_: node.owned,
    )
    for _ in range(300):
        index = rng.randrange(len(node.topic.partitions))
        start, end, skipped, gaps = node.logs.get(index) or OffsetReport(0, 10)
        group_id = f"g{rng.randrange(3)}"
        match rng.randrange(24):
            case 0:
                node.logs[index] = None
            case 1:
                node.logs[index] = OffsetReport(rng.randint(start, end), end, skipped, gaps)
            case 2:
                node.logs[index] = OffsetReport(start, rng.randint(start, end))
            case 3 | 4:
                node.logs[index] = OffsetReport(
                    start, end + 3, rng.getrandbits(EXACT_OFFSETS), gaps
                )
            case 5:
                node.commit(group_id, index, None)
            case 6:
                node.owned = [("t", index)] * rng.randrange(2)
            case 7 if len(node.topic.partitions) < 4:
                node.topic.partitions = [*node.topic.partitions, None]
            case 8 if rng.random() < 0.2:
                node.topic.topic_id = rng.randbytes(16)
            case 9 if rng.random() < 0.2:
                node.machine.offsets = OffsetStore()
            case 10 | 11 | 12 | 13:
                node.commit(group_id, index, rng.choice([1, rng.randint(start, end), end + 5]))
            case 14:
                gap = range(end, end + 10**10)
                node.logs[index] = OffsetReport(start, gap.stop, skipped, (*gaps, gap))
            case _:
                node.logs[index] = OffsetReport(start, end + rng.choice([1, 7, 600]), 0, gaps)
        assert node.scrape(cache) == node.scrape(LagCache())


def test_a_group_that_is_deleted_and_commits_again_gets_its_new_lag() -> None:
    node, cache = Coordinator(1, groups=1), LagCache()
    assert node.pulse(cache).lags[0].lag == 6
    node.commit("g0", 0, None)
    node.commit("g0", 0, 9)
    assert node.pulse(cache).lags[0].lag == 1
    node.commit("g0", 0, None)
    assert not node.pulse(cache).lags
    assert not cache.results.lags
    assert not node.machine.offsets.change_counts
    assert not node.machine.offsets.group_ids_by_topic


def test_no_lag_counts_a_gap() -> None:
    node, cache, gap = Coordinator(1, groups=1), LagCache(), range(10, 10**10)
    node.share_states[SharePartitionKey("queue", node.topic.topic_id, 0)] = ShareState(0, 4)
    node.scrape(cache)
    node.logs[0] = OffsetReport(0, gap.stop + 2, gaps=(gap,))
    found = node.scrape(cache)
    assert found["ottla_group_lag_records", "g0", "t"] == 8
    assert found["ottla_group_lag_offsets", "g0", "t"] == 8
    assert found["ottla_group_partition_lag_offsets", "g0", "0", "t"] == 8
    assert [entry.lag for entry in node.pulse(LagCache()).lags] == [8, 8]


def test_a_stopped_group_lags_in_a_partition_without_a_commit() -> None:
    node, cache = Coordinator(1, groups=1), LagCache()
    node.pulse(cache)
    node.topic.partitions = [None] * 3
    node.logs[1] = OffsetReport(20, 70)
    (entry,) = node.pulse(cache).lags
    assert (entry.lag, entry.unknown_partitions) == (6 + 50, 1)


def test_a_stopped_share_group_lags_in_an_added_partition() -> None:
    node = Coordinator(2)
    node.share_states[SharePartitionKey("queue", node.topic.topic_id, 0)] = ShareState(0, 10)
    group = node.machine.groups["queue"] = ShareGroup("queue")
    stored = TopicStateInitialization("t", planned_partition_count=1, initialized_partition_count=1)
    group.topics = {node.topic.topic_id: stored}
    node.logs[1] = OffsetReport(0, 50)
    (entry,) = node.pulse(LagCache()).lags
    assert (entry.lag, entry.unknown_partitions) == (50, 0)


def test_a_pulse_and_its_cache_end_at_the_cap(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reports, "REPORTED_LAGS_MAX", 3)
    assert not Coordinator(1, groups=3).pulse(LagCache()).has_more_lags
    cache = LagCache()
    pulse = Coordinator(1, groups=50).pulse(cache)
    assert (len(pulse.lags), pulse.has_more_lags) == (3, True)
    assert len(cache.results.lags) <= 4


def test_a_pulse_sums_the_partitions_of_a_share_group() -> None:
    node = Coordinator(3)
    node.logs[2] = None
    for index in range(3):
        node.share_states[SharePartitionKey("queue", node.topic.topic_id, index)] = ShareState(0, 4)
    (entry,) = node.pulse(LagCache()).lags
    assert (entry.group_id, entry.lag, entry.unknown_partitions) == ("queue", 12, 1)


@in_loop
async def test_a_computation_outlives_a_pulse_that_times_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    may_finish, started = asyncio.Event(), []

    def build_slowly(*_: object) -> Pulse:
        started.append(True)
        wait(may_finish.wait())
        return Pulse(has_more_lags=True)

    monkeypatch.setattr(reports, "build_lag_report", build_slowly)
    reporter = LagReporter(Coordinator(1).broker)
    first = asyncio.create_task(reporter.report())
    await turns()
    first.cancel()
    second = asyncio.create_task(reporter.report())
    await turns()
    may_finish.set()
    assert (await second).has_more_lags
    assert len(started) == 1


@pytest.mark.parametrize(("pairs_per_second", "last_lag"), [(math.inf, 26), (0.001, 16)])
@in_loop
async def test_pulses_repeat_lags_only_if_there_are_too_many_pairs(
    monkeypatch: pytest.MonkeyPatch, pairs_per_second: float, last_lag: int
) -> None:
    monkeypatch.setattr(reports, "PAIRS_PER_SECOND_MAX", pairs_per_second)
    node = Coordinator(1, groups=1)
    reporter, lags = LagReporter(node.broker), []
    for end_offset in (10, 20, 30):
        node.logs[0] = OffsetReport(0, end_offset)
        lags.append((await reporter.report()).lags[0].lag)
    assert lags == [6, 16, last_lag]
