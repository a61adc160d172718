"""A pytest plugin that makes the tests with real processes cheap, and orders them for pytest-xdist.

Tests in other folders than those named here get the clusters that a user gets.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from functools import wraps
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from ottla.core.system.operating_system import inherited_by_fork
from ottla.tools.local import processes
from ottla.tools.local.launcher import shared_launcher
from tests.support.plugins import fork_server

CHEAP_FOLDERS = ("browser", "chaos", "integration", "load", "object_stores", "scenarios")
"""Their clusters have `INTERNAL_TOPICS`, and fork a node that restarts."""
LONG_LEASE_FOLDERS = ("browser", "integration", "load", "object_stores", "scenarios")
"""Their clusters have `LONG_LEASE`, unless the module is marked `default_leases`."""
LONG_LEASE = {"broker.session.timeout.ms": 30_000}
"""A busy machine then fences no broker. A killed broker is still fenced at once."""
INTERNAL_TOPICS = {
    "offsets.topic.num.partitions": 6,
    "transaction.state.log.num.partitions": 6,
    "share.coordinator.state.topic.num.partitions": 6,
}
"""Every broker still coordinates. The default of 50 doubles the CPU time of an idle cluster."""
SYNCED_FOLDERS = ("advice", "chaos", "distance", "faults", "load", "scenarios")
"""Their clusters sync as in production, also in a temporary folder."""
FIRST = (
    *("manual", "local_commands", "python_shop", "prometheus"),
    *("mistaken_directories", "becoming_secure", "recover", "reassign_commands"),
)
"""The longest ones, so that no worker is still busy when the others have ended."""


def pytest_configure(config: pytest.Config) -> None:
    config.option.loadscopereorder = False  # would start the files with most tests first
    if hasattr(config, "workerinput"):
        # Linux divides the CPU among sessions, and each node has its own. Without this, all
        # workers and their clients together would get the share of one node.
        with contextlib.suppress(PermissionError):
            os.setsid()
    # The workers of pytest-xdist inherit the variable, and share one server.
    if fork_server.FOLDER_VARIABLE not in os.environ and inherited_by_fork() is not None:
        stack = contextlib.ExitStack()
        config.add_cleanup(stack.close)
        stack.enter_context(fork_server.serving())


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    def rank(item: pytest.Item) -> int:
        name = item.path.stem.removeprefix("test_")
        return FIRST.index(name) if name in FIRST else len(FIRST)

    if hasattr(config, "workerinput"):
        items.sort(key=rank)


@pytest.fixture(scope="module", autouse=True)
def _test_settings(request: pytest.FixtureRequest) -> Iterator[None]:
    defaults = INTERNAL_TOPICS if _is_in(request, CHEAP_FOLDERS) else {}
    is_about_fencing = request.node.get_closest_marker("default_leases")
    if _is_in(request, LONG_LEASE_FOLDERS) and not is_about_fencing:
        defaults = defaults | LONG_LEASE
    if _is_in(request, SYNCED_FOLDERS):
        defaults = defaults | {"ottla.log.write.caching": False}
    if not defaults:
        yield
        return
    from ottla.testing import Cluster

    create = Cluster.__init__

    @wraps(create)
    def create_with_defaults(*arguments: Any, settings: Any = None, **options: Any) -> None:
        create(*arguments, settings={**defaults, **(settings or {})}, **options)

    with patch.object(Cluster, "__init__", create_with_defaults):
        yield


@pytest.fixture(autouse=True)
def _forked_restarts(request: pytest.FixtureRequest) -> Iterator[None]:
    """`Cluster.start` forks its node, as `start_all` does. A new process would import for 2 s."""
    if not _is_in(request, CHEAP_FOLDERS):
        yield
        return
    with patch("ottla.tools.local.cluster.start_node", _fork_node):
        yield


def _is_in(request: pytest.FixtureRequest, folders: tuple[str, ...]) -> bool:
    return request.node.nodeid.startswith(tuple(f"tests/{name}/" for name in folders))


def _fork_node(
    node_id: int,
    settings_file: Path,
    output_file: Path,
    arguments: list[str],
    tied_to: int | None = None,
) -> processes.NodeProcess:
    if tied_to is None and (launcher := shared_launcher()) and launcher.wait_ready():
        return launcher.start_node(node_id, settings_file, output_file, arguments)
    return processes.start_node(node_id, settings_file, output_file, arguments, tied_to)
