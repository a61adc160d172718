import pytest

from broker.api.network.client_log import ClientFailureLog
from ottla.core.clock import ManualClock
from ottla.core.rate_limited_log import INTERVAL_MS


def test_a_client_that_tries_again_and_again_is_one_line_a_minute(
    caplog: pytest.LogCaptureFixture,
) -> None:
    clock = ManualClock()
    log = ClientFailureLog(clock)
    for port in range(100):
        log.warning("10.0.0.7", f"client at 10.0.0.7:{port}", "closed: no TLS")
    assert caplog.messages == ["client at 10.0.0.7:0 closed: no TLS"]
    clock.advance(INTERVAL_MS)
    log.warning("10.0.0.7", "client at 10.0.0.7:100", "closed: no TLS")
    assert caplog.messages[1:] == [
        "client at 10.0.0.7:100 closed: no TLS (and 99 times more since the last such line)"
    ]


def test_another_cause_and_another_address_have_lines_of_their_own(
    caplog: pytest.LogCaptureFixture,
) -> None:
    log = ClientFailureLog(ManualClock())
    for host, what in (("a", "x"), ("a", "y"), ("b", "x"), ("a", "x")):
        log.warning(host, host, what)
    assert caplog.messages == ["a x", "a y", "b x"]
