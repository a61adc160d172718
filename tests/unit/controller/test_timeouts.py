from __future__ import annotations

from controller.timeouts import DELAY_MARGIN_FACTOR, DELAY_WEIGHT_HALF_LIFE_MS, PeerDelayEstimator


def after(*delays_ms: int) -> PeerDelayEstimator:
    delay = PeerDelayEstimator()
    for delay_ms in delays_ms:
        delay.note(delay_ms, 0)
    return delay


def test_a_single_hiccup_is_not_usual() -> None:
    assert after().timeout_ms(0, 100, 9_000) == 100
    assert after(1, -50, 700, 2).timeout_ms(0, 100, 9_000) == 100


def test_rare_long_delays_count_among_many_short_ones() -> None:
    assert after(700, 200, *[1] * 1_000).timeout_ms(0, 100, 9_000) == DELAY_MARGIN_FACTOR * 200


def test_the_timeout_has_an_upper_bound() -> None:
    assert after(5_000, 5_000).timeout_ms(0, 100, 9_000) == 9_000


def test_delays_are_forgotten_with_or_without_new_ones() -> None:
    delay = after(400, 400)
    assert delay.timeout_ms(DELAY_WEIGHT_HALF_LIFE_MS, 100, 9_000) == DELAY_MARGIN_FACTOR * 200
    delay.note(0, DELAY_WEIGHT_HALF_LIFE_MS)
    assert delay.timeout_ms(2 * DELAY_WEIGHT_HALF_LIFE_MS, 100, 9_000) == DELAY_MARGIN_FACTOR * 100
