"""A cluster of the latest release is upgraded under load. tests/upgrade covers all releases."""

from tests.upgrade.__main__ import report, run
from tests.upgrade.releases import RELEASES

SEED = 3


def test_the_latest_release_is_upgraded_node_by_node_without_a_loss(tmp_path):
    passes = ("forward", "finalize")
    result = run(RELEASES[-1], SEED, passes, tmp_path, print, load=0.3, settings={})
    assert result.is_clean, report(result)
