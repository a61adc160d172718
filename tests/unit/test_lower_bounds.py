"""The stage `lowest` derives its versions from the pyproject.toml files."""

from itertools import chain

import pytest
from packaging.version import Version

from tests.lowest.bounds import constraints, differences, lower_bounds, project_in
from tests.lowest.selection import CLIENT_ALONE, TESTS
from tests.support.paths import ROOT, matching


def test_every_library_has_a_lower_bound_and_the_selected_tests_exist():
    client = project_in(ROOT / "clients")
    lower = lower_bounds(client).items() - lower_bounds(project_in(ROOT), client).items()
    assert dict(lower).keys() == CLIENT_ALONE.keys()
    for test in chain(TESTS, *CLIENT_ALONE.values()):
        name, _, function = test.partition("::")
        (path,) = matching(name)
        assert not function or f"def {function}(" in path.read_text("utf-8")


def test_the_highest_lower_bound_replaces_the_usual_constraint():
    extras = {"x": ["ottla[app]", "A_b[c]", "a-b>=1.10,<2"]}
    bounds = lower_bounds({"dependencies": ["a-b>=1.9"], "optional-dependencies": extras})
    assert constraints(bounds, "A_B==1.12\nd==4\n") == "d==4\na-b==1.10\n"


def test_a_library_without_a_lower_bound_is_refused():
    with pytest.raises(ValueError, match="to a, b"):
        lower_bounds({"dependencies": ["a<2", "b>1"]})


def test_another_version_and_a_missing_library_are_reported(tmp_path):
    for name, version in (("a", "1.0.0"), ("b", "1.0.1")):
        (folder := tmp_path / f"{name}-{version}.dist-info").mkdir()
        (folder / "METADATA").write_text(f"Name: {name}\nVersion: {version}\n", "utf-8")
    assert differences(dict.fromkeys("abc", Version("1")), tmp_path) == [
        "b is 1.0.1 instead of 1",
        "c is missing instead of 1",
    ]
