from __future__ import annotations

from collections import Counter
from types import SimpleNamespace
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from broker.coordinators.groups.lag_age import MARKS_MAX, GrowthHistory, first_unread_offset
from broker.coordinators.groups.lag_cache import LagCache
from broker.coordinators.groups.offsets import OffsetStore
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord
from broker.http.metrics.coordinators import group_families
from broker.http.metrics.families import OmittedSeriesCounts
from broker.replication.remote_ends import OffsetReport
from ottla.core.health.lag import EXACT_OFFSETS, lag_of
from storage.segments.arrivals import Arrivals
from tests.support.broker.metrics_page import values


class Coordinator:
    """Coordinates the group `g`, which reads two partitions on other brokers."""

    def __init__(self, end: int = 0) -> None:
        self.logs: list[OffsetReport | None] = [OffsetReport(0, end), OffsetReport(0, 0)]
        self._now_ms, self._cache, self._offsets = 0, LagCache(), OffsetStore()
        self.commit(0, 0)

    def commit(self, index: int, offset: int) -> None:
        self._offsets.replay(OffsetRecord("g", "t", index, CommittedOffset(offset, -1, "", 0)))

    def age_at(self, seconds: int) -> float | None:
        self._now_ms = seconds * 1_000
        machine = SimpleNamespace(offsets=self._offsets, groups={})
        parts: list[Any] = [
            SimpleNamespace(
                runtime=SimpleNamespace(machines=lambda: [machine], counts=Counter()),
                topic_named=lambda name: SimpleNamespace(name=name, topic_id=b"1", partitions="01"),
            ),
            SimpleNamespace(maybe_partition=lambda *_: None),
            SimpleNamespace(report=lambda _, i: self.logs[i], on_scrape_finished=lambda: None),
            OmittedSeriesCounts(),
            SimpleNamespace(timestamp_ms=lambda: 0, now_ms=lambda: self._now_ms),
            self._cache,
        ]
        return values(group_families(*parts)).get(("ottla_group_oldest_unread_seconds", "g", "t"))


def marked(*from_end: int) -> int:
    """Return the skipped offsets of a report. 1 is the last offset of the log."""
    return sum(1 << (EXACT_OFFSETS - distance) for distance in from_end)


def test_the_age_counts_from_the_first_unread_record_and_not_from_the_quiet_time_before() -> None:
    node = Coordinator()
    assert [node.age_at(0), node.age_at(5_000)] == [0, 0]
    node.logs[0] = OffsetReport(0, 1, 0)
    assert [node.age_at(5_010), node.age_at(5_070)] == [0, 60]
    node.logs[0] = OffsetReport(0, 2, 0)
    assert node.age_at(5_100) == 90
    node.commit(0, 1)
    assert node.age_at(5_110) == 10
    node.commit(0, 2)
    assert node.age_at(5_120) == 0


def test_markers_aborted_records_and_deleted_records_have_no_age() -> None:
    node = Coordinator()
    node.age_at(0)
    node.logs[0] = OffsetReport(1, 4, marked(1, 2, 3))
    assert [node.age_at(10), node.age_at(1_000)] == [0, 0]
    node.logs[0] = OffsetReport(1, 5, marked(2, 3, 4))
    assert [node.age_at(2_000), node.age_at(2_030)] == [0, 30]


def test_a_burst_after_an_old_marker_is_young() -> None:
    node = Coordinator()
    node.age_at(0)
    node.logs[0] = OffsetReport(0, 1, marked(1))
    node.age_at(10)
    node.logs[0] = OffsetReport(0, 5_000, marked(1))
    assert node.age_at(9_000) == 0


def test_an_unknown_age_has_no_series_until_it_is_certainly_long() -> None:
    node = Coordinator(end=3)
    assert [node.age_at(0), node.age_at(899), node.age_at(900)] == [None, None, 900]
    node.commit(0, 3)
    assert node.age_at(910) == 0
    node.logs[0] = None
    assert node.age_at(920) is None


def test_the_age_in_a_stuck_partition_never_drops_while_the_others_advance() -> None:
    node = Coordinator()
    for second in range(500):
        node.logs = [OffsetReport(0, second), OffsetReport(0, second)]
        node.commit(0, min(second, 100))
        node.commit(1, second)
        assert node.age_at(second * 10) == max(0, second - 101) * 10


def test_a_history_of_days_stays_small_and_gives_at_least_half_of_each_age() -> None:
    history, count = GrowthHistory(0, 0), 20_000
    for end in range(1, count + 1):
        history.note(end, end * 15_000)
        assert len(history) <= MARKS_MAX
    for offset in range(count):
        seen_ms, age_ms = history.seen_ms(offset), (count - offset - 1) * 15_000
        assert seen_ms is not None
        assert age_ms / 2 <= count * 15_000 - seen_ms <= age_ms


def test_offsets_that_are_written_again_get_a_new_time() -> None:
    history = GrowthHistory(0, 0)
    for now_ms, end in enumerate([5, 9, 3, 7], 1):
        history.note(end, now_ms)
    assert [history.seen_ms(offset) for offset in (2, 3, 7)] == [1, 4, None]


@given(st.integers(0, 12), st.integers(0, 10), st.sets(st.integers(1, 10)))
def test_a_record_waits_exactly_if_there_is_lag(offset: int, start: int, skips: set[int]) -> None:
    unread = [at for at in range(max(offset, start), 10) if 10 - at not in skips]
    assert first_unread_offset(offset, OffsetReport(start, 10, marked(*skips))) == min(
        unread, default=None
    )
    assert len(unread) == lag_of(offset, start, 10, marked(*skips))


def test_a_segment_knows_by_when_each_offset_had_arrived() -> None:
    arrivals = Arrivals(last_ms=1_000)
    arrivals.sample(2)
    arrivals.last_ms = 9_000
    assert [arrivals.arrived_by_ms(offset) for offset in (1, 2)] == [1_000, 9_000]


def test_a_gap_has_no_age_and_the_first_record_behind_it_has_its_own() -> None:
    node, gap = Coordinator(end=5), range(5, 10**10)
    node.commit(0, 4)
    node.logs[0] = OffsetReport(0, 5, marked(1))
    node.age_at(0)
    node.logs[0] = OffsetReport(0, gap.stop, marked(1), (gap,))
    assert [node.age_at(10), node.age_at(2_000)] == [0, 0]
    node.logs[0] = OffsetReport(0, gap.stop + 1, marked(2), (gap,))
    assert [node.age_at(3_000), node.age_at(3_030)] == [0, 30]
