"""Programs of the system that tests run."""

import os
import shutil

import pytest


def require(*programs):
    """Skip the test if a program is missing. With CI=true, fail it: CI must install everything."""
    if missing := [name for name in programs if shutil.which(name) is None]:
        reason = f"install {' and '.join(missing)} to run this test"
        if os.environ.get("CI") == "true":
            pytest.fail(reason, pytrace=False)
        pytest.skip(reason)
