"""Registers the cases of this folder, and checks a case against a bound."""

from __future__ import annotations

import importlib
from pathlib import Path

import uvloop

from tests.support.turns import measuring
from tests.support.turns.measuring import CASES, Case, Meter

for path in sorted(Path(measuring.__file__).parent.glob("*_cases.py")):
    importlib.import_module(f"tests.support.turns.{path.stem}")


def check(case: Case, meter: Meter, bound_ms: float) -> None:
    uvloop.run(case(meter))
    for name, longest_ms in meter.longest_ms.items():
        print(f"\nturn {name:40} {longest_ms:7.1f} ms  {case.__name__}", end="")  # noqa: T201
    assert {key.name for key in CASES[case]} <= meter.longest_ms.keys()
    assert {name: ms for name, ms in meter.longest_ms.items() if ms > bound_ms} == {}
