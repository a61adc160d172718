"""`ottla user` and `ottla acl` on a cluster that enforces both."""

from __future__ import annotations

import json
import ssl
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from ottla.client import Admin, AuthenticationError, Consumer, Producer, Security
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.cluster.shell import User
from tests.support.security.certificates import Authority

SECONDS_MAX = 60
REAUTH_MS = 2_000


@dataclass
class Commands:
    """Runs `ottla` as a process in `folder`, as the administrator."""

    folder: Path
    address: str
    authority: Path

    def __call__(self, *arguments: str, code: int = 0) -> str:
        user = User(self.folder)
        user.environment |= {"OTTLA_CLUSTERS_FILE": "clusters.toml", "OTTLA_CLUSTER": "secure"}
        done = user.ottla(*arguments, code=code)
        return done.output + done.error


@pytest.fixture(scope="module")
def ottla(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Commands]:
    folder = tmp_path_factory.mktemp("commands")
    authority = Authority(folder)
    node = authority.sign("node", "IP:127.0.0.1")
    *ports, secure_port = free_ports(PORTS_PER_NODE + 1)
    nodes = plan_on_ports(ports)
    settings = {
        "listeners": f"PLAINTEXT://127.0.0.1:{nodes[0].client_port},"
        f"SASL_SSL://127.0.0.1:{secure_port}",
        "ssl.certificate.location": str(node.certificate),
        "ssl.key.location": str(node.key),
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "connections.max.reauth.ms": REAUTH_MS,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
    }
    LocalCluster.create(folder / "cluster", ClusterPlan(CLUSTER_ID, nodes, settings))
    address = f"127.0.0.1:{secure_port}"
    (folder / "clusters.toml").write_text(
        f'[secure]\nbootstrap = "{address}"\nuser = "admin"\npassword_file = "admin.password"\n'
        f'tls_ca = "{node.authority}"\n'
    )
    for user in ("admin", "alice"):
        (folder / f"{user}.password").write_text(f"{user}'s secret\n")
        (folder / f"{user}.password").chmod(0o600)
    with Cluster(directory=folder / "cluster") as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.set_password("admin", "admin's secret")
            admin.create_topic("orders")
        yield Commands(folder, address, node.authority)


def test_a_user_gets_a_password_and_rights_and_loses_them(ottla: Commands) -> None:
    alice = Security(
        user="alice",
        password="alice's secret",
        tls=ssl.create_default_context(cafile=ottla.authority),
    )
    ask = ("acl", "test", "User:alice", "consume", "topic:orders", "group:g")
    assert "Added user alice" in ottla(
        "user", "add", "alice", "--new-password-file", "alice.password"
    )
    assert [one["user"] for one in json.loads(ottla("user", "list", "--json"))] == [
        "admin",
        "alice",
    ]
    with Admin(ottla.address, security=alice) as admin:
        assert admin.list_topics() == []
    assert "no entry allows it" in ottla(*ask, code=1)

    ottla("acl", "allow", "alice", "produce", "topic:ord", "--prefix")
    ottla("acl", "allow", "alice", "consume", "topic:orders", "group:g")
    assert "(allow User:alice read group:g)" in ottla(*ask)
    with Producer(ottla.address, security=alice) as producer:
        producer.send("orders", b"hello")
    with Consumer(ottla.address, group="g", offset_reset="earliest", security=alice) as consumer:
        consumer.subscribe(["orders"])
        assert [record.value for record in consumer.poll(SECONDS_MAX)] == [b"hello"]

    assert "topic:ord --prefix" in ottla("acl", "remove", "alice")
    assert "Removed alice" in ottla("user", "remove", "alice")
    with Admin(ottla.address, security=alice) as admin, pytest.raises(AuthenticationError):
        admin.list_topics()


def test_commands_show_the_cluster_as_its_administrator(ottla: Commands) -> None:
    assert "orders" in ottla("status", "--internal")
    assert "✓" in ottla("doctor")
    for command in (("config", "describe", "--broker", "1", "--all"), ("status", "--json")):
        assert "'s secret" not in ottla(*command)
    wrong = ottla("--user", "admin", "--password-file", "alice.password", "topic", "list", code=1)
    assert "refused the user 'admin'" in wrong
    assert "'s secret" not in wrong


def test_a_client_stays_connected_for_longer_than_a_session(ottla: Commands) -> None:
    context = ssl.create_default_context(cafile=ottla.authority)
    security = Security(user="admin", password="admin's secret", tls=context)
    retries: list[str] = []
    with Admin(ottla.address, security=security, on_retry=retries.append) as admin:
        deadline = time.monotonic() + 2.5 * REAUTH_MS / 1000
        while time.monotonic() < deadline:
            assert [topic.name for topic in admin.list_topics()] == ["orders"]
            time.sleep(0.1)
    assert retries == []
