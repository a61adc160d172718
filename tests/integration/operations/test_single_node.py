"""The manual's examples of one node serve groups and transactions, or the log says why not."""

from __future__ import annotations

import contextlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import httpx2
import yaml
from ottla_server.container import start

from ottla.testing import Cluster
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.cluster.code_blocks import blocks
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.cluster.shell import INSTALLED, plain_environment
from tests.support.paths import ROOT
from tests.support.waiting import wait_until


@contextlib.contextmanager
def server(folder: Path, *arguments: str, **variables: str) -> Iterator[None]:
    command, log = [INSTALLED / "ottla-server", *arguments], folder / "server.log"
    with (
        log.open("w") as output,
        subprocess.Popen(
            command, cwd=folder, env=plain_environment() | variables, stdout=output, stderr=output
        ) as node,
    ):
        try:
            wait_until(lambda: "node 1 serves" in log.read_text(), log.read_text)
            yield
        finally:
            node.kill()


def test_the_settings_file_of_the_manual_serves_a_foreign_client(tmp_path: Path) -> None:
    (text,) = blocks(ROOT / "docs/operate/operating.md", "toml")
    ports = dict(zip(("9092", "19092", "29092", "10092"), free_ports(4), strict=True))
    text = re.sub(r":(\d+)", lambda found: f":{ports[found[1]]}", text)
    text = text.replace("…", CLUSTER_ID).replace("/var/lib/ottla", str(tmp_path))
    (tmp_path / "node.toml").write_text(text, "utf-8")
    with server(tmp_path, "--config", "node.toml"):
        check_group_and_transaction(f"127.0.0.1:{ports['9092']}")


def test_the_compose_service_of_the_manual_serves_a_foreign_client(tmp_path, monkeypatch) -> None:
    """Only ports and folders differ from the container, which tests/compose runs."""
    (text,) = blocks(ROOT / "docs/deploy/containers.md", "yaml")
    address, controller, raft = (f"127.0.0.1:{port}" for port in free_ports(3))
    service = yaml.safe_load(text.replace("localhost:9092", address))["services"]["kafka"]
    variables = {name: str(value) for name, value in service["environment"].items()} | {
        "KAFKA_LISTENERS": f"PLAINTEXT://{address},CONTROLLER://{controller}"
    }
    monkeypatch.setattr(start, "_SETTINGS_FOLDERS", ())
    folders = {"log.dirs": str(tmp_path / "log"), "metadata.log.dir": str(tmp_path / "metadata")}
    monkeypatch.setattr(start, "folder_settings", lambda _: folders)
    own_port = {"OTTLA_RAFT_LISTENER": raft, "OTTLA_CONTROLLER_QUORUM_VOTERS": f"1@{raft}"}
    with server(tmp_path, **(start.convert_environment(variables).environment() | own_port)):
        check_group_and_transaction(address)


def test_a_lone_broker_logs_which_setting_prevents_each_internal_topic() -> None:
    causes = {
        "__consumer_offsets": "offsets.topic.replication.factor",
        "__transaction_state": "transaction.state.log.replication.factor",
        "_schemas": "default.replication.factor",
        "audit": "default.replication.factor",
    }
    settings = {**dict.fromkeys(causes.values(), 3), "audit.log.topic": "audit"}
    with Cluster(1, settings=settings) as cluster:
        client = cluster.client_config | {"log_level": 0}
        producer = confluent_kafka.Producer(client | {"transactional.id": "writer"})
        with confluent_kafka.Consumer(client | {"group.id": "readers"}) as consumer:
            consumer.subscribe(["orders"])

            def is_logged() -> bool:
                with contextlib.suppress(confluent_kafka.KafkaException):
                    producer.init_transactions(0.1)
                producer.list_topics("orders", 60)  # an entry for the audit log
                with contextlib.suppress(httpx2.TimeoutException):
                    url = f"{cluster.schema_registry_url}/subjects/a/versions"
                    httpx2.post(url, json={"schema": '"long"'}, timeout=1, trust_env=False)
                return all(
                    re.search(rf"WARNING.* {topic} needs 3 brokers.*set {name}", cluster.log(1))
                    for topic, name in causes.items()
                )

            wait_until(is_logged, lambda: cluster.log(1))
