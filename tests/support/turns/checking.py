"""Registers the cases of this folder, and checks a case against a bound."""

from __future__ import annotations

import importlib

import uvloop

from tests.support.paths import matching
from tests.support.turns.measuring import CASES, SAMPLES_MAX, Case, Meter

for path in matching("tests/support/turns/*_cases.py"):
    importlib.import_module(f"tests.support.turns.{path.stem}")


def check(case: Case, bound_ms: float, *, is_full: bool) -> None:
    """Judge each API by its lowest sample."""
    lowest_ms: dict[str, float] = {}
    for _ in range(SAMPLES_MAX):
        meter = Meter(is_full=is_full)
        uvloop.run(case(meter))
        assert {key.name for key in CASES[case]} <= meter.longest_ms.keys()
        for name, longest_ms in meter.longest_ms.items():
            print(f"\nturn {name:40} {longest_ms:7.1f} ms  {case.__name__}", end="")  # noqa: T201
            lowest_ms[name] = min(longest_ms, lowest_ms.get(name, longest_ms))
        if not (too_long := {name: ms for name, ms in lowest_ms.items() if ms > bound_ms}):
            break
    assert too_long == {}
