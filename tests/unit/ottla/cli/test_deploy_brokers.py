"""Several brokers on a machine. scenarios/operations/test_brokers_on_machines.py runs them."""

from __future__ import annotations

import contextlib
import json
import os
import pwd
import shutil
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest

from broker.node.machine import derive_broker_settings
from broker.server.settings.loading import load_node_settings
from controller.partitions.placement import UsableBroker, place_evenly
from ottla.core.certificates.signing import names_of
from ottla.core.errors import OttlaError
from ottla.tools.deploy import cluster_folder, installing, preflight, service
from ottla.tools.deploy.checks import Check
from ottla.tools.deploy.machine_folder import MachineFolder
from ottla.tools.deploy.plan import brokers_for_cores, data_folders
from tests.support.machine.cluster_folder import (
    CLUSTER,
    INIT,
    certificate,
    contents,
    deploy_command,
    machine,
    revoked,
)

pytestmark = pytest.mark.slow

START_SECONDS = installing._START_SECONDS
deploy = pytest.fixture(deploy_command)


def brokers_on(host):
    """The settings that the server derives from a machine's folder."""
    folder, file = machine(host), Path("node.toml")
    file.write_text(
        folder.files["node.toml"].decode().replace("/etc/ottla", f"{CLUSTER}/machines/{host}")
    )
    loaded = load_node_settings(str(file), {"OTTLA_SETTINGS_SHARED": "true"})
    return [one.settings for one in derive_broker_settings(loaded, folder.manifest.brokers)]


def targets():
    groups = json.loads((CLUSTER / "clients/prometheus-targets.json").read_text())
    return {one["labels"]["machine"]: one["targets"] for one in groups}


def test_ids_ports_folders_and_certificates_are_those_that_the_server_uses(deploy):
    listed = deploy(f"{INIT} --cores 4 --cores 2 --cores 3 --json").json["install"]
    assert [one["broker_ids"] for one in listed] == [[1, 1001, 2001], [2], [3, 1003]]
    for host in INIT.split()[1:]:
        brokers = brokers_on(host)
        assert names_of(certificate(host)) == [*(f"node-{b.node_id}" for b in brokers), host]
        assert targets()[host] == [f"{host}:{b.addresses.http().port}" for b in brokers]
        folders = data_folders(machine(host).settings, len(brokers))
        assert {Path(b.identity.log_dirs[0]) for b in brokers} < {*folders}
    assert [*map(brokers_for_cores, (1, 8, 16, 512))] == [1, 6, 12, 64]


@pytest.mark.parametrize("racks", ["", "--rack x --rack x --rack y --rack z"])
def test_no_partition_has_two_replicas_on_a_machine(deploy, racks):
    """As in https://github.com/pravega/pravega/issues/4509."""
    deploy(f"{INIT} d.test --brokers 4 --brokers 2 --brokers 1 --brokers 2 {racks}")
    brokers = [one for host in targets() for one in brokers_on(host)]
    usable = [UsableBroker(one.node_id, one.identity.rack, live=True) for one in brokers]
    layout = place_evenly(usable, existing=(), partition_count=90, replication_factor=3, seed=1)
    assert {len({broker_id % 1000 for broker_id in replicas}) for replicas in layout} == {3}


@pytest.mark.parametrize(
    ("options", "refused"),
    [
        ("--brokers 0", "--brokers"),
        ("--brokers 65", "--brokers"),
        ("--brokers 2 --cores 4", "either"),
        ("--cores 4 --cores 8", "once for each"),
        ("node-1 node-1001 --brokers 2", "both run broker 1001"),
        # As in https://github.com/apache/kafka/pull/14.
        ("--brokers 2 --rack x --rack x --rack y", "3 racks, not 2"),
        ("--brokers 2 --set broker.rack=x", "3 racks, not 1"),
        ("--brokers 2 --set default.replication.factor=5", "5 racks, not 3"),
        ("--set http.listener=nowhere", "must end with a port"),
    ],
)
def test_a_mistake_writes_nothing(deploy, options, refused):
    deploy(f"{INIT} {options}", refused=refused)
    assert list(Path().iterdir()) == []


def test_only_resize_changes_the_number_of_brokers(deploy, monkeypatch):
    deploy(f"{INIT} --brokers 2")
    deploy(f"{INIT} --brokers 2")
    deploy(INIT, refused="other machines or settings")
    deploy("add c.test --brokers 1", refused="resize")
    assert "brokers 4, 1004 on ports 9092-9093, 10092-10093" in deploy("add d.test").text
    monkeypatch.setattr(service, "accepts_connections", lambda address: address.port == 9093)
    deploy("remove d.test", refused="drain 1004")
    deploy("replace c.test e.test", refused="node 1003 still responds")
    deploy("replace c.test e.test --force")
    deploy("update")
    assert names_of(certificate("e.test")) == ["node-3", "node-1003", "e.test"]
    assert [machine(host).manifest.brokers for host in targets()] == [2, 2, 2, 2]
    deploy("resize d.test", refused="--brokers")
    assert "For broker 1004, run 'ottla broker drain" in deploy("resize d.test --brokers 1").text
    deploy("add f.test", refused="machines differ")


