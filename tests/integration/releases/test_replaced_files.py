"""A real node whose installed files are replaced or removed loses no record, and says so."""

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


def http(node: Cluster, path: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(f"http://{node.http_address(1)}{path}", timeout=90) as response:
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


def values(node: Cluster, topic: str, count: int) -> list[bytes]:
    settings = {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = confluent_kafka.Consumer({**node.client_config, **settings})
    try:
        consumer.subscribe([topic])
        return [record.value() for record in consumer.consume(count, 60)]
    finally:
        consumer.close()


def install_another_release(site: Path) -> None:
    """Replace each module by one that cannot be imported."""
    for file in [*site.rglob("*.py")]:
        file.unlink()
        file.write_text("raise RuntimeError('another release')")


@pytest.mark.parametrize("change", [install_another_release, shutil.rmtree])
def test_a_node_with_replaced_files_keeps_every_record_and_asks_for_a_restart(
    node, tmp_path, change
):
    site, saved = tmp_path / "site", tmp_path / "saved"
    create_topic(node, "orders")
    create_topic(node, "compacted", config=COMPACTED)
    produce(node, "orders", b"before")
    assert values(node, "orders", 1) == [b"before"]
    assert http(node, "/health/ready")[0] == 200
    shutil.copytree(site, saved)

    change(site)

    produce(node, "orders", b"after")
    assert values(node, "orders", 2) == [b"before", b"after"]
    written = []

    def is_compaction_refused():
        written.append(b"%d" % len(written))
        produce(node, "compacted", written[-1])
        return REFUSAL in node.log(1)

    wait_until(is_compaction_refused, lambda: node.log(1))
    assert values(node, "compacted", len(written)) == written
    status, text = http(node, "/subjects")
    assert (status, REFUSAL in text) == (503, True)
    wait_until(lambda: "restart node 1" in node.log(1), lambda: node.log(1))
    status, report = http(node, "/health/ready")
    steps = {problem["kind"]: problem["steps"] for problem in json.loads(report)["problems"]}
    assert (status, [step["action"] for step in steps["files_replaced"]]) == (200, ["restart_node"])

    assert node.stop(1)
    shutil.rmtree(site, ignore_errors=True)
    saved.rename(site)
    node.start(1)
    assert values(node, "orders", 2) == [b"before", b"after"]
