import logging

from ottla.core.clock import ManualClock
from ottla.core.rate_limited_log import INTERVAL_MS, RateLimitedLogger


def test_a_key_has_one_line_in_an_interval_and_the_next_counts_the_rest(caplog):
    clock = ManualClock()
    log = RateLimitedLogger(logging.getLogger("test"), clock.now_ms, keys_max=2)
    for number, key in enumerate("aabaa"):
        log.warning("%s: %d", key, number, key=key)
        clock.advance(INTERVAL_MS // 4)
    assert caplog.messages == ["a: 0", "b: 2", "a: 4 (and 2 times more since the last such line)"]


def test_further_keys_wait_until_the_oldest_line_is_an_interval_old():
    clock = ManualClock()
    log = RateLimitedLogger(logging.getLogger("test"), clock.now_ms, keys_max=2)
    assert log.allows("a")
    clock.advance(INTERVAL_MS - 1)
    assert [log.allows(key) for key in "bc"] == [True, False]
    clock.advance(1)
    assert [log.allows(key) for key in "cabd"] == [True, False, False, False]
