from random import Random

from ottla.core.backoff import Backoff


def test_the_delay_doubles_up_to_the_limit_and_stays_there_until_a_reset():
    backoff = Backoff(1_001, 5_000)
    assert [backoff.next_delay_ms() for _ in range(3)] == [1_001, 2_002, 4_004]
    assert backoff.is_at_max
    assert {backoff.next_delay_seconds() for _ in range(2_000)} == {5.0}  # 2.0**1024 would overflow
    backoff.reset()
    assert not backoff.is_at_max
    assert backoff.next_delay_ms() == 1_001


def test_the_limit_applies_to_the_first_delay():
    assert Backoff(500, 100).next_delay_ms() == 100


def test_jitter_follows_its_seed_and_does_not_slow_the_growth():
    backoff, same = Backoff(100, 400, jitter=Random(1)), Random(1)
    for full_ms in (100, 200, 400, 400):
        assert backoff.next_delay_seconds() == full_ms * same.uniform(0.5, 1.0) / 1000