def test_only_a_file_with_several_brokers_needs_the_second_version(deploy):
    deploy(INIT)
    plan = json.loads((CLUSTER / "machines.json").read_text())
    assert plan["version"] == 1
    assert [*plan["machines"][0]] == ["node_id", "host", "is_controller", "rack", "replaces"]
    before = machine("b.test").files
    deploy("resize a.test --brokers 2")
    assert machine("b.test").files == before
    files = [json.loads(one.read_text()) for one in sorted(CLUSTER.glob("machines/*/machine.json"))]
    assert [(one["version"], one.get("brokers")) for one in files] == [(2, 2), (1, None), (1, None)]
    plan["machines"][0]["brokers"] = 0
    (CLUSTER / "machines.json").write_text(json.dumps(plan))
    deploy("update", refused="damaged")


def test_a_rerun_completes_a_resize_and_a_replacement_revokes_both_certificates(deploy, ottla):
    def interrupt(*_):
        raise KeyboardInterrupt

    deploy(INIT)
    first = certificate("c.test")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster_folder, "node_certificate", interrupt)
        assert ottla("deploy", "resize", "c.test", "--brokers", "2").code
    assert machine("c.test").manifest.brokers == 1
    deploy("resize c.test --brokers 2")
    second = certificate("c.test")
    assert "node-1003" in names_of(second)
    assert second.public_key() == first.public_key()
    deploy("replace c.test")
    assert revoked("a.test") == {first.serial_number, second.serial_number}


class FakeService:
    """systemd and the health routes of the machine a.test."""

    def __init__(self):
        self.running = self.restarts = 0
        self.state = "enabled"
        self.refusals = {}
        """By route and port."""
        self.on_restart = lambda: None

    def run(self, *command, stdin=b""):
        match command[1:3]:
            case ("restart", _):
                self.on_restart()
                count = installing._DROP_IN.read_text().partition('"--brokers" "')[2]
                self.running, self.restarts = int(count[:1] or 1), self.restarts + 1
            case ("show", "--property=UnitFileState"):
                return f"UnitFileState={self.state}\n"
        return f"MainPID={self.running}\nInvocationID={self.restarts}"

    def accepts_connections(self, address):
        return address.port - 10092 in range(self.running)

    def reasons(self, route, _host, port):
        return self.refusals.get((route, port), "" if port < 10092 + self.running else "silent")


@pytest.fixture
def host(deploy, tmp_path, monkeypatch):
    """The folder of a.test has two brokers, and `install` writes only below `tmp_path`."""
    deploy(
        f"{INIT} --brokers 2 --set log.dirs={tmp_path}/log --set metadata.log.dir={tmp_path}/raft"
    )
    fake, user = FakeService(), pwd.struct_passwd(("", "", os.getuid(), os.getgid(), "", "", ""))
    for name in ("CONFIG_FOLDER", "_UNIT_FILE", "_DROP_IN", "_STARTED", "_FOLDERS"):
        monkeypatch.setattr(installing, name, tmp_path / getattr(installing, name).relative_to("/"))
    monkeypatch.setattr(installing, "_locked", contextlib.nullcontext)
    monkeypatch.setattr(installing, "_service_user", lambda: user)
    monkeypatch.setattr(installing, "_memory_bytes", lambda: 1 << 30)
    monkeypatch.setattr(installing, "_START_SECONDS", 0)
    monkeypatch.setattr(installing, "_RELOAD_SECONDS", 0)
    monkeypatch.setattr(os, "chown", lambda *_: None)
    monkeypatch.setattr(os, "fchown", lambda *_: None)
    monkeypatch.setattr(preflight, "program_folders", list)
    monkeypatch.setattr(preflight, "_is_owned_by_service", lambda _: True)
    monkeypatch.setattr(preflight, "_is_in_use", fake.accepts_connections)
    monkeypatch.setattr(MachineFolder, "why_refused", lambda _: None)
    monkeypatch.setattr(service, "run", fake.run)
    monkeypatch.setattr(service, "accepts_connections", fake.accepts_connections)
    monkeypatch.setattr(service, "_reasons", fake.reasons)
    return fake


def install(*ignored):
    lines = []
    installing.install(machine("a.test"), [Check.HOST, *ignored], 1e-9, lines.append)
    return "\n".join(lines)


def refused_install(reason, *ignored):
    before = contents()
    with pytest.raises(OttlaError, match=reason):
        install(*ignored)
    assert contents() == before


def mark(node_id):
    text = f"cluster.id={machine('a.test').manifest.cluster_id}\nnode.id={node_id}\n"
    Path("log/node.1001/meta.properties").write_text(text)


