"""Real clients of one broker that show certificates, and the quotas of their users."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import pytest

from ottla.client.admin import Admin
from ottla.client.quotas import QuotaEntity
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.security.certificates import Authority, Signed
from tests.support.waiting import SECONDS_MAX

SIZE = 50_000
RULES = "RULE:^CN=([a-z]+)-service$/$1/U,DEFAULT"


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module")
def address(authority: Authority, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Where clients reach the SSL listener of a broker. They may show a certificate."""
    node = authority.sign("node", "IP:127.0.0.1")
    *ports, ssl_port = free_ports(PORTS_PER_NODE + 1)
    nodes = plan_on_ports(ports)
    settings = {
        "listeners": f"PLAINTEXT://127.0.0.1:{nodes[0].client_port},SSL://127.0.0.1:{ssl_port}",
        "ssl.certificate.location": str(node.certificate),
        "ssl.key.location": str(node.key),
        "ssl.ca.location": str(node.authority),
        "ssl.client.auth": "requested",
        "ssl.principal.mapping.rules": RULES,
        "quota.window.num": 3,
    }
    folder = tmp_path_factory.mktemp("cluster")
    LocalCluster.create(folder, ClusterPlan(CLUSTER_ID, nodes, settings))
    with Cluster(directory=folder) as cluster, Admin(cluster.bootstrap) as admin:
        admin.create_topic("orders", 1)
        for user in ("CN=alice", "BILLING", "ANONYMOUS"):
            admin.alter_quotas(QuotaEntity({"user": user}), {"producer_byte_rate": SIZE * 4})
        yield f"127.0.0.1:{ssl_port}"


def pauses(address: str, authority: Path, shown: Signed | None) -> list[float]:
    """Produce 16 records, and return the pauses that the broker asked for."""
    found: list[float] = []
    settings = {
        "bootstrap.servers": address,
        "security.protocol": "SSL",
        "ssl.ca.location": str(authority),
        "linger.ms": 0,
        "throttle_cb": lambda event: found.append(event.throttle_time),
    }
    if shown is not None:
        settings["ssl.certificate.location"] = str(shown.certificate)
        settings["ssl.key.location"] = str(shown.key)
    producer = confluent_kafka.Producer(settings)
    for _ in range(16):
        producer.produce("orders", b"x" * SIZE)
        assert producer.flush(SECONDS_MAX) == 0
    return [pause for pause in found if pause]


@pytest.mark.parametrize(
    ("name", "has_quota"),
    [("alice", True), ("bob", False), ("billing-service", True), (None, True)],
)
def test_the_quota_of_a_user_is_for_the_clients_with_its_certificate(
    address: str, authority: Authority, name: str | None, has_quota: bool
) -> None:
    shown = None if name is None else authority.sign(name)
    assert bool(pauses(address, authority.certificate, shown)) is has_quota
