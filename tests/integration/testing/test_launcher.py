"""Nodes that the launcher forks behave like nodes that start by themselves."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import threading
from pathlib import Path

import pytest

from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.tools.local.launcher import shared_launcher
from tests.support.cluster.shell import wait_gone

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has a launcher")


def parent_of(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


def test_clusters_share_a_launcher_and_outlive_it() -> None:
    with Cluster(brokers=1) as first, Cluster(brokers=1) as second:
        launcher = shared_launcher().process
        assert parent_of(first.pid(1)) == parent_of(second.pid(1)) == launcher.pid
        assert os.getsid(first.pid(1)) == first.pid(1)
        assert Path(f"/proc/{first.pid(1)}/comm").read_text() == "ottla-node-1\n"
        launcher.kill()
        launcher.wait()
        assert first.running == second.running == [1]
        assert first.stop(1)
        first.start_all()
        assert first.running == [1]


def test_a_changed_environment_reaches_the_next_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(brokers=1) as first:
        retired = parent_of(first.pid(1))
        monkeypatch.setenv("CHANGED_BY_TEST", "1")
        with Cluster(brokers=1) as second:
            assert b"CHANGED_BY_TEST=1" in Path(f"/proc/{second.pid(1)}/environ").read_bytes()
        node = first._cluster.process(1)
        assert node.exit_code() is None
        first.kill(1)
        assert node.exit_code() == -signal.SIGKILL
    wait_gone([retired])


def test_a_node_that_is_ending_by_itself_is_gone_after_a_kill() -> None:
    with Cluster(brokers=1) as cluster:
        pid, launcher = cluster.pid(1), shared_launcher().process
        launcher.send_signal(signal.SIGSTOP)  # delays the report of the node's end
        try:
            os.kill(pid, signal.SIGKILL)
            wait_gone([pid])
        finally:
            threading.Timer(0.5, launcher.send_signal, [signal.SIGCONT]).start()
        with contextlib.suppress(OttlaError):  # the report has already arrived
            cluster.kill(1)
        assert cluster.running == []


def test_a_node_reports_its_wrong_setting() -> None:
    with (
        pytest.raises(OttlaError, match=r"node 1 stopped: .*num\.partitions"),
        Cluster(brokers=1, settings={"num.partitions": "many"}),
    ):
        pass


def test_a_server_that_cannot_be_imported_says_why(monkeypatch: pytest.MonkeyPatch) -> None:
    broken = [sys.executable, "-c", "import asyncio, a_missing_library"]
    monkeypatch.setattr("ottla.tools.local.processes.server_command", lambda: broken)
    with pytest.raises(OttlaError, match="a_missing_library"), Cluster(brokers=1):
        pass
