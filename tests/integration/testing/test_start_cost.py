"""Counts the work that takes most of the CPU time of a start: imports and compilations."""

import json
import subprocess
import sys

import pytest

from ottla.testing import Cluster
from ottla.tools.local import processes
from tests.support.paths import existing_module, program_text

COUNTING_SERVER = program_text(__file__, "start_cost_counting_server.py")
PRELOAD_REPORTING_SERVER = program_text(__file__, "start_cost_preload_reporting_server.py")


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Starts a node, and returns the launcher's count of compiled dataclasses and its modules."""
    if sys.platform != "linux":
        pytest.skip("only Linux has a launcher")
    report = tmp_path / "report"

    def start(brokers=1):
        with Cluster(brokers=brokers):
            return json.loads(report.read_text())

    with Cluster(brokers=1):  # fills the cache of a new checkout
        pass
    command = [sys.executable, "-Ic", COUNTING_SERVER, str(report)]
    monkeypatch.setattr("ottla.tools.local.processes.server_command", lambda: command)
    return start


def test_the_launcher_compiles_no_dataclass_and_loads_rare_handlers_at_a_second_start(start):
    rare = existing_module("broker.api.handlers.elect_leaders")
    compiled, modules = start(brokers=3)
    assert compiled < 30  # over 450 without the cache
    assert rare not in modules
    _, modules = start()
    assert rare in modules


@pytest.mark.parametrize("has_launcher", [True, False])
def test_only_a_node_of_a_launcher_skips_the_preloading(has_launcher, tmp_path, monkeypatch):
    if sys.platform != "linux":
        pytest.skip("only Linux has a launcher")
    report = tmp_path / "report"
    command = [sys.executable, "-Ic", PRELOAD_REPORTING_SERVER, str(report)]
    monkeypatch.setattr("ottla.tools.local.processes.server_command", lambda: command)
    if not has_launcher:
        monkeypatch.setattr("ottla.tools.local.cluster.shared_launcher", lambda: None)
        monkeypatch.setattr("ottla.tools.local.cluster.start_node", processes.start_node)
    with Cluster(brokers=1):
        assert report.exists() != has_launcher


def test_the_test_cluster_imports_neither_the_doctor_nor_the_codecs_of_records():
    program = "import sys, ottla.testing; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-Ic", program], text=True).split()
    for name in ("ottla.tools.local.doctor", "ottla.record.batch", "asyncio"):
        assert existing_module(name) not in modules
