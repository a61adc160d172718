"""The administrator's side. faults/under_load/test_own_machines.py installs the folders."""

from __future__ import annotations

import json
import shutil
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from broker.server.settings.check import validate
from broker.server.settings.loading import load_node_settings
from ottla.client.settings.target import named_cluster
from ottla.core.certificates.folder import CertificateFolder
from ottla.core.certificates.signing import names_of
from ottla.core.errors import ConfigError, OttlaError
from ottla.tools.deploy import cluster_folder, preflight, service
from ottla.tools.deploy.machine_folder import MachineFolder
from ottla.tools.deploy.plan import Plan
from ottla.tools.deploy.variables import parse_variables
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

deploy = pytest.fixture(deploy_command)


def test_the_server_accepts_each_folder_without_a_warning(deploy):
    hosts = f"A.test. 192.0.2.2 [2001:DB8:0::3] {'x' * 60}.example.test"
    listed = deploy(f"init {hosts} --archive s3://bucket/ottla --json").json["install"]
    assert [one["host"] for one in listed[:3]] == ["a.test", "192.0.2.2", "2001:db8::3"]
    for one in listed:
        file = Path(one["folder"], "node.toml")
        file.write_text(file.read_text().replace("/etc/ottla", one["folder"]))
        of_the_unit = {"OTTLA_SETTINGS_SHARED": "true"}
        settings = load_node_settings(str(file), of_the_unit).settings
        assert validate(settings) == []
        assert settings.identity.is_controller == (one["node_id"] <= 3)
    assert ",[2001:db8::3]:9092," in named_cluster("./ottla-cluster")["bootstrap"]
    with pytest.raises(ConfigError, match="expected a folder"):
        named_cluster("./missing")


def test_a_machine_gets_only_its_own_key(deploy):
    deploy(INIT)
    keys = [data for data in machine("b.test").files.values() if b"PRIVATE KEY" in data]
    assert keys == [(CLUSTER / "authority/node-2.key").read_bytes()]
    assert CLUSTER.stat().st_mode & 0o777 == 0o700


def test_a_second_init_keeps_the_cluster_and_another_folder_gets_a_new_one(deploy):
    cluster_id = deploy(f"{INIT} --json").json["cluster_id"]
    before = machine("a.test").files
    shutil.rmtree(CLUSTER / "machines")
    deploy(INIT)
    assert machine("a.test").files == before
    deploy("init a.test b.test d.test", refused="other machines or settings")
    deploy(f"{INIT} --archive /mnt/backup", refused="other machines or settings")
    deploy(f"{INIT} --out .", refused="not empty")
    assert deploy(f"{INIT} --out other --json").json["cluster_id"] != cluster_id


@pytest.mark.parametrize(
    ("line", "refused"),
    [
        ("init a.test b.test", "at least 3"),
        (f"{INIT} A.TEST", "named twice"),
        (f"{INIT} root@d.test", "without a user"),
        (f"{INIT} d.test:9092", "without a user or a port"),
        (f"{INIT} ../d", "neither"),
        (f"{INIT} 192.0.2.256", "neither"),
        (f"{INIT} localhost", "ottla up"),
        (f"{INIT} ::1", "ottla up"),
        (f"{INIT} --rack one", "once for each"),
        (f"{INIT} --controllers 2", "3 or 5"),
        (f"{INIT} --archive backup", "must begin with /"),
        (f"{INIT} --set node.id=7", "sets node.id itself"),
        (f"{INIT} --env-file missing", "cannot read"),
        ("add d.test", "no cluster in"),
    ],
)
def test_a_mistake_writes_nothing(deploy, line, refused):
    before = contents()
    deploy(line, refused=refused)
    assert contents() == before


@pytest.mark.process
def test_init_refuses_a_setting_that_the_server_refuses(deploy, monkeypatch):
    monkeypatch.setattr(cluster_folder, "server_is_installed", lambda: True)
    deploy(f"{INIT} --set num.partitons=3", refused="num.partitons")
    assert not CLUSTER.exists()


def test_no_host_name_lets_a_machine_act_as_another_node(deploy):
    deploy("init node-0 b.test node-1")
    assert names_of(certificate("node-0")) == ["node-0"]
    assert names_of(certificate("b.test")) == ["node-2", "b.test"]
    deploy("add node-2", refused="act as another node")
    deploy("replace node-1 node-4", refused="act as another node")


def test_an_added_machine_is_a_broker_with_an_id_that_no_other_has_had(deploy):
    deploy(f"{INIT} --rack x --rack y --rack z")
    deploy("add d.test", refused="--rack")
    deploy("add d.test --rack x")
    added, serial = machine("d.test"), certificate("d.test").serial_number
    assert (added.settings["process.roles"], added.settings["broker.rack"]) == (["broker"], "x")
    assert "admin.password" not in added.files
    assert "node 4 already" in deploy("add d.test --rack x").text
    assert machine("d.test").files == added.files
    deploy("remove c.test", refused="is a controller")
    deploy("remove d.test")
    assert revoked("a.test") == {serial}
    assert "node 5" in deploy("add e.test --rack x").text


