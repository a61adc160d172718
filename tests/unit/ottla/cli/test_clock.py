"""`ottla clock confirm`. scenarios/ageing/test_wrong_clocks.py runs it on a real node."""

import pytest

from ottla.client import Admin
from ottla.core.clock import ClusterTime

DAY_MS = 86_400_000


@pytest.mark.parametrize(
    ("days", "error", "confirmations"),
    [([9, 9, 9, 9, 0], "", 1), ([9, 400], "jumped again", 0), ([9], "still reports", 1)],
)
def test_only_the_shown_jump_is_confirmed_and_read_back(
    ottla, monkeypatch, days, error, confirmations
):
    jumps, calls = iter(days), []

    def confirm_clock(_, *, validate_only=False):
        calls.append(validate_only)
        return ClusterTime(20_000 * DAY_MS, jump_ms=next(jumps, days[-1]) * DAY_MS)

    monkeypatch.setattr(Admin, "confirm_clock", confirm_clock)
    monkeypatch.setattr("ottla.cli.cluster.clock.sleep", lambda _: None)
    done = ottla("clock", "confirm")
    assert (done.code, calls.count(False)) == (bool(error), confirmations)
    assert error in done.errors
