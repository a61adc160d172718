"""How listeners move the threshold of the garbage collector."""

from __future__ import annotations

import gc

import pytest

from ottla.app.engine import garbage
from ottla.app.engine.garbage import EXTRA_OBJECTS_MAX, Allowance


@pytest.fixture(autouse=True)
def own_threshold(monkeypatch):
    before = gc.get_threshold()
    gc.set_threshold(700, 11, 12)
    monkeypatch.setattr(garbage, "_threshold", garbage._Threshold())
    yield
    gc.set_threshold(*before)


def busy(records_per_tick):
    allowance = Allowance()
    for _ in range(40):
        allowance.count(records_per_tick)
        allowance.tick()
    return allowance


def test_a_slow_listener_hardly_delays_collections():
    busy(10)
    assert 700 < gc.get_threshold()[0] < 800


def test_fast_listeners_share_one_limit_and_the_last_one_restores_the_threshold():
    first, second = busy(10_000), busy(10_000)
    assert gc.get_threshold() == (700 + EXTRA_OBJECTS_MAX, 11, 12)
    first.close()
    assert gc.get_threshold()[0] == 700 + EXTRA_OBJECTS_MAX
    second.close()
    assert gc.get_threshold() == (700, 11, 12)


def test_an_idle_listener_restores_the_threshold():
    allowance = busy(10_000)
    for _ in range(40):
        allowance.tick()
    assert gc.get_threshold()[0] == 700


@pytest.mark.parametrize(("chosen", "raised"), [(5_000, 5_000 + EXTRA_OBJECTS_MAX), (0, 0)])
def test_a_threshold_that_the_application_sets_is_kept(chosen, raised):
    allowance = busy(10_000)
    gc.set_threshold(chosen)
    allowance.tick()
    assert gc.get_threshold()[0] == raised
    allowance.close()
    assert gc.get_threshold()[0] == chosen
