"""`ottla-server --brokers`, as the manual shows it and as a service manager uses it."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

from ottla.client.admin import Admin
from ottla.client.model import OffsetSpec
from ottla.tools.local.health import brokers_seen
from ottla.tools.local.plan import ClusterPlan, plan_ports, to_toml
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.cluster.shell import BIN, SECONDS_MAX, User, first_port, wait_gone
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

MANUAL = (ROOT / "docs/deploy/production.md").read_text("utf-8")
IDS = {1, 1001, 2001}


def in_manual(beginning: str) -> list[str]:
    """The words of a command."""
    found = re.search(rf"{beginning}[^`\n#]*", MANUAL)
    assert found is not None
    return found[0].split()


class Machine:
    def __init__(self, folder: Path) -> None:
        self.user = User(folder)
        self.port = int(first_port(3))
        self.address = self.user.environment["OTTLA_BOOTSTRAP"] = f"127.0.0.1:{self.port}"
        plan = ClusterPlan("AAAAAAAAAAAAAAAAAAAAAQ", plan_ports(1, self.port))
        self.settings = plan.node_settings(plan.nodes[0], folder)
        self.settings.pop("log.file", None)
        self._log = folder / "output"

    @contextlib.contextmanager
    def run(self, *more: str) -> Iterator[subprocess.Popen[bytes]]:
        (self.user.folder / "node.toml").write_text(to_toml(self.settings))
        program, *arguments = in_manual("ottla-server --config node.toml --brokers")
        with self._log.open("w") as log:
            process = subprocess.Popen(
                [BIN / program, *arguments, *more],
                cwd=self.user.folder,
                env=self.user.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        try:
            yield process
        finally:
            process.kill()
            process.wait()
            wait_gone([*self.pids().values()])

    @property
    def output(self) -> str:
        return self._log.read_text()

    def pids(self) -> dict[int, int]:
        return {
            int(i): int(pid) for i, pid in re.findall(r"broker (\d+) is process (\d+)", self.output)
        }

    def wait_serving(self, starts: int) -> None:
        wait_until(
            lambda: len(re.findall(r"(?m)^ottla-server node \d+ serves", self.output)) == starts
        )


def test_a_machine_restarts_a_killed_broker_and_stops_cleanly(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    with machine.run("--initialize") as process:
        machine.wait_serving(3)
        wait_until(lambda: brokers_seen(machine.address) == IDS)
        with Admin(machine.address) as admin:
            found = {(one.port, one.rack) for one in admin.describe_cluster().brokers}
        assert found == {(machine.port + number, "machine-1") for number in range(3)}
        machine.user.well("topic", "create", "orders", "--partitions", "3")
        check_group_and_transaction(machine.address)
        before = machine.pids()
        os.kill(before[1001], signal.SIGKILL)
        machine.wait_serving(4)
        assert {i for i, pid in machine.pids().items() if pid != before[i]} == {1001}
        with Admin(machine.address) as admin:  # a clean stop needs all logs recovered
            topics = admin.list_topics(internal=True)
            keys = [(topic.name, one.index) for topic in topics for one in topic.partitions]
            admin.list_offsets(dict.fromkeys(keys, OffsetSpec.LATEST))
        process.terminate()
        assert process.wait(SECONDS_MAX) == 0
    assert re.findall(r"node-(\d+) \S+ stopping", machine.output)[2:] == ["1"]
    assert [mark.read_text().count("clean") for mark in tmp_path.rglob("stop.mark")] == [1, 1, 1]
    with machine.run("--brokers", "2") as process:
        assert process.wait(SECONDS_MAX) == 2
    assert "has replicas of broker 2001" in machine.output


def test_a_broker_that_cannot_start_ends_all(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    taken = socket.create_server(("127.0.0.1", machine.port + 1))
    with taken, machine.run("--initialize", "--brokers", "2") as process:
        assert process.wait(SECONDS_MAX) == 1
    assert machine.output.splitlines()[-1].startswith("error: broker 1001 ended with exit code 1")


def test_a_restart_prepares_no_lost_metadata_folder(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    with machine.run("--initialize", "--brokers", "1") as process:
        machine.wait_serving(1)
        Path(str(machine.settings["metadata.log.dir"])).rename(tmp_path / "lost")
        os.kill(machine.pids()[1], signal.SIGKILL)
        assert process.wait(SECONDS_MAX) == 1
    assert "holds no metadata of a controller" in machine.output


def test_a_machine_with_one_certificate_loses_a_broker_as_the_manual_says(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    *command, names = in_manual("certs create --node")
    created = machine.user.well(*command, f"{names},127.0.0.1", "--json").json
    (secure,) = created["nodes"].values()
    machine.settings |= {name: secure[name] for name in secure if name.startswith("internal.ssl")}
    assert any(name.startswith("internal.ssl") for name in secure)
    with machine.run("--initialize"):
        machine.wait_serving(3)
        machine.user.well("topic", "create", "orders", "--partitions", "3")
        machine.user.well("doctor")
        machine.user.well(*in_manual("broker drain"))
    # The command was killed, and its brokers have stopped by themselves.
    assert [mark.read_text().count("clean") for mark in tmp_path.rglob("stop.mark")] == [1, 1, 1]
    with machine.run("--brokers", "2"):
        machine.wait_serving(2)
        machine.user.well(*in_manual("broker unregister"))
        machine.user.well("doctor")