@pytest.mark.parametrize("new", ["c.test", "d.test"])
def test_a_replacement_keeps_the_id_and_all_old_certificates_are_revoked(deploy, new):
    deploy(INIT)
    old = [certificate("c.test")]
    deploy("update")
    old.append(certificate("c.test"))
    deploy(f"replace c.test {new}")
    assert names_of(certificate(new)) == ["node-3", new]
    assert certificate(new).public_key() != old[0].public_key()
    assert revoked("a.test") == {one.serial_number for one in old}
    assert f"3@{new}:29092" in machine("a.test").settings["controller.quorum.voters"]
    assert {one.name for one in (CLUSTER / "machines").iterdir()} == {"a.test", "b.test", new}


def test_replace_locks_out_no_machine_by_mistake(deploy):
    deploy(INIT)
    deploy("replace a.test d.test", refused="still responds")
    deploy("replace c.test b.test", refused="already")
    deploy("replace x.test b.test", refused="not a machine")
    deploy("replace b.test --dry-run")
    deploy("replace a.test d.test --force")
    deploy("replace a.test d.test")
    assert len(revoked("b.test")) == 1


@pytest.mark.parametrize("lost", ["authority", "authority/ca.key", "clients/admin.password"])
def test_a_lost_secret_is_never_made_anew(deploy, lost):
    deploy(INIT)
    (CLUSTER / lost).rename("elsewhere")
    deploy("add d.test", refused=lost)
    assert not (CLUSTER / lost).exists()


def test_update_renews_expired_certificates_in_a_copy_that_lost_its_modes(deploy):
    now = datetime.now(UTC)
    plan = Plan("A" * 22, 9092, 365).with_added(INIT.split()[1:], (), controllers=3)
    cluster_folder.ClusterFolder(CLUSTER, now - timedelta(days=400)).create(plan, {}, None)
    authority = machine("a.test").files["ca.pem"]
    assert certificate("a.test").not_valid_after_utc < now
    for path in contents():
        path.chmod(0o777)
    deploy("update")
    assert certificate("a.test").not_valid_after_utc > now + timedelta(days=364)
    assert machine("a.test").files["ca.pem"] == authority
    assert CLUSTER.stat().st_mode & 0o777 == 0o700


def test_settings_apply_as_an_editor_saves_them(deploy):
    deploy(INIT)
    file = CLUSTER / "settings.toml"
    text = file.read_text()
    file.write_text(
        f"{text}num.partitions=6\n[machine.2]\nnum.partitions=7\n", "utf-8-sig", None, "\r\n"
    )
    deploy("update")
    assert [machine(one).settings["num.partitions"] for one in INIT.split()[1:]] == [6, 7, 6]
    mistakes = {"min.insync.replicas=1": "twice", "[machine.9]": "no node.id", "x=y\n": "line 10"}
    for line, refused in mistakes.items():
        file.write_text(text + line)
        deploy("replace c.test", refused=refused)


def test_only_the_named_credentials_and_their_key_file_reach_the_machines(deploy, monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "personal")
    Path("key.json").write_text("{}")
    Path("keys.env").write_text("A=b\nhunter2\n")
    assert "hunter2" not in deploy(f"{INIT} --env-file keys.env", refused="line 2").errors
    lines = [
        "# keys",
        "export A='$x \"y\\'",
        "B = a=b;c#d # old",
        "GOOGLE_SERVICE_ACCOUNT=key.json",
    ]
    Path("keys.env").write_text("\r\n".join(lines), "utf-8-sig")
    deploy(f"{INIT} --env-file keys.env")
    Path("key.json").unlink()
    deploy("add d.test")
    files = machine("d.test").files
    variables = parse_variables(files["environment"].decode(), "")
    assert files[variables.pop("GOOGLE_SERVICE_ACCOUNT").removeprefix("/etc/ottla/")] == b"{}"
    assert variables == {"A": '$x "y\\', "B": "a=b;c#d"}


def test_a_bad_copy_of_a_folder_is_refused(deploy):
    deploy(f"{INIT} d.test e.test")
    folders = CLUSTER / "machines"
    (folders / "a.test/node.key").write_text("")
    shutil.copytree(folders / "c.test", folders / "b.test/b.test")
    for name, change in {"c.test": {"checksums": {"../x": ""}}, "d.test": {"version": 3}}.items():
        file = folders / name / "machine.json"
        file.write_text(json.dumps(json.loads(file.read_text()) | change))
    faults = {"a": "node.key", "b": "second copy", "c": "damaged", "d": "newer", "x": "has no"}
    for name, fault in faults.items():
        with pytest.raises(ConfigError, match=fault):
            machine(f"{name}.test")


