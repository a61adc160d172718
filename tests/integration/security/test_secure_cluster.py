"""`ottla up --secure` and `Cluster(secure=True)`: nobody gets in without a name and a right."""

from __future__ import annotations

import json
import urllib.request
from pathlib import Path

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient

from ottla.client import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.security import Security
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.load import LOAD_SETTING
from ottla.testing import Cluster
from ottla.tools.local.health import observe_for_doctor
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.cluster.shell import User, first_port
from tests.support.waiting import attempts


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=3, secure=True) as cluster:
        yield cluster


def test_the_written_settings_serve_admin_client_producer_and_consumer(cluster: Cluster) -> None:
    settings = json.loads((cluster.directory / "clients" / "python.json").read_text())
    check_group_and_transaction(settings)


def test_the_administrator_can_do_everything(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.create_topic("orders", partitions=3)
    producer = confluent_kafka.Producer(cluster.client_config)
    producer.produce("orders", b"one")
    assert producer.flush(30) == 0
    consumer = confluent_kafka.Consumer(
        {**cluster.client_config, "group.id": "g", "auto.offset.reset": "earliest"}
    )
    consumer.subscribe(["orders"])
    message = consumer.poll(30)
    consumer.close()
    assert message is not None
    assert message.value() == b"one"
    assert cluster.leader("orders", 0) in cluster.node_ids


def test_a_user_has_no_right_until_somebody_gives_it(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.create_topic("secrets")
        admin.set_password("alice", "wonderland")
    config = {**cluster.client_config, "sasl.username": "alice", "sasl.password": "wonderland"}
    topics = AdminClient(config).list_topics(timeout=30).topics
    assert "secrets" not in topics


@pytest.mark.parametrize(
    "change",
    [
        {"sasl.password": "guessed"},
        {"sasl.username": "nobody"},
        {"security.protocol": "SSL"},
        {"security.protocol": "SASL_PLAINTEXT"},
        {"security.protocol": "PLAINTEXT"},
    ],
)
def test_nobody_gets_in_without_a_name(cluster: Cluster, change: dict[str, str]) -> None:
    client = AdminClient({**cluster.client_config, **change, "log_level": 0})
    with pytest.raises(confluent_kafka.KafkaException):
        client.list_topics(timeout=3)


def test_a_killed_node_returns_with_its_certificate(cluster: Cluster) -> None:
    cluster.kill(2)
    cluster.start(2)
    assert cluster.running == [1, 2, 3]


def test_an_open_cluster_becomes_secure_and_keeps_its_records(tmp_path: Path) -> None:
    user = User(tmp_path)
    user.well("up", "--detach", "--brokers", "1", "--port", first_port(1))
    try:
        user.well("produce", "orders", stdin="kept\n")
        assert "already runs" in user.ottla("up", "--detach", "--secure").error
        user.well("down")
        assert "clients" in user.well("up", "--detach", "--secure").output
        consumed = user.well("consume", "orders", "--from-beginning", "--max-messages", "1")
        assert consumed.output == "kept\n"
        written = tmp_path / ".ottla/clients/python.json"
        check_group_and_transaction(json.loads(written.read_text()))
        assert "admin" in user.well("user", "list").output
        assert "User:admin" in user.well("config", "describe", "--broker", "1").output
        user.well("down")
        user.well("up", "--detach")  # stays secure without the option
        assert "admin" in user.well("user", "list").output
    finally:
        user.well("down", "--delete")
    assert not (user.folder / ".ottla").exists()


def test_only_a_user_with_the_right_sees_the_busiest_clients(cluster: Cluster) -> None:
    broker = ConfigResource(ResourceKind.BROKER, "1")
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.set_password("curious", "wonderland")
        for _ in attempts("the busy client is named", seconds_max=120, pause_seconds=0):
            for _ in range(200):
                admin.describe_configs(broker)
            load = observe_for_doctor(cluster.bootstrap, None, cluster.security).loads.get(1)
            if load is not None and "admin" in [one.user for one in load.clients]:
                break
    with urllib.request.urlopen(f"http://{cluster.http_address(1)}/metrics", timeout=60) as page:
        (line,) = (one for one in page if one.startswith(b"ottla_client_utilization_ratio"))
    assert b'{client_id="",user=""}' in line
    curious = Security(user="curious", password="wonderland", tls=cluster.security.tls)
    with (
        Admin(cluster.bootstrap, security=curious) as admin,
        pytest.raises(ProtocolError) as refused,
    ):
        admin.describe_configs(broker, [LOAD_SETTING])
    assert refused.value.code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
