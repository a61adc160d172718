"""What all tests share.

A test that runs a program which is no Python package says ``@pytest.mark.needs("kcat")``. Without
the program, the test is skipped. With CI=true it fails, since CI must install everything.
"""

from __future__ import annotations

import gc
import os

import pytest

pytest.register_assert_rewrite("tests.support", "tests.property", "tests.chaos")

from tests.support.programs import require  # noqa: E402  (after its package is registered)

collect_ignore = ["projects"]  # scenarios/testing/test_projects.py runs them

pytest_plugins = [
    "pytester",
    "tests.support.examples",
    "tests.support.plugins.checked_mode",
    "tests.support.plugins.failures",
    "tests.support.plugins.fast_clusters",
]


@pytest.hookimpl(tryfirst=True)  # before the server that forks the nodes starts
def pytest_configure() -> None:
    # Tests ask servers of their own by urllib, which would ask the proxy of the machine.
    for name in ("no_proxy", "NO_PROXY"):
        os.environ[name] = ",".join(filter(None, (os.environ.get(name), "127.0.0.1,localhost")))


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Modules and tests live until the end, so the garbage collector can skip them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_runtest_setup(item: pytest.Item) -> None:
    gc.set_threshold(20_000)  # for each test, because a broker in this process sets its own
    require(*(name for mark in item.iter_markers("needs") for name in mark.args))


@pytest.fixture(scope="module")
def ottla_cluster():
    """Like the fixture for users, but it ends with its module: an idle cluster still uses CPU."""
    from ottla.testing import Cluster

    with Cluster(3) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def mirror_pair():
    """A source and a target of one node each, without a link."""
    from tests.support.mirror.pair import two_clusters

    with two_clusters() as pair:
        yield pair