def test_a_machine_with_fewer_cores_runs_all_brokers(host, monkeypatch):
    """As in https://github.com/redpanda-data/redpanda/issues/3668."""
    monkeypatch.setattr(os, "cpu_count", lambda: 1)
    assert "2 brokers need a core each" in install()
    assert "needs no restart" in install()
    assert (host.running, host.restarts) == (2, 1)


@pytest.mark.parametrize(("wait_seconds", "start_seconds"), [(0, 30), (300, 200)])
def test_a_slow_machine_is_installed_with_one_start(host, monkeypatch, wait_seconds, start_seconds):
    pauses = []

    def sleep(seconds):
        pauses.append(seconds)
        if sum(pauses) >= start_seconds:
            host.refusals.clear()

    clock = SimpleNamespace(monotonic=lambda: sum(pauses), sleep=sleep)
    monkeypatch.setattr(service, "time", clock)
    monkeypatch.setattr(installing, "_START_SECONDS", START_SECONDS)
    host.refusals = {("live", 10093): "silent"}
    installing.install(machine("a.test"), [Check.HOST], wait_seconds, print)
    assert "needs no restart" in install()


def test_the_brokers_divide_the_memory_of_their_machine(deploy, host):
    """As in https://github.com/pingcap/docs/pull/922."""
    assert b"\nMemoryMax=90%\n" in machine("a.test").files["ottla.service"]
    deploy("resize a.test --brokers 4")
    refused_install("4 brokers need 256 MiB each")
    assert "512 MiB each" in preflight.too_little_memory_error(
        {"ottla.memory.limit.bytes": "512MiB"}, 2, 1 << 30
    )


def test_no_option_installs_fewer_brokers_while_one_has_replicas(deploy, host):
    install()
    mark(1001)
    (replica := Path("log/node.1001/orders-0")).mkdir()
    deploy("resize a.test --brokers 1")
    refused_install("ottla broker drain 1001", *Check)
    replica.rename(f"{replica}.{'0' * 32}-delete")
    install()
    assert host.running == 1


def test_a_further_broker_starts_only_with_its_own_disk(host):
    install()
    mark(2001)
    refused_install("data of node 2001")
    shutil.rmtree("log/node.1001")
    refused_install("node.1001; mount its disk")


def test_a_new_key_is_installed_with_its_certificate_and_without_a_restart(
    deploy, host, monkeypatch
):
    def replace_and_check(source, target):
        replace(source, target)
        pairs.add(tuple((installing.CONFIG_FOLDER / name).read_bytes() for name in names))

    names, pairs, replace = ("node.key", "node.pem"), set(), os.replace
    install()
    old = machine("a.test").files
    deploy("update --new-keys")
    monkeypatch.setattr(os, "replace", replace_and_check)
    assert "needs no restart" in install()
    new = machine("a.test").files
    assert pairs == {tuple(files[name] for name in names) for files in (old, new)}


def test_a_restart_waits_for_every_broker_also_after_an_interrupted_run(deploy, host):
    def interrupt():
        host.on_restart = lambda: None
        raise KeyboardInterrupt

    install()
    deploy("resize a.test --brokers 3")
    host.on_restart = interrupt
    with pytest.raises(KeyboardInterrupt):
        install()
    host.refusals = {("ok-to-stop", 10093): "writes would be blocked"}
    refused_install("may not stop: broker 1001: writes")
    host.refusals = {("ready", 10094): "it catches up"}
    with pytest.raises(OttlaError, match="not ready yet: broker 2001"):
        install()
    host.refusals = {}
    assert "ready, with 3 brokers" in install()
    assert host.restarts == 2


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ({"state": "disabled"}, "would not start at boot"),
        ({"refusals": {("live", 10093): "silent"}}, "as installed: broker 1001"),
        ({"on_restart": lambda: Path("etc/ottla/node.toml").unlink()}, "has changed"),
    ],
)
def test_install_reads_its_result_back(host, fault, reason):
    vars(host).update(fault)
    with pytest.raises(OttlaError, match=reason):
        install()


def test_only_the_port_of_a_new_broker_must_be_free():
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        settings = {"node.id": 1, "listeners": [f"SASL_SSL://127.0.0.1:{port - 1}"]}
        assert f"broker 1001 needs port {port}" in preflight.ports_in_use_error(settings, 1, 2)
        assert preflight.ports_in_use_error(settings, 2, 2) is None


def test_a_failed_start_shows_the_cause_of_this_run_among_the_lines_of_other_brokers(monkeypatch):
    def run(_program, verb, *options):
        if verb == "restart":
            raise OttlaError("failed")
        return "".join(log[-int(options[1].removeprefix("--lines=")) :])

    end = [*["stopping\n"] * 30, "error: broker 1001 ended with exit code 1; its log says why\n"]
    log = ["error: a process has the same node.id\n", *end, "error: no space\n", *end]
    monkeypatch.setattr(service, "run", run)
    with pytest.raises(OttlaError, match=r"has ended.*\nerror: no space"):
        service.restart()
