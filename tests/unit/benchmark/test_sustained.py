from __future__ import annotations

import math

import pytest

from tests.benchmark.compare import histogram, sustained
from tests.benchmark.compare.samples import KAFKA, OTTLA, Results
from tests.benchmark.compare.session import Session
from tests.benchmark.compare.sustained_load import LATE_MS_MAX, Counters, Schedule
from tests.unit.benchmark.fake_system import FakeSystem


@pytest.mark.parametrize(("share", "exact"), [(0.5, 500), (0.99, 990), (1.0, 1_000)])
def test_a_quantile_is_at_most_a_hundredth_too_high(share: float, exact: int) -> None:
    counts = [0] * histogram.BUCKETS
    assert histogram.quantile_ms(counts, share) == math.inf
    for duration_ms in range(1, 1_001):
        counts[histogram.bucket(duration_ms)] += 1
    assert exact <= histogram.quantile_ms(counts, share) <= 1.01 * exact


def test_every_duration_has_a_bucket() -> None:
    assert [histogram.bucket(0), histogram.bucket(1e12)] == [0, histogram.BUCKETS - 1]


def test_a_second_of_the_schedule_has_exactly_the_rate() -> None:
    schedule = Schedule(12_345, due_ms=77)
    assert sum(schedule.take()[1] for _ in range(1_000)) == 12_345


def test_late_records_keep_their_due_time_until_they_are_skipped() -> None:
    schedule = Schedule(2_000, due_ms=0)
    assert schedule.skip_late(LATE_MS_MAX) == 0
    assert schedule.take() == (0, 2)
    assert schedule.skip_late(LATE_MS_MAX + 501) == 1_000
    assert schedule.take() == (501, 2)


def test_one_bad_minute_is_no_drift_but_a_rise_is() -> None:
    assert sustained.drift([10] * 19 + [900]) == 1
    assert sustained.drift(range(1, 21)) == 6


@pytest.mark.parametrize(
    ("rate", "skipped", "said"),
    [(1_000, 0, ""), (900, 0, "behind in 1 of 1 intervals"), (1_000, 7, "leave out 7 records")],
)
def test_the_results_say_if_the_load_fell_behind(rate: int, skipped: int, said: str) -> None:
    session = Session(FakeSystem(OTTLA, []), Results(), 1, is_short=False)
    interval = sustained.Interval(rate, *[1.0] * 10)
    sustained.note(session, [interval], Counters(skipped=skipped), 1_000, minutes=1)
    assert [said in failure for failure in session.results.failures] == [True] * bool(said)


def test_the_first_peak_sets_the_rate_of_both_systems() -> None:
    results = Results()
    results.note(sustained.PEAK, KAFKA, 1, 50.0)
    results.note(sustained.PEAK, OTTLA, 1, 70.0)
    assert sustained.common_rate(results) == 40.0