def test_a_node_gets_only_folders_that_are_empty_or_its_own(deploy):
    deploy(INIT)
    own, other, data = machine("a.test").manifest, machine("b.test").manifest, Path("data")
    (data / "lost+found").mkdir(parents=True)
    assert preflight.data_fault([data], own) is None
    (data / "photos").mkdir()
    assert "another program" in preflight.data_fault([data], own)
    (data / "meta.properties").write_text(f"cluster.id={own.cluster_id}\nnode.id=1\n")
    assert preflight.data_fault([data], own) is None
    assert "data of node 1" in preflight.data_fault([data], other)


def test_a_folder_from_an_outdated_copy_is_refused_although_it_was_written_later(deploy):
    deploy(INIT)
    first = machine("a.test").manifest
    shutil.copytree(CLUSTER, "copy")
    deploy("add d.test")
    deploy("update")
    deploy("update --out copy")
    current = machine("a.test").manifest
    outdated = MachineFolder.read(Path("copy/machines/a.test")).manifest
    assert preflight.age_fault(current, first) is None
    assert "is older" in preflight.age_fault(first, current)
    assert "outdated copy" in preflight.age_fault(outdated, current)


@pytest.mark.parametrize(("days", "fault"), [(3, "not valid yet"), (-400, "has expired")])
def test_certificates_from_a_wrong_clock_are_refused_until_the_next_update(deploy, days, fault):
    deploy(INIT)
    now = datetime.now(UTC)
    timestamp_ms = int(now.timestamp() * 1000)
    folder = cluster_folder.ClusterFolder(CLUSTER, now + timedelta(days=days))
    with folder.locked() as plan:
        folder.renew(plan)
        folder.write(plan)
    assert fault in preflight.certificate_fault(machine("a.test").manifest, timestamp_ms)
    deploy("update")
    assert preflight.certificate_fault(machine("a.test").manifest, timestamp_ms) is None
    lists = CertificateFolder(CLUSTER / "machines/a.test").revocation_lists()
    assert max(one.last_update_utc for one in lists) <= now


def test_a_node_does_not_start_without_the_data_that_it_had(tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    assert preflight.disk_fault([], [old]) is None
    assert "mount its disk" in preflight.disk_fault([old], [old])
    old.mkdir()
    assert "mount its disk" in preflight.disk_fault([old], [old])
    (old / "meta.properties").touch()
    assert preflight.disk_fault([old], [old, new]) is None
    assert "leave it out" in preflight.disk_fault([old], [new])
    old.rename(new)
    assert preflight.disk_fault([old], [new]) is None


@pytest.mark.parametrize(
    ("log", "is_disabled"),
    [
        ("error: a second process has the same node.id", True),
        ("WARNING a second process has the same node.id\nerror: no space", False),
    ],
)
def test_only_a_node_with_the_id_of_another_is_disabled(monkeypatch, log, is_disabled):
    verbs = []

    def run(_program, verb, *_):
        verbs.append(verb)
        if verb == "restart":
            raise OttlaError("failed")
        return log

    monkeypatch.setattr(service, "run", run)
    with pytest.raises(OttlaError, match=log):
        service.restart()
    assert ("disable" in verbs) == is_disabled


def test_an_ottla_that_only_its_owner_can_read_is_refused(tmp_path):
    tmp_path.chmod(0o700)
    assert f"chmod -R o+rX {tmp_path}" in preflight.program_fault([tmp_path])
    assert preflight.program_fault([Path("/usr")]) is None


@pytest.mark.needs("git")
@pytest.mark.process
def test_git_adds_nothing_of_a_cluster_or_of_a_copied_folder(deploy):
    deploy(INIT)
    for name in ("machines/a.test", "clients"):
        shutil.copytree(CLUSTER / name, name)
    Path("mine").touch()
    added = subprocess.check_output("git init -q && git add . && git ls-files", shell=True)
    assert added == b"mine\n"


def test_no_command_writes_a_shorter_retention_without_consent(deploy):
    deploy(f"{INIT} d.test")
    file = CLUSTER / "settings.toml"
    first = file.read_text()
    longer = first + 'log.retention.ms = "30d"\nunclean.leader.election.enable = false\n'
    file.write_text(longer)
    deploy("update")
    for edit in ('log.cleanup.policy = ["compact"]', "[machine.2]\nlog.retention.bytes = 9"):
        file.write_text(longer + edit)
        deploy("update", refused="--allow-data-loss")
    file.write_text(first + 'log.retention.ms = "soon"')
    deploy("update", refused="log.retention.ms")
    file.write_text(first)
    for line in ("update", "add e.test", "replace b.test", "remove d.test", f"{INIT} d.test"):
        deploy(line, refused="records beyond a retention of")
    deploy("update --allow-data-loss")
    assert "log.retention.ms" not in machine("a.test").settings
    deploy("add e.test")
