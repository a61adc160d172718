"""A cluster with an authorizer, whose clients prove their names by certificates."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from broker.api.security.settings import STANDARD_AUTHORIZER
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.security.certificates import Authority


@dataclass(frozen=True)
class SecuredCluster:
    """Clients of `open_address` are super users. Those of `address` have the rights of the user in
    their certificate."""

    cluster: Cluster
    open_address: str
    address: str
    authority: Authority

    def client(self, user: str) -> dict[str, str]:
        """The settings of librdkafka for a user."""
        signed = self.authority.sign(user)
        return {
            "bootstrap.servers": self.address,
            "security.protocol": "SSL",
            "ssl.ca.location": str(signed.authority),
            "ssl.certificate.location": str(signed.certificate),
            "ssl.key.location": str(signed.key),
        }


@contextlib.contextmanager
def secured_cluster(folder: Path) -> Iterator[SecuredCluster]:
    """One broker with its files in `folder`."""
    authority = Authority(folder)
    node = authority.sign("node", "IP:127.0.0.1")
    *ports, ssl_port = free_ports(PORTS_PER_NODE + 1)
    nodes = plan_on_ports(ports)
    settings = {
        "audit.log.topic": "",  # as in other test clusters
        "listeners": f"PLAINTEXT://127.0.0.1:{nodes[0].client_port},SSL://127.0.0.1:{ssl_port}",
        "ssl.certificate.location": str(node.certificate),
        "ssl.key.location": str(node.key),
        "ssl.ca.location": str(node.authority),
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:ANONYMOUS",
    }
    LocalCluster.create(folder / "cluster", ClusterPlan(CLUSTER_ID, nodes, settings))
    with Cluster(directory=folder / "cluster") as cluster:
        yield SecuredCluster(cluster, cluster.bootstrap, f"127.0.0.1:{ssl_port}", authority)
