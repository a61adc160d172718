"""The short form of `make upgrade`: see campaign.py."""

import pytest

from tests.upgrade.__main__ import report, run
from tests.upgrade.releases import RELEASES

SEED = 3


@pytest.mark.parametrize("release", RELEASES)
def test_a_running_cluster_is_upgraded_and_taken_back_without_a_loss(release, tmp_path, capsys):
    result = run(release, SEED, ("forward", "back"), tmp_path, print, load=0.3)
    with capsys.disabled():
        print(f"\n{report(result)}")  # noqa: T201
    assert result.is_clean, report(result)
