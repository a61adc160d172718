"""One secure cluster, used by people who make mistakes: what it stores, prints and reports."""

from __future__ import annotations

import base64
import json
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from ottla.cli.main import run
from ottla.client import Admin, Producer, TransactionalProducer
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.core.errors import OttlaError, ProtocolError
from ottla.testing import Cluster
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.security.audit_events import events

SECRET = "hunter2-hunter2"
KEY = f"-----BEGIN PRIVATE KEY-----\n{SECRET.replace('-', '')}\n-----END PRIVATE KEY-----"


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("secrets")


@pytest.fixture(scope="module")
def cluster(folder: Path) -> Iterator[Cluster]:
    settings = {
        "audit.log.file": str(folder / "audit.log"),
        "audit.log.logins": True,
        "audit.log.http.reads": True,
        "log.level": "debug",
    }
    with Cluster(1, directory=folder / "cluster", settings=settings, secure=True) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def admin(cluster: Cluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.create_topic("orders", 2)
        with Producer(cluster.bootstrap, security=cluster.security) as producer:
            for _ in range(10):
                producer.send("orders", b"paid", partition=0)
        yield admin


def http(cluster: Cluster, path: str, body: Any = None, password: str | None = None) -> str:
    security = cluster.security
    login = base64.b64encode(f"{security.user}:{password or security.password}".encode()).decode()
    request = urllib.request.Request(
        f"https://{cluster.http_address(1)}/v1/{path}",
        None if body is None else json.dumps(body).encode(),
        {"authorization": f"Basic {login}", "content-type": "application/json"},
    )
    https = urllib.request.HTTPSHandler(context=security.ssl_context())
    try:
        response = urllib.request.build_opener(urllib.request.ProxyHandler({}), https).open(request)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.read().decode()


def lines(folder: Path, count: int, **wanted: str) -> list[dict[str, Any]]:
    def chosen(found: list[dict[str, Any]]) -> list[dict[str, Any]]:
        return [one for one in found if wanted.items() <= one.items()]

    return chosen(events(folder / "audit.log", lambda found: len(chosen(found)) >= count))


def test_the_audit_log_has_the_part_of_a_deletion_that_succeeded(admin, folder) -> None:
    with pytest.raises(ProtocolError):
        admin.delete_records({("orders", 0): 3, ("orders", 1): 3})
    assert [
        (one["result"], one.get("change")) for one in lines(folder, 2, api="DELETE_RECORDS")
    ] == [
        ("allowed", {"partitions": [{"partition_index": 0, "offset": 3}]}),
        ("failed", None),
    ]


def test_the_audit_log_has_resets_logins_and_reads(cluster, admin, folder) -> None:
    admin.set_offsets("billing", {("orders", 0): 4})
    http(cluster, "groups/billing/reset", {"to": "latest", "execute": True})
    resets = lines(folder, 2, resource_name="billing", result="allowed")
    offsets = [one["change"]["topics"][0]["partitions"][0]["committed_offset"] for one in resets]
    assert offsets == [4, 10]
    assert "paid" in http(cluster, "topics/orders/records")
    read = lines(folder, 1, api="FETCH", resource_name="orders")[0]
    assert (read["principal"], read["result"]) == ("User:admin", "allowed")
    login = lines(folder, 1, api="SASL_AUTHENTICATE", result="allowed")[0]
    assert (login["principal"], login["mechanism"]) == ("User:admin", "SCRAM-SHA-512")
    assert lines(folder, 1, api="HTTP", mechanism="PLAIN", principal="User:admin")
    assert lines(folder, 1, resource_type="PATH", resource_name="/v1/topics/orders/records")


def test_names_of_clients_do_not_control_the_terminal(cluster, admin, capsys, monkeypatch) -> None:
    name = "team\x1b[2J\x9b31m\u202e\r\nforged"
    admin.set_offsets(name, {("orders", 0): 0})
    options = {"transactional_id": name, "security": cluster.security}
    with TransactionalProducer(cluster.bootstrap, **options) as producer:
        producer.init_transactions()
    (cluster.directory.parent / ".ottla").symlink_to(cluster.directory)
    monkeypatch.chdir(cluster.directory.parent)
    for words in (
        ["group", "list"],
        ["group", "list", "--json"],
        ["group", "describe", name],
        ["group", "describe", f"{name} that does not exist"],
        ["group", "reset-offsets", name, "--to-latest"],
        ["group", "delete", name],
        ["config", "describe", "--group", name],
        ["config", "set", "share.heartbeat.interval.ms=5000", "--group", name, "--dry-run"],
        ["txn", "list"],
        ["txn", "describe", name],
        ["txn", "describe", f"{name} that does not exist"],
    ):
        run(words)
        printed = "".join(capsys.readouterr())
        assert "forged" in printed or words[1] == "reset-offsets", printed
        assert all(line.isprintable() for line in printed.split("\n")), words
        assert "\nforged" not in printed, words


def test_no_file_and_no_response_has_a_password(cluster, admin, folder) -> None:
    printed = []
    admin.set_password("alice", SECRET)
    for resource in (
        ConfigResource(ResourceKind.BROKER, "1"),
        ConfigResource(ResourceKind.TOPIC, "orders"),
    ):
        change = ConfigChange(
            "listener.name.ssl.ssl.keystore.password", ConfigOperation.SET, SECRET
        )
        with pytest.raises(ProtocolError) as refused:
            admin.alter_configs(resource, [change])
        printed.append(str(refused.value))
    with pytest.raises(ProtocolError) as refused:
        admin.create_topic("new", 1, configs={"sasl.jaas.config": SECRET})
    printed.append(str(refused.value))
    swapped = replace(cluster.security, user=SECRET, password="alice")
    with pytest.raises(OttlaError), Admin(cluster.bootstrap, security=swapped) as confused:
        confused.list_topics()
    printed.append(http(cluster, "topics", password=SECRET))
    printed.append(http(cluster, "../metrics"))
    assert len(lines(folder, 2, api="SASL_AUTHENTICATE", result="denied")) >= 2
    assert SECRET not in str(printed)
    files = [path for path in folder.rglob("*") if path.is_file()]
    assert [path for path in files if SECRET.encode() in path.read_bytes()] == []


def test_the_check_of_settings_prints_no_secret(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    settings = {
        "cluster.id": CLUSTER_ID,
        "node.id": 1,
        "controller.quorum.voters": "1@127.0.0.1:19094",
        "raft.listener": "127.0.0.1:19094",
        "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
        "ssl.key.password": SECRET,
        "ssl.key.location": KEY,
        "sasl.oauthbearer.jwks.endpoint.url": f"https://me:{SECRET}@localhost/keys",
    }
    file.write_text(
        "".join(f'"{name}" = {json.dumps(value)}\n' for name, value in settings.items())
    )
    command = [sys.executable, "-m", "broker.main", "--config", str(file), "--check"]
    checked = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "[hidden]" in checked.stdout + checked.stderr
    assert "hunter2" not in checked.stdout + checked.stderr
