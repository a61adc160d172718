"""The short form of the year: each event once."""

from pathlib import Path

from tests.chaos.year.campaign import run
from tests.chaos.year.events import EVENTS


def test_a_cluster_that_is_a_year_old_returns_what_was_written(tmp_path: Path) -> None:
    assert run(tmp_path, seed=1, seconds=100, say=print).events.keys() == EVENTS.keys()
