"""Programs of the system that tests run."""

import os
import shutil

import pytest

from storage.loops import FORM, loops


def require(*programs):
    """Skip the test if a program is missing. With CI=true, fail it: CI must install everything."""
    if missing := [name for name in programs if shutil.which(name) is None]:
        _skip_outside_ci(f"install {' and '.join(missing)} to run this test")


def require_compiled_loops():
    """Skip or fail the test as `require` does, if the loops over records are interpreted."""
    if not loops.IS_COMPILED:
        _skip_outside_ci(f"this test needs the compiled loops, and they are {FORM}")


def _skip_outside_ci(reason):
    if os.environ.get("CI") == "true":
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)
