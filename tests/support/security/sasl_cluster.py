"""A broker with two SASL listeners, and the settings of its clients."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka.admin import (
    AdminClient,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)

from ottla.client.admin import Admin
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.security.certificates import Authority
from tests.support.security.identity_provider import AUDIENCE, ISSUER, IdentityProvider

PROVIDER = IdentityProvider()
SECONDS_MAX = 60
REAUTH_MS = 2_000
MECHANISMS = ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN")
PROTOCOLS = ("SASL_PLAINTEXT", "SASL_SSL")
USER, PASSWORD = "alice", "secret,=🙂"


@dataclass
class Secured:
    """A broker with two SASL listeners."""

    cluster: Cluster
    ports: dict[str, int]
    authority: Path

    def set_password(self, user: str, password: str | None) -> None:
        """None removes the user."""
        mechanisms = (ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512)
        changes = [
            UserScramCredentialDeletion(user, one)
            if password is None
            else UserScramCredentialUpsertion(
                user, ScramCredentialInfo(one, 4096), password.encode()
            )
            for one in mechanisms
        ]
        admin = AdminClient({"bootstrap.servers": self.cluster.bootstrap})
        for result in admin.alter_user_scram_credentials(changes).values():
            result.result(SECONDS_MAX)

    def confluent(
        self, protocol: str, mechanism: str, user: str, password: str, **more: Any
    ) -> dict[str, Any]:
        """Settings of confluent-kafka."""
        return {
            "bootstrap.servers": f"127.0.0.1:{self.ports[protocol]}",
            "security.protocol": protocol,
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": password,
            "ssl.ca.location": str(self.authority),
            **more,
        }

    def python(self, protocol: str, mechanism: str, user: str, password: str) -> dict[str, Any]:
        """Settings of kafka-python."""
        return {
            "bootstrap_servers": f"127.0.0.1:{self.ports[protocol]}",
            "security_protocol": protocol,
            "sasl_mechanism": mechanism,
            "sasl_plain_username": user,
            "sasl_plain_password": password,
            "ssl_cafile": str(self.authority),
        }


@contextmanager
def sasl_cluster(folder: Path, more_settings: Mapping[str, str] | None = None) -> Iterator[Secured]:
    """It has the user USER and the topic "orders". Sessions on SASL_SSL last for REAUTH_MS."""
    authority = Authority(folder)
    node = authority.sign("node", "IP:127.0.0.1")
    keys = folder / "keys.json"
    keys.write_bytes(PROVIDER.key_set())
    *ports, sasl_port, tls_port = free_ports(PORTS_PER_NODE + 2)
    nodes = plan_on_ports(ports)
    listeners = {
        "PLAINTEXT": nodes[0].client_port,
        "SASL_PLAINTEXT": sasl_port,
        "SASL_SSL": tls_port,
    }
    settings = {
        "audit.log.topic": "",  # as in other test clusters
        "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in listeners.items()),
        "ssl.certificate.location": str(node.certificate),
        "ssl.key.location": str(node.key),
        "sasl.enabled.mechanisms": ",".join((*MECHANISMS, "OAUTHBEARER")),
        "sasl.oauthbearer.jwks.endpoint.url": str(keys),
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
        "listener.name.sasl_ssl.connections.max.reauth.ms": REAUTH_MS,
        # Clients repeat a wrong password quickly. The delay would spill over into other tests.
        "connection.failed.authentication.delay.ms": 0,
        **(more_settings or {}),
    }
    LocalCluster.create(folder / "cluster", ClusterPlan(CLUSTER_ID, nodes, settings))
    with Cluster(directory=folder / "cluster") as cluster, Admin(cluster.bootstrap) as admin:
        admin.create_topic("orders", 1)
        found = Secured(cluster, listeners, authority.certificate)
        found.set_password(USER, PASSWORD)
        yield found
