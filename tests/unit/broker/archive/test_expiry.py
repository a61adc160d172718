from itertools import pairwise

import pytest

from broker.archive.points import expiry
from broker.archive.points.expiry import DAY_MS, HOUR_MS, MINUTE_MS
from broker.archive.uploads import planning
from storage.generated.archive_pb2 import Manifest, Policy


class Points:
    def __init__(self, step_ms=HOUR_MS, retention_ms=DAY_MS):
        self.manifest, self.step_ms, self.wall_ms = Manifest(), step_ms, 1000 * DAY_MS
        self.policy = Policy(
            lag_ms_max=2 * step_ms, retention_ms=retention_ms, delete_delay_ms=5 * HOUR_MS
        )

    def make(self, count=1, is_damaged=False, **fields):
        for _ in range(count):
            self.manifest = manifest = planning.next_manifest(self.manifest)
            self.wall_ms = manifest.timestamp_ms = self.wall_ms + self.step_ms
            manifest.points.add(generation=manifest.generation, timestamp_ms=self.wall_ms, **fields)
            expiry.advance_expiry(
                manifest, self.policy, self.step_ms, is_hurried=False, is_damaged=is_damaged
            )

    @property
    def kept(self):
        return [point.generation for point in self.manifest.points]

    @property
    def expired(self):
        return [point.generation for point in self.manifest.deletions.expired_points]


def test_older_points_are_thinned_out_except_named_ones_and_the_last_with_a_topic():
    points = Points(5 * MINUTE_MS // 2, 2 * DAY_MS)
    points.make(2)
    points.make(name="named")
    points.make(precedes_deletion=True)
    points.make(720)
    assert points.kept[:3] == [1, 3, 4]
    assert len(points.kept) < 85
    for older, newer in pairwise(points.manifest.points):
        age_ms = points.wall_ms - older.timestamp_ms
        step_ms = next(
            (step for age, step in expiry.THINNING_RULES if age_ms > age), points.step_ms
        )
        assert newer.timestamp_ms - older.timestamp_ms <= step_ms


@pytest.mark.parametrize("jump_days", [0, 365, -365])
def test_points_expire_and_are_deleted_by_running_time_whatever_the_wall_clock_shows(jump_days):
    points = Points()
    for sign in (1, -1, 1, 0):
        points.make(10)
        points.wall_ms += sign * jump_days * DAY_MS
    assert (points.expired, points.kept) == ([*range(11, 16)], [*range(16, 41)])
    assert 30 <= points.manifest.deletions.settled_generation <= 35


def test_a_lower_retention_waits_for_the_old_delay_and_can_be_taken_back():
    points = Points()
    points.make(10)
    right, wrong = points.policy, Policy(lag_ms_max=2 * HOUR_MS, retention_ms=7)
    for points.policy in (wrong, right, wrong):
        points.make(4)
    assert points.kept == [*range(1, 23)]
    points.make(2)
    assert points.kept == [22, 23, 24]


def test_the_newest_complete_points_outlast_any_number_of_partial_ones():
    points = Points(10 * MINUTE_MS)
    points.make(5)
    points.make(300, lacks="no leader")
    assert [one.generation for one in points.manifest.points if not one.lacks] == [3, 4, 5]


def test_no_point_expires_while_objects_are_missing():
    points = Points()
    points.make(60, is_damaged=True)
    assert points.kept == [*range(1, 61)]


def test_an_undeleted_point_stays():
    points = Points()
    points.make(27)
    expiry.undelete(points.manifest, 2, "back")
    assert points.expired == [1]
    points.make(50)
    assert points.kept[:2] == [2, 53]
