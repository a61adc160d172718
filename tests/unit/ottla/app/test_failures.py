"""Which errors are retried, and after which delays."""

from __future__ import annotations

import itertools

import pytest

from ottla.app import App, Reject
from ottla.app.causes import retry_delay
from ottla.app.retries import checked_delays, delay_after, without_delays
from ottla.core.errors import ConfigError


def listener(**options):
    app = App("a")
    app.listener("t", **options)(lambda value: None)
    return app.listeners[0]


@pytest.mark.parametrize(
    "retry",
    [[1, 60, ...], itertools.repeat(60), (min(60, 0.5 * 2**n) for n in itertools.count())],
)
def test_endless_delays_never_end(retry):
    delays = listener(retry=retry).retry
    assert delay_after(delays, 10**9) == 60
    assert 0 < delay_after(without_delays(delays), 10**9) < 1


def test_finite_delays_stay_finite_and_growing_ones_stay_small():
    assert checked_delays(iter([1, 2])) == (1, 2)
    assert delay_after(checked_delays(itertools.repeat(1, 20_000)), 20_001) is None
    assert len(checked_delays(10**n for n in itertools.count())) < 20


@pytest.mark.parametrize("retry", [3, "3", [...], [1, ..., 2], [-1], [float("nan")]])
def test_wrong_delays_are_refused(retry):
    with pytest.raises(ConfigError, match="retry lists the seconds"):
        checked_delays(retry)


@pytest.mark.parametrize(
    ("error", "delay"),
    [
        (ConnectionError(), 1),
        (FileNotFoundError(), None),
        (ValueError(), None),
        (ExceptionGroup("", [ValueError(), ConnectionError()]), 1),
        (ExceptionGroup("", [Reject(), FileNotFoundError()]), None),
    ],
)
def test_the_class_of_an_error_decides_on_a_retry(error, delay):
    assert retry_delay(listener(retry_on=OSError, give_up_on=FileNotFoundError), error, 1) == delay


def test_an_error_of_outage_on_is_retried_unless_give_up_on_names_it():
    declared = listener(retry_on=KeyError, outage_on=[OSError], give_up_on=FileNotFoundError)
    assert [retry_delay(declared, one, 1) for one in (OSError(), FileNotFoundError())] == [1, None]


@pytest.mark.parametrize(
    "options", [{"outage_on": "OSError"}, {"outage_on": OSError, "pause_on_outage": False}]
)
def test_an_outage_on_that_cannot_work_is_refused(options):
    with pytest.raises(ConfigError, match="outage_on"):
        listener(**options)
