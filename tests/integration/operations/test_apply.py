"""`ottla apply` and `ottla export` with real clusters, beginning with the file of the manual."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from ottla.cli.resources import apply as apply_command
from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.client.command_line import Outcome, run_in_process
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.cluster.local_user import user as user
from tests.support.cluster.shell import User, first_port
from tests.support.paths import ROOT

PAGE = (ROOT / "docs/operate/topics-as-code.md").read_text("utf-8")
(EXAMPLE,) = re.findall(r"```yaml\n(.*?)```", PAGE, re.S)
FITTED = EXAMPLE.partition("\n")[2].replace("factor: 3", "factor: 1")
Command = Callable[..., Outcome]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    file = tmp_path_factory.mktemp("apply") / "ottla.yaml"
    file.write_text(EXAMPLE)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SHOP_PASSWORD", "hunter2")
        with Cluster(1, secure=True, apply=file, settings={"log.retention.ms": "2d"}) as cluster:
            yield cluster


@pytest.fixture
def ottla(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Command:
    """Runs a command as the administrator. `file` is the text of ottla.yaml."""
    cluster.reset()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("OTTLA_BOOTSTRAP", cluster.bootstrap)
    monkeypatch.setenv("OTTLA_USER", "admin")
    monkeypatch.setenv("OTTLA_PASSWORD_FILE", "password")
    monkeypatch.setenv("OTTLA_TLS_CA", cluster.client_config["ssl.ca.location"])
    Path("password").touch(0o600)
    Path("password").write_text(cluster.client_config["sasl.password"])

    def command(line: str, file: str | None = None, code: int = 0) -> Outcome:
        if file is not None:
            Path("ottla.yaml").write_text(file)
            line += " ottla.yaml"
        ended = run_in_process(*line.split(), code=code)
        assert "hunter" not in ended.text + ended.errors
        return ended

    return command


def test_an_export_changes_nothing_and_leaves_throttles_alone(ottla: Command) -> None:
    ottla("config set leader.replication.throttled.replicas=* --topic orders")
    ottla("config set leader.replication.throttled.rate=1MB --all-brokers")
    exported = ottla("export").text
    found = yaml.safe_load(exported)
    assert found.keys() == yaml.safe_load(EXAMPLE).keys()
    assert all(found.values())
    assert list(found["topics"]) == ["customers", "orders"]
    assert "throttled" not in exported
    for file in (exported, FITTED):
        assert "Nothing to change" in ottla("apply --check --prune", file).text
    ottla("apply --check", ottla("export --json").text)

    ottla("apply --execute --prune", "users: {}\nrights: []\nquotas: []\nconsumer-groups: {}\n...")
    pruned = ottla("export --only users,rights,quotas,consumer-groups").text
    assert not re.search("shop|sales|workers", pruned)
    ottla("topic delete orders")
    ottla("apply --check", exported, code=3)
    ottla("apply --execute", exported)
    assert ottla("export").text == exported


def test_a_refused_file_changes_nothing(ottla: Command) -> None:
    before = ottla("export").text
    for file, error in (
        (EXAMPLE, "is for cluster"),
        ("topics: {new: {}, orders: {}}", "retention of 14 d"),
        ("topics: {new: {}, orders: {delete: true}}", "--allow-data-loss"),
        (FITTED.replace("30d", "40d").replace("45s", "9d"), "share.record.lock.duration.ms"),
        (FITTED.replace('"name": "currency"', '"name": "other"'), "subject 'orders-value'"),
        ("schemas: {a: {type: avro, schema: '{}'}}", "subject 'a'"),
        ("schemas: {a: {schema: '\"B\"', references: {B: b}}}", "subject 'a'"),
        ("users: {admin: {password-env: SHOP_PASSWORD}}", "--allow-lockout"),
    ):
        refusal = ottla("apply --execute", file, code=1).errors
        assert error in refusal
        assert "nothing was changed" in refusal
    assert "line 2" in ottla("apply --execute", "topics:\n  a: {partition: 1}", code=2).errors
    plan = ottla("apply --prune", "settings: {}\ntopics: {orders: {}}\n...").text
    assert "retention of 2 d" in plan  # from the broker's file
    assert ottla("export").text == before

    file = "topics: {orders: {partitions: 7}, customers: {delete: true}}"
    ottla("apply --execute --allow-data-loss --allow-repartition", file)
    topics = ottla("export --json").json["topics"]
    assert topics == {"orders": {"partitions": 7, "replication-factor": 1}}


def test_only_a_changed_password_is_set(ottla: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHOP_PASSWORD", "hunter3")
    changed = ["~ user 'shop': new password"]
    assert ottla("apply --execute --json", FITTED).json["changes"] == changed
    ottla("apply --check", FITTED)
    ottla("user cut-off shop")
    assert "not compared" in ottla("apply --check", FITTED).errors
    assert ottla("apply --reset-passwords --json", FITTED).json["changes"] == changed


def test_a_user_manages_the_part_that_it_sees(
    ottla: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    ottla("acl allow shop all topic:shop- --prefix")
    monkeypatch.setenv("OTTLA_USER", "shop")
    Path("password").write_text("hunter2")
    ottla("apply --execute", "topics: {shop-a: {}}")
    shorter = "topics: {shop-a: {settings: {retention.ms: 10d}}}"
    assert "--allow-data-loss" in ottla("apply --execute", shorter, code=1).errors
    for hidden in ("topics: {customers: {delete: true}}", "topics: {orders: {}}", "rights: []"):
        assert "describe-configs" in ottla("apply --check", hidden, code=1).errors
    assert "--only" in ottla("export", code=1).errors
    partial = ottla("export --only topics --json")
    assert list(partial.json["topics"]) == ["shop-a"]
    assert "only the topics" in partial.errors


def test_a_second_run_finishes_after_a_failure(ottla: Command) -> None:
    file = FITTED.replace('"USD"', '"USD", "CHF"').replace("30d", "40d")
    assert "stopped after 1 of 3" in ottla("apply --execute", file, code=1).errors
    file = file.replace("FULL", "BACKWARD")
    assert "Made 3 changes" in ottla("apply --execute", file).text
    ottla("apply --check", file)
    assert ottla("schema show orders-value --json").json["references"][0]["version"] == 2
    assert "stays the latest" in ottla("apply", FITTED).errors


def test_imports_and_contexts_survive_an_export(ottla: Command, cluster: Cluster) -> None:
    Path("a.proto").write_text('syntax = "proto3";\nimport "b.proto";\nmessage A { B b = 1; }')
    Path("b.proto").write_text('syntax = "proto3";\nmessage B {}')
    schemas = {
        "a": {"file": "a.proto"},
        "b.proto": {"file": "b.proto"},
        ":.team:c": {"schema": '{"$ref": "d.json"}', "references": {"d.json": "d:1"}},
        ":.team:d": {"schema": '{"maximum": 1e2}', "type": "json"},
    }
    for option in ("--execute", "--check"):
        ottla(f"apply {option}", json.dumps({"schemas": schemas}))
    exported = ottla("export --only schemas").text
    assert yaml.safe_load(exported)["schemas"].keys() > schemas.keys()
    ottla("apply --check", exported)
    cluster.reset()
    assert "Made 4 changes" in ottla("apply --execute", exported).text


def test_it_waits_for_the_cluster(
    ottla: Command, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.stop(1)
    monkeypatch.setattr(apply_command, "RetryReporter", lambda: lambda _: cluster.start_all())
    assert "Made 1 change" in ottla("apply --execute --wait 2m", "topics: {new: {}}").text


def test_a_moving_partition_keeps_its_replication_factor(user: User) -> None:
    file = user.folder / "ottla.yaml"
    file.write_text("topics: {orders: {replication-factor: 1}}")
    with Cluster(3, apply=file) as cluster:
        target = min({1, 2, 3} - {cluster.leader("orders", 0), cluster.controller()})
        cluster.stop(target)
        with Admin(cluster.bootstrap) as admin:
            admin.alter_reassignments({("orders", 0): [target]})
            user.well("apply", "ottla.yaml", "--check", "--bootstrap", cluster.bootstrap)
            assert admin.describe_topic("orders").replication_factor == 2


def test_the_settings_of_pytest_name_a_file(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\nottla_brokers = 1\nottla_apply = ottla.yaml\n")
    pytester.makefile(".yaml", ottla="topics: {orders: {partitions: 2}}")
    pytester.makepyfile("def test(ottla_cluster): assert ottla_cluster.leader('orders', 1) == 1")
    pytester.runpytest_subprocess().assert_outcomes(passed=1)


def test_up_and_the_command_of_compose_accept_the_same_file(user: User) -> None:
    user.environment["SHOP_PASSWORD"] = "hunter2"
    port = first_port(1)
    up = ("up", "--detach", "-n", "1", "--port", port, "--apply", "ottla.yaml")
    assert user.ottla(*up).code == 2
    assert not (user.folder / ".ottla").exists()
    (user.folder / "ottla.yaml").write_text(EXAMPLE)
    assert "+ topic 'orders'" in user.well(*up).output
    service = yaml.safe_load((ROOT / "docker-compose.yml").read_text("utf-8"))["services"]["apply"]
    assert "Nothing to change" in user.well(*service["entrypoint"][1:], *service["command"]).output
    check_group_and_transaction(f"127.0.0.1:{port}")
