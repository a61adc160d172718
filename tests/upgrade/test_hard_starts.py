"""The data of every release opens whole, also if its first start meets a fault."""

import os

import pytest

from tests.upgrade import hard_starts
from tests.upgrade.releases import LEVELS, RELEASES
from tests.upgrade.stored_data import SAMPLES, check_records, finalized_levels, running_sample


def check_sample(release, folder, first_start):
    with running_sample(SAMPLES[release], folder, first_start=first_start) as (bootstrap, what):
        assert finalized_levels(bootstrap) == {max(31, LEVELS[release])}
        check_records(bootstrap, what)


@pytest.mark.parametrize("release", RELEASES)
def test_a_broker_that_returns_late_has_all_records(release, tmp_path):
    check_sample(release, tmp_path, hard_starts.start_without_a_broker)


@pytest.mark.parametrize("release", [release for release in RELEASES if LEVELS[release] < 31])
def test_a_kill_while_the_level_rises_loses_nothing(release, tmp_path):
    check_sample(release, tmp_path, hard_starts.kill_during_the_raise)


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting a disk needs root")
@pytest.mark.parametrize("release", RELEASES)
def test_a_full_disk_loses_nothing(release, tmp_path):
    check_sample(release, tmp_path, hard_starts.start_with_a_full_disk)
