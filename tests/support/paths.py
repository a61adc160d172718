"""Folders of the checkout, so that a test does not depend on where its own file is.

A test that scans files, or proves that a module is not loaded, passes if its names are outdated.
Such tests take their names through `matching` and `existing_module`, which fail in that case.
"""

from importlib.util import find_spec
from pathlib import Path

ROOT = Path(__file__).parents[2]


def matching(*patterns: str) -> list[Path]:
    """The files and folders that match the glob patterns from `ROOT`. Each pattern must match."""
    found = []
    for pattern in patterns:
        paths = sorted(ROOT.glob(pattern))
        assert paths, f"nothing in the checkout matches {pattern}: correct or remove it"
        found += paths
    return found


def existing_module(name: str) -> str:
    """Return `name` if such a module exists. Only its parents are imported."""
    assert find_spec(name) is not None, f"there is no module {name}: correct or remove it"
    return name


def program_text(test_file: str, name: str) -> str:
    """Return a program that a test runs, from the folder `programs` beside the test's file."""
    return (Path(test_file).parent / "programs" / name).read_text("utf-8")
