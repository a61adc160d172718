"""A pytest plugin that turns the checked mode on for some folders (ottla/core/checked.py).

The tests of all other folders run exactly what a user runs.
"""

import os
from pathlib import Path

import pytest

from ottla.core import checked
from storage.process.slicing import guard
from tests.support.paths import ROOT

CHECKED_FOLDERS = ("integration", "property", "scenarios", "simulation", "unit")


def is_checked(path):
    return path.startswith(tuple(f"{ROOT}/tests/{folder}" for folder in CHECKED_FOLDERS))


@pytest.hookimpl(tryfirst=True)  # before the server that forks the nodes starts
def pytest_configure(config):
    """All nodes of a run have one mode, since they are forked from one process."""
    paths = [os.path.abspath(Path(config.invocation_params.dir, one)) for one in config.args]
    os.environ[checked.CHECKED_MODE_VARIABLE] = "1" if all(map(is_checked, paths)) else "0"


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    guard.is_strict = checked.is_on = is_checked(str(item.path))
