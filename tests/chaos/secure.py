"""Security for the cluster of a campaign, and certificates that are replaced while it runs.

Nodes prove themselves to each other by TLS. The clients of the load authenticate by SCRAM on a
listener with TLS, and again every REAUTH_MS; access control entries give them their rights. Those
who only observe the cluster use its plain listener.

`ottla certs renew --all` replaces every certificate every RENEW_SECONDS.
"""

from __future__ import annotations

import contextlib
import ssl
import threading
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from types import TracebackType
from typing import Final, Self

import confluent_kafka.admin as confluent

from ottla.testing import Cluster
from ottla.tools.local.plan import SettingValue
from ottla.tools.local.ports import free_ports
from tests.chaos.hosts import AddressedCluster
from tests.support.cluster.shell import run_in_child

LOOPBACK: Final = "127.0.1."
"""Beside 127.0.0.1, where a node that starts again expects its ports to be free."""
NODES: Final = (1, 2, 3)
RENEW_SECONDS: Final = 10.0
REAUTH_MS: Final = 15_000
SECONDS_MAX: Final = 60.0
USER, PASSWORD = "load", "only for tests"
_ALL: Final = (
    confluent.ResourceType.TOPIC,
    confluent.ResourceType.GROUP,
    confluent.ResourceType.TRANSACTIONAL_ID,
)


class Security:
    """Used in a ``with`` statement, which renews the certificates until it ends.

    The address of a node is `prefix` and its id. `plain_port` and `port` are those of the listeners
    for clients, without and with security.
    """

    def __init__(
        self, folder: Path, prefix: str, nodes: Iterable[int], *, plain_port: int, port: int
    ) -> None:
        self._folder = folder / "certs"
        self._prefix = prefix
        self._nodes = tuple(nodes)
        self._plain_port = plain_port
        self._port = port
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._renew_regularly, daemon=True)
        self.renewals = 0
        run_certs(
            self._folder,
            "create",
            *(word for node in self._nodes for word in ("--node", f"{node}={prefix}{node}")),
        )

    @property
    def settings(self) -> Mapping[str, SettingValue]:
        """Of the nodes."""
        address = f"{self._prefix}{{node.id}}"
        own = str(self._folder / address)
        return {
            "listeners": f"PLAINTEXT://{address}:{self._plain_port},"
            f"SASL_SSL://{address}:{self._port}",
            "ssl.certificate.location": f"{own}.pem",
            "ssl.key.location": f"{own}.key",
            "internal.ssl.certificate.location": f"{own}.pem",
            "internal.ssl.key.location": f"{own}.key",
            "internal.ssl.ca.location": str(self._folder / "ca.pem"),
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "connections.max.reauth.ms": REAUTH_MS,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
        }

    @property
    def client(self) -> dict[str, str]:
        """The settings with which clients of librdkafka connect."""
        return {
            "bootstrap.servers": self._bootstrap,
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": USER,
            "sasl.password": PASSWORD,
            "ssl.ca.location": str(self._folder / "ca.pem"),
        }

    @property
    def java_client(self) -> dict[str, str]:
        login = "org.apache.kafka.common.security.scram.ScramLoginModule"
        return {
            "bootstrap.servers": self._bootstrap,
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{login} required username="{USER}" password="{PASSWORD}";',
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(self._folder / "ca.pem"),
        }

    @property
    def _bootstrap(self) -> str:
        return ",".join(f"{self._prefix}{node}:{self._port}" for node in self._nodes)

    def shown_certificates(self) -> set[str]:
        """What the secure listeners show to a new client."""
        return {
            ssl.get_server_certificate((f"{self._prefix}{node}", self._port))
            for node in self._nodes
        }

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._stop.set()
        self._thread.join()

    def _renew_regularly(self) -> None:
        while not self._stop.wait(RENEW_SECONDS):
            run_certs(self._folder, "renew", "--all")
            self.renewals += 1


def run_certs(folder: Path, *arguments: str) -> None:
    run_in_child("certs", *arguments, "--out", folder, code=0)


def add_user(connect: Mapping[str, str]) -> None:
    """Create the user of the load. `connect` has the settings of an administrator."""
    admin = confluent.AdminClient(dict(connect))
    mechanism = confluent.ScramCredentialInfo(confluent.ScramMechanism.SCRAM_SHA_512, 4096)
    user = confluent.UserScramCredentialUpsertion(USER, mechanism, PASSWORD.encode())
    entries = [
        confluent.AclBinding(
            kind,
            "*",
            confluent.ResourcePatternType.LITERAL,
            f"User:{USER}",
            "*",
            confluent.AclOperation.ALL,
            confluent.AclPermissionType.ALLOW,
        )
        for kind in _ALL
    ]
    for done in (
        *admin.alter_user_scram_credentials([user]).values(),
        *admin.create_acls(entries).values(),
    ):
        done.result(SECONDS_MAX)


@contextlib.contextmanager
def secure_cluster(
    folder: Path, settings: Mapping[str, SettingValue]
) -> Iterator[tuple[Cluster, Security]]:
    """Three nodes on loopback, with the user of the load."""
    plain_port, internal_port, raft_port, port = free_ports(4)
    security = Security(folder, LOOPBACK, NODES, plain_port=plain_port, port=port)
    with AddressedCluster(
        folder / "cluster",
        LOOPBACK,
        NODES,
        (plain_port, internal_port, raft_port),
        {**settings, **security.settings},
    ) as cluster:
        add_user(cluster.client_config)
        yield cluster, security
