"""When a disk is full, from made-up histories of its use."""

from __future__ import annotations

import random

import pytest

from broker.replication.health.disk_forecast import forecast_of
from ottla.core.clock import ManualClock
from ottla.protocol.calls.activity import DiskTrend
from storage.directories.free_space import FreeSpace

MB, GB = 10**6, 10**9
MINUTE, HOUR = 60, 3_600


class Disk:
    """A disk of 100 GB above its reserve, whose used bytes are a function of the second."""

    def __init__(self, used, *, reserve=GB):
        self.used, self.second, self.clock = used, 0, ManualClock()
        self.space = FreeSpace("/logs", reserve=reserve, clock=self.clock)

    def after(self, seconds):
        for _ in range(seconds):
            self.space.note(100 * GB + self.space.reserve - self.used(self.second))
            self.clock.advance(1_000)
            self.second += 1
        return forecast_of("/logs", self.space.last_hour())


def test_a_broker_that_has_just_started_knows_nothing():
    assert Disk(lambda second: 0).after(MINUTE).trend == DiskTrend.UNKNOWN


def test_a_disk_whose_use_stays_the_same_is_not_growing():
    assert Disk(lambda second: GB).after(3 * MINUTE).trend == DiskTrend.NOT_GROWING


@pytest.mark.parametrize("reserve", [0, 50 * GB])
def test_three_minutes_show_when_a_fast_filling_disk_reaches_its_reserve(reserve):
    forecast = Disk(lambda second: 50 * MB * second, reserve=reserve).after(3 * MINUTE)
    assert forecast.growth_bytes_per_second == 50 * MB
    assert forecast.full_in_ms == pytest.approx((2_000 - 180) * 1_000, abs=10_000)


def test_a_few_minutes_do_not_predict_days_but_an_hour_does():
    disk = Disk(lambda second: 100_000 * second)
    assert disk.after(5 * MINUTE).trend == DiskTrend.UNKNOWN
    assert disk.after(HOUR).full_in_ms == pytest.approx(10**9, rel=0.01)
    assert len(disk.space.last_hour()) == 361


@pytest.mark.parametrize("period", [47, 300, 307, 1_000, 1_700])
def test_a_saw_tooth_is_not_growing_at_any_moment(period):
    disk = Disk(lambda second: 70 * GB + 20 * GB * (second % period) // period)
    disk.after(2 * period + 2 * MINUTE)
    assert {disk.after(37).trend for _ in range(150)} == {DiskTrend.NOT_GROWING}


def test_a_saw_tooth_with_one_release_in_an_hour_gives_no_estimate():
    disk = Disk(lambda second: 50 * GB + MB * (second % 3_000))
    disk.after(HOUR)
    assert {disk.after(MINUTE).full_in_ms for _ in range(100)} == {None}


def test_retention_that_deletes_whole_segments_of_many_logs_is_not_growth():
    chance = random.Random(1)
    logs = [(chance.randrange(MB, 4 * MB), chance.randrange(GB)) for _ in range(12)]

    def used(second):
        checked = second - second % 300
        return sum(rate * second + at - (rate * checked + at) // GB * GB for rate, at in logs)

    disk = Disk(used)
    disk.after(HOUR)
    assert {disk.after(MINUTE).trend for _ in range(120)} == {DiskTrend.NOT_GROWING}


def test_growth_beneath_a_saw_tooth_is_found():
    forecast = Disk(lambda second: 20 * MB * (second % 300) + 2 * MB * second).after(2 * HOUR)
    assert forecast.growth_bytes_per_second == pytest.approx(2 * MB, rel=0.1)
    assert forecast.full_in_ms == pytest.approx((47_000 - 2 * HOUR) * 1_000, rel=0.1)


@pytest.mark.parametrize("teeth", [0, MB])
def test_a_runaway_producer_shows_within_minutes_after_a_quiet_hour(teeth):
    disk = Disk(lambda second: teeth * (second % 300) + 50 * MB * max(0, second - HOUR))
    forecast = disk.after(HOUR + 3 * MINUTE)
    assert forecast.full_in_ms == pytest.approx((2_000 - 180) * 1_000, rel=0.1)


def test_one_large_file_is_not_growth():
    disk = Disk(lambda second: 40 * GB * (second > 600))
    disk.after(5 * MINUTE)
    assert {disk.after(20).full_in_ms for _ in range(200)} == {None}
    assert disk.after(1).trend == DiskTrend.NOT_GROWING


def test_a_disk_at_a_new_peak_is_not_called_steady_because_other_programs_free_space():
    used_mb = (124, 93, 93, 0, 13, 36, 87, 140, 81, 208, 308, 369, 369)
    assert Disk(lambda second: used_mb[second // 10] * MB).after(130).trend != DiskTrend.NOT_GROWING


def test_deleting_a_topic_does_not_hide_that_the_disk_still_fills():
    def disk(rate):
        return Disk(lambda second: 90 * GB if second < HOUR else rate * (second - HOUR))

    assert disk(50 * MB).after(HOUR + 3 * MINUTE).trend == DiskTrend.GROWING
    assert disk(5 * MB).after(HOUR + 3 * MINUTE).trend == DiskTrend.UNKNOWN


def test_a_disk_that_is_no_longer_measured_is_unknown():
    disk = Disk(lambda second: 0)
    disk.after(5 * MINUTE)
    disk.clock.advance(61_000)
    assert disk.after(0).trend == disk.after(MINUTE).trend == DiskTrend.UNKNOWN
