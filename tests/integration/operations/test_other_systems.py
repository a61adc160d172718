"""Ottla in a Python that lacks what macOS or Windows lack. `make macos` runs further tests so."""

import json
import os
import re
import select
import signal
import subprocess
import urllib.request

import pytest

from ottla.client import Consumer, Producer
from ottla.testing import Cluster
from ottla.tools.local.plan import ClusterPlan
from tests.support.cluster.shell import SECONDS_MAX, first_port
from tests.support.machine.other_systems import MACOS_DESCRIPTORS_MAX, imitating
from tests.support.paths import program_text

APPLICATION = program_text(__file__, "other_systems_application.py")


class System:
    """Runs the commands of one system in a folder."""

    def __init__(self, name, folder):
        self.folder = folder
        self.commands = imitating(name, folder / "venv")

    def start(self, line):
        command, *arguments = line.split()
        return subprocess.Popen(
            [f"{self.commands}/{command}", *arguments],
            cwd=self.folder,
            text=True,
            **dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE),
        )

    def run(self, line, stdin="", code=0):
        with self.start(line) as process:
            output, error = process.communicate(stdin, SECONDS_MAX)
        assert process.returncode == code, output + error
        return error if code else output


@pytest.fixture(scope="module")
def windows(tmp_path_factory):
    return System("windows", tmp_path_factory.mktemp("windows"))


@pytest.fixture(scope="module")
def elsewhere():
    with Cluster(brokers=1) as cluster:
        yield cluster


def read(bootstrap, topic, count):
    with Consumer(bootstrap) as consumer:
        consumer.assign_topic(topic, "earliest")
        records = consumer.records(idle_seconds=SECONDS_MAX)
        return [record.value for _, record in zip(range(count), records, strict=False)]


def test_a_cluster_on_macos_serves_large_fetches_and_survives_a_kill(tmp_path):
    macos = System("macos", tmp_path)
    values = [os.urandom(10_000) for _ in range(500)]
    try:
        macos.run(f"ottla up --detach --brokers 1 --port {first_port(1)}")
        state = json.loads((tmp_path / ".ottla/cluster.json").read_text())
        with Producer(state["bootstrap"]) as producer:
            for value in values:
                producer.send("large", value)
        assert read(state["bootstrap"], "large", len(values)) == values

        ((_, pid, _),) = state["processes"]
        os.kill(pid, signal.SIGKILL)
        macos.run("ottla restart")
        assert read(state["bootstrap"], "large", len(values)) == values

        address = ClusterPlan.from_json(state).http_address(1)
        with urllib.request.urlopen(f"http://{address}/metrics") as response:
            limit = re.search(rb"^process_max_fds (.*)", response.read(), re.M)
        assert float(limit[1]) == MACOS_DESCRIPTORS_MAX
        assert "Traceback" not in (tmp_path / ".ottla/node-1/server.log").read_text()
    finally:
        assert "1 broker stopped" in macos.run("ottla down --delete")


def test_commands_on_windows_use_a_cluster_elsewhere(windows, elsewhere):
    ottla = f"ottla --bootstrap {elsewhere.bootstrap}"
    assert "topic" in windows.run("ottla --help")
    windows.run(f"{ottla} topic create orders")
    windows.run(f"{ottla} produce orders", stdin="one\r\ntwo\r\n")
    consume = f"{ottla} consume orders --group billing --from-beginning --max-messages 2"
    assert windows.run(consume) == "one\ntwo\n"
    assert "orders" in windows.run(f"{ottla} status")
    windows.run(f"{ottla} doctor")


def test_an_application_on_windows_handles_a_line_while_the_input_is_open(windows, elsewhere):
    (windows.folder / "echo.py").write_text(APPLICATION)
    ottla = f"ottla --bootstrap {elsewhere.bootstrap}"
    with (
        windows.start(f"{ottla} produce questions") as producer,
        windows.start(f"{ottla} run echo:app") as application,
    ):
        try:
            print("anybody there?", file=producer.stdin, flush=True)
            assert select.select([application.stdout], [], [], SECONDS_MAX)[0]
            assert application.stdout.readline() == "anybody there?\n"
        finally:
            application.terminate()
    assert (producer.returncode, application.returncode) == (0, 0)


@pytest.mark.parametrize(
    "line",
    [
        "ottla up",
        "ottla down",
        "ottla restart",
        "ottla logs",
        "ottla test-cluster",
        "ottla certs list",
        "ottla log verify .",
        "ottla-server",
    ],
)
def test_commands_that_need_local_nodes_point_to_wsl_on_windows(windows, line):
    error = " ".join(windows.run(line, code=1).split())
    assert "needs Linux or macOS; on Windows, use WSL 2" in error
    assert "docker compose" in error
    assert not (windows.folder / ".ottla").exists()


def test_windows_imports_every_module_and_refuses_a_test_cluster(windows):
    code = program_text(__file__, "other_systems_windows_imports_every.py")
    assert "OttlaError: a local cluster needs Linux" in windows.run("python -", code, code=1)
