"""Sets the environment variables of pytest's setting `ottla_env`, and fails a test if the code
under test overwrites one of them.

The variables point the code to the test cluster, so an overwritten variable could point it to a
real cluster. There are two exceptions. A fixture that patches the environment, such as
`monkeypatch`, changes a variable on purpose, so its values are accepted until the fixture ends. A
variable that a test has removed points to no cluster at all, so it is simply set again for the next
test.
"""

from __future__ import annotations

import contextlib
import inspect
import os
from collections.abc import Iterator, Mapping
from typing import Any, Final

import pytest

_PATCHING_FIXTURES: Final = frozenset({"monkeypatch", "mocker"})
_SET_UP_HOOKS: Final = ("setUpClass", "setup_class", "setup_method", "setUpModule", "setup_module")
"""pytest calls these functions from fixtures of its own."""


class Variables:
    """Sets the variables of `ottla_env`, and detects when other code changes them."""

    def __init__(self) -> None:
        self._watched: dict[str, str] = {}
        self._patched: dict[object, set[str]] = {}
        """For each active fixture, the variables that it has changed on purpose."""

    def assign(self, values: Mapping[str, str], environment: pytest.MonkeyPatch) -> None:
        """Set the variables, and watch them until `environment` is undone."""
        for name, value in values.items():
            environment.setenv(name, value)
        # Variables that begin with OTTLA_ are not watched, because `redirect_apps` changes them for
        # each test.
        watched = {name: value for name, value in values.items() if not name.startswith("OTTLA_")}
        environment.setattr(self, "_watched", watched)

    @contextlib.contextmanager
    def watching(self, fixture: Any, request: pytest.FixtureRequest) -> Iterator[None]:
        """Record which variables a fixture changes on purpose. The block must set it up."""
        before = {name: os.environ.get(name) for name in self._watched}
        yield
        changed = {name for name, value in before.items() if os.environ.get(name) != value}
        is_for_one_test = request.scope == "function"
        if not self._watched or not (changed or is_for_one_test):
            return
        if not _patches_environment(fixture, request):
            changed = {name for name in changed if name not in os.environ}
        elif is_for_one_test:  # the fixture also undoes what the test assigns
            changed = set(self._watched)
        if changed:
            self._patched[fixture] = changed
            request.addfinalizer(lambda: self._patched.pop(fixture, None))

    def restore_removed(self) -> None:
        for name in self._changed_variables():
            os.environ.setdefault(name, self._watched[name])

    def check(self) -> None:
        """Fail the present test if a variable is overwritten."""
        if overwritten := [name for name in self._changed_variables() if name in os.environ]:
            pytest.fail(
                f"{', '.join(overwritten)} of ottla_env has been overwritten, so this test could "
                "reach a real cluster; look for load_dotenv(override=True), an assignment, or the "
                "settings of pytest-env. To change it on purpose, use monkeypatch or patch.dict",
                pytrace=False,
            )

    def _changed_variables(self) -> list[str]:
        patched = set().union(*self._patched.values())
        return [
            name
            for name, expected in self._watched.items()
            if os.environ.get(name) != expected and name not in patched
        ]


def _patches_environment(fixture: Any, request: pytest.FixtureRequest) -> bool:
    """Return whether the fixture patches the environment.

    `os.environ` does not reveal whether a change is a patch or a plain assignment. This function
    therefore looks for names such as `setenv` in the fixture's code.
    """
    if fixture.argname in _PATCHING_FIXTURES:
        return True
    functions = [fixture.func]
    if fixture.argname.startswith(("_unittest_", "_xunit_")):
        owner = request.cls or request.module
        functions += [getattr(owner, name, None) for name in _SET_UP_HOOKS]
    for function in functions:
        if code := getattr(inspect.unwrap(function), "__code__", None):
            texts = [constant for constant in code.co_consts if constant == "os.environ"]
            names = " ".join([*code.co_names, *code.co_varnames, *texts]).lower()
            if "setenv" in names or ("patch" in names and "environ" in names):
                return True
    return False
