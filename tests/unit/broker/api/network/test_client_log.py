import pytest

from broker.api.network.client_log import LOG_INTERVAL_MS, REMEMBERED_FAILURES_MAX, ClientFailureLog
from ottla.core.clock import ManualClock


def test_a_client_that_tries_again_and_again_is_one_line_a_minute(
    caplog: pytest.LogCaptureFixture,
) -> None:
    clock = ManualClock()
    log = ClientFailureLog(clock)
    for port in range(100):
        log.warning("10.0.0.7", f"client at 10.0.0.7:{port}", "closed: no TLS")
    assert caplog.messages == ["client at 10.0.0.7:0 closed: no TLS"]
    clock.advance(LOG_INTERVAL_MS)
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


def test_what_is_remembered_is_bounded(caplog: pytest.LogCaptureFixture) -> None:
    log = ClientFailureLog(ManualClock())
    for number in range(REMEMBERED_FAILURES_MAX + 1):
        log.warning(str(number), "client", "fails")
    log.warning("0", "client", "fails")  # forgotten
    log.warning("5", "client", "fails")
    assert len(caplog.messages) == REMEMBERED_FAILURES_MAX + 2
