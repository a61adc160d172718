"""README.md names tests for every trap, and they exist."""

from __future__ import annotations

import re

from tests.support.paths import ROOT

TESTS = ROOT / "tests"
ROWS = re.findall(
    r"^\| (\d+) \| .* \|(.*)\|$", (TESTS / "simulation/archive/README.md").read_text("utf-8"), re.M
)


def test_every_trap_has_a_test_that_names_it() -> None:
    assert [int(number) for number, _ in ROWS] == [*range(1, 25)]
    for number, cell in ROWS:
        named = [
            (path, name)
            for path, names in re.findall(r"([\w/]+\.py)([^;]*)", cell)
            for name in re.findall(r"`(\w+)`", names)
        ]
        assert named, f"trap {number} has no test"
        for path, name in named:
            found = re.search(
                rf'def {name}\([^"]*"""(.*?)"""', (TESTS / path).read_text("utf-8"), re.S
            )
            assert found is not None, f"{path} lacks {name}"
            assert re.search(rf"trap {number}\b", found[1]), f"{name} does not name trap {number}"
