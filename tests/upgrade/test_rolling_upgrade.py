"""The short form of `make upgrade`: see campaign.py."""

from tests.upgrade.__main__ import report, run
from tests.upgrade.releases import PREVIOUS

SEED = 3


def test_a_running_cluster_is_upgraded_and_taken_back_without_a_loss(tmp_path, capsys):
    result = run(PREVIOUS, SEED, ("forward", "back"), tmp_path, print, load=0.3)
    with capsys.disabled():
        print(f"\n{report(result)}")  # noqa: T201
    assert result.is_clean, report(result)
