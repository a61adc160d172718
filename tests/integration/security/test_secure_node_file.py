"""The secure node.toml of docs/deploy/security.md, and its steps for a lost password."""

from __future__ import annotations

import contextlib
import json
import re
import shutil
import subprocess
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from broker.server.settings.check import validate
from broker.server.settings.loading import load_node_settings
from ottla.tools.local.ports import free_ports
from ottla.tools.local.readiness import why_not_ready
from tests.support.cluster.code_blocks import blocks
from tests.support.cluster.shell import INSTALLED, plain_environment
from tests.support.paths import ROOT
from tests.support.waiting import SECONDS_MAX, wait_until

PAGE = ROOT / "docs/deploy/security.md"
NODE_IDS = (1, 2, 3)
PORTS = ("9092", "19092", "29092", "10092", "9099")


def command_of_the_page(part: str) -> str:
    (line,) = re.findall(rf"^ *[\w-]+\$ (.*{re.escape(part)}.*)$", PAGE.read_text("utf-8"), re.M)
    return line


class Machines:
    """The page's three machines, each with a folder and ports of its own on 127.0.0.1."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        ports = iter(free_ports(len(NODE_IDS) * len(PORTS)))
        self._ports = {(node_id, port): next(ports) for node_id in NODE_IDS for port in PORTS}
        self._nodes: dict[int, subprocess.Popen[bytes]] = {}
        self._environment = plain_environment()
        self._environment["PATH"] = f"{INSTALLED}:{self._environment['PATH']}"
        create = re.sub(r"kafka-\d", r"\g<0>,127.0.0.1", command_of_the_page("certs create"))
        for line in (create, command_of_the_page("openssl rand")):
            assert self.run(line).returncode == 0
        cluster_id = self.run(command_of_the_page("--new-cluster-id")).stdout.strip()
        (example,) = blocks(PAGE, "toml")
        example = example.replace("…", cluster_id, 1).replace("…", "t" * 32)
        self.settings = {}
        for node_id in NODE_IDS:
            own, shared = example.split("\n\n")
            own = own.replace("kafka-1", f"kafka-{node_id}").replace("= 1", f"= {node_id}")
            self.settings[node_id] = f"{own}\n{shared}"
            etc = folder / f"{node_id}/etc/ottla"
            etc.mkdir(parents=True)
            shutil.copy(folder / "admin.password", etc)
            for name in ("ca.pem", "revoked.crl", f"kafka-{node_id}.pem", f"kafka-{node_id}.key"):
                shutil.copy(folder / "certs" / name, etc)

    def with_own_folders(self, text: str, node_id: int) -> str:
        return re.sub(r"/(etc|var/lib)/ottla", rf"{self.folder}/{node_id}\g<0>", text)

    def local(self, text: str, node_id: int = 1) -> str:
        """Return `text` with the addresses and the folders of this test."""

        def address(found: re.Match[str]) -> str:
            return f"127.0.0.1:{self._ports[int(found[1] or node_id), found[2]]}"

        text = re.sub(r"(?:kafka-(\d)|0\.0\.0\.0|127\.0\.0\.1):(\d+)", address, text)
        return self.with_own_folders(text, node_id)

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["bash", "-c", self.local(line)],
            cwd=self.folder,
            env=self._environment,
            input="",
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
            check=False,
        )

    def write_settings(self, node_id: int, text: str) -> Path:
        file = self.folder / f"{node_id}/etc/ottla/node.toml"
        file.write_text(self.local(text, node_id), "utf-8")
        return file

    def start(self, node_id: int, settings: str, *, adds_user: bool = True) -> None:
        """Start or restart a node."""
        self.stop(node_id)
        self.write_settings(node_id, settings)
        line = command_of_the_page("--add-user")
        line = self.local(line if adds_user else line.partition("--add-user")[0], node_id)
        with (self.folder / f"{node_id}/log").open("w") as log:
            self._nodes[node_id] = subprocess.Popen(
                line.split(), cwd=self.folder, env=self._environment, stdout=log, stderr=log
            )

    def stop(self, node_id: int) -> None:
        if node := self._nodes.pop(node_id, None):
            node.kill()
            node.wait()

    def wait_for_line(self, node_id: int, text: str) -> None:
        log = self.folder / f"{node_id}/log"
        wait_until(lambda: text in log.read_text(), log.read_text)


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    machines = Machines(tmp_path)
    with contextlib.ExitStack() as stack:
        for node_id in NODE_IDS:
            stack.callback(machines.stop, node_id)
        yield machines


def alone(settings: str) -> str:
    """Return the settings of node 1 without the other controllers."""
    return re.sub(r', "(\d@)?kafka-[23]:\d+"', "", settings)


def problem_kinds(machines: Machines, ottla: str) -> list[str]:
    report = json.loads(machines.run(f"{ottla} doctor --json").stdout)
    return [finding["kind"] for finding in report["findings"]]


def test_the_secure_settings_cause_no_warning(machines: Machines) -> None:
    file = machines.folder / "node.toml"
    for node_id, text in machines.settings.items():
        file.write_text(machines.with_own_folders(text, node_id), "utf-8")
        assert validate(load_node_settings(str(file), {}).settings) == []


def test_the_secure_cluster_forms_and_a_lost_password_is_replaced(machines: Machines) -> None:
    for node_id in NODE_IDS:
        machines.start(node_id, machines.settings[node_id])
    for node_id in NODE_IDS:
        machines.wait_for_line(node_id, f"node {node_id} serves")
    list_users = command_of_the_page("user list")
    assert "admin" in machines.run(list_users).stdout

    section = PAGE.read_text("utf-8").partition("## If no administrator can log in")[2]
    changes = textwrap.dedent(re.findall(r"```toml\n(.*?) *```", section, re.S)[0])
    rescue = machines.settings[1]
    for line in changes.splitlines():
        rescue = re.sub(rf"(?m)^{re.escape(line.split()[0])} .*", line, rescue)
    machines.start(1, rescue)
    machines.wait_for_line(1, "node 1 serves")
    (machines.folder / "new.password").write_text("the new password\n")
    done = machines.run(command_of_the_page("--new-password-file"))
    assert done.returncode == 0, done.stderr

    admin = list_users.replace("admin.password", "new.password").removesuffix("user list")
    done = machines.run(f"{admin} topic create orders --partitions 3")
    assert done.returncode == 0, done.stderr
    assert problem_kinds(machines, "ottla --bootstrap 127.0.0.1:9099") == ["listener_missing"]
    assert "anonymous_super_user" in problem_kinds(machines, admin)
    machines.start(1, machines.settings[1])
    machines.wait_for_line(1, "node 1 serves")

    assert "admin" in machines.run(list_users.replace("admin.password", "new.password")).stdout
    assert machines.run(list_users).returncode != 0


def test_auto_join_creates_no_cluster_until_it_has_a_first_user(machines: Machines) -> None:
    machines.start(1, alone(machines.settings[1]), adds_user=False)
    machines.wait_for_line(1, "a new cluster needs a user; pass --add-user")
    machines.start(1, alone(machines.settings[1]))
    machines.wait_for_line(1, "node 1 serves")
    machines.start(1, alone(machines.settings[1]), adds_user=False)
    machines.wait_for_line(1, "node 1 serves")
    assert "admin" in machines.run(command_of_the_page("user list")).stdout


@pytest.mark.parametrize("flag", ["--format", "--initialize"])
def test_no_folder_is_prepared_for_a_cluster_without_a_user(machines: Machines, flag: str) -> None:
    machines.write_settings(1, alone(machines.settings[1]).replace("= true", "= false"))
    done = machines.run(f"ottla-server --config /etc/ottla/node.toml {flag}")
    assert done.returncode != 0
    assert "a new cluster needs a user" in done.stderr
    assert not list(machines.folder.rglob("voter.mark"))


def test_a_broker_is_not_ready_if_its_controller_has_created_no_user(machines: Machines) -> None:
    controller = alone(machines.settings[1]).replace('"broker", ', "")
    machines.start(1, controller, adds_user=False)
    broker = alone(machines.settings[2]).replace(', "controller"', "")
    machines.start(2, broker.replace("= true", "= false"), adds_user=False)
    machines.wait_for_line(2, "nobody can log in here")
    assert "nobody can log in here" in str(why_not_ready(machines.local("kafka-2:10092")))
