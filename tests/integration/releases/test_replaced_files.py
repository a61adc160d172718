"""A real node serves on while its installed files are replaced or removed."""

import json
import shutil
import sys
import sysconfig
import urllib.error
import urllib.request
from pathlib import Path

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from ottla.testing import Cluster
from tests.support.paths import ROOT, program_text
from tests.support.waiting import wait_until

SERVER = program_text(__file__, "replaced_files_server.py")
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "segment.ms": "100"}
REFUSAL = "was replaced or removed after this node started; restart the node"


@pytest.fixture
def node(tmp_path, monkeypatch):
    """A node that has Ottla in `site`, as pip lays it out, and its libraries in `libraries`."""
    site, libraries = tmp_path / "site", tmp_path / "libraries"
    shutil.copytree(ROOT / "clients/ottla", site / "ottla")
    shutil.copytree(ROOT / "deploy/package/ottla_server", site / "ottla_server")
    for name in ("broker", "controller", "storage"):
        shutil.copytree(ROOT / name, site / "ottla_server/packages" / name)
    libraries.symlink_to(sysconfig.get_path("purelib"))
    command = [sys.executable, "-I", "-S", "-c", SERVER, str(site), str(libraries)]
    monkeypatch.setattr("ottla.tools.local.processes.server_command", lambda: command)
    monkeypatch.setattr("ottla.tools.local.cluster.shared_launcher", lambda: None)
    with Cluster(brokers=1, settings={"log.cleaner.backoff.ms": 100}) as cluster:
        yield cluster
        assert cluster.running == [1]
        assert cluster.stop(1)


def http(node: Cluster, path: str, body: object = None) -> tuple[int, str]:
    request = urllib.request.Request(
        f"http://{node.http_address(1)}{path}",
        None if body is None else json.dumps(body).encode(),
        {"content-type": "application/json"},
    )
    try:
        with urllib.request.urlopen(request, timeout=90) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def create_topic(node: Cluster, name: str, config: dict[str, str] | None = None) -> None:
    admin = AdminClient(node.client_config)
    admin.create_topics([NewTopic(name, 1, 1, config=config or {})])[name].result(60)


def produce(node: Cluster, topic: str, value: bytes) -> None:
    producer = confluent_kafka.Producer({**node.client_config, "transactional.id": topic})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, value, b"key")
    producer.commit_transaction(60)


def first_value(node: Cluster, topic: str) -> bytes:
    settings = {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = confluent_kafka.Consumer({**node.client_config, **settings})
    try:
        consumer.subscribe([topic])
        return consumer.poll(60).value()
    finally:
        consumer.close()


def install_another_release(site: Path) -> None:
    """Replace each file by one that fails the node or the test, if it is used."""
    for file in [path for path in site.rglob("*") if path.suffix in (".py", ".html", ".css")]:
        file.unlink()
        file.write_text("raise SystemExit('{{ another release')")


def test_features_that_load_late_work_after_another_release_is_installed(node, tmp_path):
    install_another_release(tmp_path / "site")

    status, page = http(node, "/console/topics")
    assert (status, "<html" in page) == (200, True)
    css = (ROOT / "broker/web/console/static/console.css").read_text("utf-8")
    assert http(node, "/console/static/console.css") == (200, css)
    schema = {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message M { int32 a = 1; }'}
    assert http(node, "/subjects/checked-value/versions", schema)[0] == 200

    create_topic(node, "checked", config={"ottla.value.schema.validation": "full"})
    record = b"\0\0\0\0\1\0\x08\x07"
    produce(node, "checked", record)
    assert first_value(node, "checked") == record

    create_topic(node, "compacted", config=COMPACTED)
    produce(node, "compacted", b"old")

    def is_compacted():
        produce(node, "compacted", b"new")
        return first_value(node, "compacted") == b"new"

    wait_until(is_compacted, lambda: node.log(1))

    wait_until(lambda: "files_replaced" in http(node, "/health/ready")[1], lambda: node.log(1))
    status, report = http(node, "/health/ready")
    (problem,) = json.loads(report)["problems"]
    assert (status, [step["action"] for step in problem["steps"]]) == (200, ["restart_node"])
    assert "another release" not in node.log(1)


def test_a_node_without_its_environment_serves_clients_and_asks_for_a_restart(node, tmp_path):
    shutil.rmtree(tmp_path / "site")
    (tmp_path / "libraries").unlink()

    create_topic(node, "orders")
    produce(node, "orders", b"kept")
    assert first_value(node, "orders") == b"kept"
    status, text = http(node, "/subjects")
    assert (status, REFUSAL in text) == (503, True)
    wait_until(lambda: "restart node 1" in node.log(1), lambda: node.log(1))
