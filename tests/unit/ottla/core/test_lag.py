from __future__ import annotations

import pytest

from ottla.core.health.lag import lag_of


@pytest.mark.parametrize(
    ("committed", "lag"), [(0, 90), (3, 90), (10, 90), (60, 40), (100, 0), (150, 0)]
)
def test_a_committed_offset_outside_the_log_counts_as_its_nearest_end(
    committed: int, lag: int
) -> None:
    assert lag_of(committed, log_start_offset=10, log_end_offset=100) == lag
