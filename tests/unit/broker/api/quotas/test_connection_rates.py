from __future__ import annotations

import pytest

from broker.api.quotas import connection_rates
from broker.api.quotas.connection_rates import ConnectionRateLimiter
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import QuotasChanged
from ottla.core.clock import ManualClock

RATE = "connection_creation_rate"


class Limited:
    """Three windows of a second: a quiet address may open the connections of two at once."""

    def __init__(self, limits: dict[str | None, float]) -> None:
        self.clock = ManualClock()
        self.cache = MetadataCache()
        self.rates = ConnectionRateLimiter(self.cache, self.clock, windows=3, window_ms=1_000)
        for name, limit in limits.items():
            self.set(name, limit)

    def set(self, name: str | None, limit: float | None) -> None:
        values = {} if limit is None else {RATE: limit}
        record = QuotasChanged((("ip", name),), values)
        self.cache.apply([record], self.cache.offset + 1, 1)

    def connect(self, host: str, times: int = 1) -> list[int]:
        return [self.rates.delay_ms(host) for _ in range(times)]


def test_a_connection_above_the_rate_is_held_until_the_rate_allows_it() -> None:
    limited = Limited({"10.0.0.1": 2})
    assert limited.connect("10.0.0.1", 4) == [0, 0, 0, 0]
    (delay_ms,) = limited.connect("10.0.0.1")
    assert 0 < delay_ms <= 1_000
    limited.clock.advance(delay_ms)
    assert limited.connect("10.0.0.1") == [0]
    assert limited.connect("10.0.0.2", 50) == [0] * 50


def test_held_connections_do_not_count_for_the_rate() -> None:
    limited = Limited({"10.0.0.1": 1})
    assert limited.connect("10.0.0.1", 2) == [0, 0]
    limited.clock.advance(1_500)
    assert all(limited.connect("10.0.0.1", 100))
    limited.clock.advance(1_500)
    assert limited.connect("10.0.0.1") == [0]


def test_each_address_without_a_quota_of_its_own_has_the_default_for_itself() -> None:
    limited = Limited({None: 1, "10.0.0.9": 100})
    for host in ("10.0.0.1", "::1"):
        assert limited.connect(host, 2) == [0, 0]
        assert limited.connect(host) != [0]
    assert limited.connect("10.0.0.9", 100) == [0] * 100
    limited.set(None, None)
    assert limited.connect("10.0.0.1", 9) == [0] * 9


@pytest.mark.parametrize(
    ("name", "host"),
    [("10.0.0.1", "::ffff:10.0.0.1"), ("0:0:0:0:0:0:0:1", "::1"), ("FE80::1", "fe80::1")],
)
def test_an_address_is_known_however_it_is_written(name: str, host: str) -> None:
    limited = Limited({name: 1})
    assert limited.connect(host, 2) == [0, 0]
    assert limited.connect(host) != [0]


def test_of_two_spellings_of_an_address_the_lower_quota_holds() -> None:
    limited = Limited({"::1": 50, "0:0:0:0:0:0:0:1": 1})
    assert limited.connect("::1", 2) == [0, 0]
    assert limited.connect("::1") != [0]


def test_the_address_that_connected_longest_ago_is_forgotten_first(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(connection_rates, "ADDRESSES_MAX", 2)
    limited = Limited({None: 1})
    limited.connect("10.0.0.1", 2)
    limited.connect("10.0.0.2", 2)
    assert limited.connect("10.0.0.1") != [0]
    limited.connect("10.0.0.3")
    assert limited.connect("10.0.0.1") != [0]
    assert limited.connect("10.0.0.2") == [0]


def test_a_peer_without_an_address_is_not_limited() -> None:
    assert Limited({None: 1}).connect("", 9) == [0] * 9
