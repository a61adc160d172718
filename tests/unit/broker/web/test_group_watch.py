"""The trend of a group's lag, and its stuck partitions."""

from dataclasses import replace

import pytest

from broker.web.console.group_watch import LagTracker, lag_trend_text
from ottla.client.inspection.group_progress import Progress

ROW = Progress("t", 0, 5, ("m",), lag=10)


def test_a_partition_is_stuck_if_its_records_wait_at_one_offset():
    watches = LagTracker()

    def cause(seconds, user="ann", **changes):
        rows, _ = watches.observe(user, [replace(ROW, **changes)], seconds, is_streams=False)
        return rows[0].cause

    assert [cause(0, lag=0), cause(100), cause(111), cause(112)] == [None, None, None, "stuck"]
    assert cause(113, "bob") is None
    assert [cause(114, offset=6), cause(130, offset=7)] == [None, None]
    assert [cause(150, offset=7, cause="no consumer"), cause(170, offset=7)] == [
        "no consumer",
        None,
    ]


@pytest.mark.parametrize(
    ("lags", "text"),
    [
        ([100], None),
        ([100, 100], "steady"),
        ([100, 0], "up to date"),
        ([100, 101], "grows by 2.0 a minute"),
        ([0, 9_000, 8_700, 8_400], "falls by 10 a second, gone in about 14 min"),
    ],
)
def test_the_trend_is_that_of_the_last_minute(lags, text):
    watches = LagTracker()
    for number, lag in enumerate(lags):
        _, samples = watches.observe("g", [replace(ROW, lag=lag)], 30 * number, is_streams=False)
    assert lag_trend_text(samples) == text


def test_a_reset_is_no_progress():
    watches = LagTracker()
    watches.observe("g", [ROW], 0, is_streams=False)
    _, samples = watches.observe("g", [replace(ROW, lag=9)], 2, is_streams=False)
    assert "gone in" not in lag_trend_text(samples, lacks_consumer=True)
    watches.forget("g")
    _, samples = watches.observe("g", [replace(ROW, lag=8)], 4, is_streams=False)
    assert lag_trend_text(samples) is None
