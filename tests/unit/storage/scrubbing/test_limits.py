"""The share of the CPU that the scrubber takes."""

import pytest

from storage.scrubbing.limits import CpuTokenBucket


@pytest.mark.parametrize(
    ("load", "is_requested", "is_late", "share"),
    [
        (0, False, False, 0.02),
        (0.3, True, False, 0.02),
        (1, False, True, 0.1),
        (0, True, False, 0.5),
    ],
)
def test_only_an_idle_broker_or_a_late_pass_gets_a_larger_share(load, is_requested, is_late, share):
    limit, now_ms = CpuTokenBucket(0, 0), 0
    while now_ms < 60_000:
        used_ms = load * now_ms + limit.spent_ms
        pause_ms = limit.pause_ms(now_ms, used_ms, is_requested=is_requested, is_late=is_late)
        if not pause_ms:
            limit.spend(2)
        now_ms += int(pause_ms) or 2
    assert limit.spent_ms / now_ms == pytest.approx(share, rel=0.05)
