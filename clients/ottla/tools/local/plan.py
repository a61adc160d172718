"""Describes a cluster that `ottla up` or a test runs on this machine. Its *plan* lists the nodes,
their ports and their settings. This module does no I/O.

A cluster of one or two brokers has one controller, a larger one has three. The other nodes are only
brokers. The default settings make records as durable as the number of brokers allows: replication
factor min(3, brokers), and two in-sync replicas from three brokers on.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from ottla.core.errors import ConfigError
from ottla.protocol.extensions.registry_address import is_local_host

PLAN_VERSION = 1
SECURE_PLAN_VERSION = 2
"""The plan version of a secure cluster. Earlier releases refuse it, because they would start the
cluster without access control.
"""
ADMINISTRATOR = "admin"
CERTIFICATES = "certs"
"""The subfolder with the certificates. `node-1.pem` and `node-1.key` belong to node 1."""
CERTIFIED_HOSTS = ("127.0.0.1", "localhost")
"""The hosts for which the certificate of each node is valid."""
DEFAULT_PORT = 9092
DEFAULT_BROKERS = 3
BROKERS_MAX = 99
INTERNAL_PORT_DISTANCE = 10_000
RAFT_PORT_DISTANCE = 20_000
HTTP_PORT_DISTANCE = 1_000
"""Each `*_PORT_DISTANCE` is added to a node's client port to derive another of its ports."""
EPHEMERAL_PORT_MIN = 32_768
"""The first port that Linux assigns to outgoing connections. macOS begins higher."""
_EPHEMERAL_PORT_SHIFT = 25_000
"""A derived port that would fall into the ephemeral range is lowered by this amount until it is
below that range.

No two of the `*_PORT_DISTANCE` values differ by a multiple of this amount, so the lowered ports do
not collide.
"""
_DEFAULT_CLUSTER_PORTS = frozenset(
    DEFAULT_PORT + distance + index
    for distance in (0, HTTP_PORT_DISTANCE, INTERNAL_PORT_DISTANCE, RAFT_PORT_DISTANCE)
    for index in range(DEFAULT_BROKERS)
)
_DEFAULT_CLUSTER_PORT_SHIFT = 500
"""Another cluster's derived port is raised by this amount if the default cluster has that port.

All other distances are multiples of 1,000, so the raised ports do not collide.
"""
PORTS_PER_NODE = 4
EVERYWHERE = ("", "0.0.0.0", "::", "[::]")
"""Hosts of a listener that is bound to all addresses of its machine."""

SettingValue = str | int | bool


@dataclass(frozen=True, slots=True)
class NodePlan:
    """One process: its id and its loopback ports. Without `http_port` it has no HTTP listener."""

    node_id: int
    client_port: int
    internal_port: int
    raft_port: int
    http_port: int | None = None

    @property
    def ports(self) -> tuple[int, ...]:
        always = (self.client_port, self.internal_port, self.raft_port)
        return always if self.http_port is None else (*always, self.http_port)


@dataclass(frozen=True, slots=True)
class ClusterPlan:
    """All nodes of a local cluster and the settings that they share.

    In the text of a setting, `{node.id}` is replaced by the id of the node.
    """

    cluster_id: str
    nodes: tuple[NodePlan, ...]
    settings: Mapping[str, SettingValue] = field(default_factory=dict)
    secure: bool = False
    """Whether all connections use TLS and clients need a login and ACLs."""

    @property
    def voters(self) -> tuple[NodePlan, ...]:
        return self.nodes[: voter_count(len(self.nodes))]

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{node.client_port}" for node in self.nodes)

    def node(self, node_id: int) -> NodePlan:
        for node in self.nodes:
            if node.node_id == node_id:
                return node
        known = ", ".join(str(node.node_id) for node in self.nodes)
        raise ConfigError(f"there is no node {node_id}; the cluster has {known}")

    def address(self, node_id: int) -> str:
        """Return the ``host:port`` at which clients reach a node."""
        return f"127.0.0.1:{self.node(node_id).client_port}"

    def http_address(self, node_id: int) -> str | None:
        """Return the ``host:port`` of a node's HTTP listener, or None if it has none."""
        listener = str(self.node_settings(self.node(node_id), Path()).get("http.listener", ""))
        host, _, port = listener.rpartition(":")
        if not port:
            return None
        return f"127.0.0.1:{port}" if host in EVERYWHERE else listener

    def schema_registry_url(self, node_id: int) -> str | None:
        """Return the URL of a node's schema registry, or None if the settings disable it."""
        address = self.http_address(node_id)
        if address is None or str(self.settings.get("http.api.enable")).lower() == "false":
            return None
        if self.secure and address.rpartition(":")[0] in CERTIFIED_HOSTS:
            return f"https://{address}"
        values = self.node_settings(self.node(node_id), Path())
        is_local = is_local_host(str(values["http.listener"]).rpartition(":")[0].strip("[]"))
        if is_local or str(values.get("http.published.on.loopback")).lower() == "true":
            return f"http://{address}"
        return f"https://{address}" if self.secure else None

    def node_settings(self, node: NodePlan, folder: Path) -> dict[str, Any]:
        """Return the content of a node's settings file, as names and values."""
        voter = node in self.voters
        values: dict[str, Any] = {
            "node.id": node.node_id,
            "cluster.id": self.cluster_id,
            "process.roles": ["broker", "controller"] if voter else ["broker"],
            "log.dirs": [str(folder / "log")],
            "metadata.log.dir": str(folder / "metadata"),
            "listeners": [f"PLAINTEXT://127.0.0.1:{node.client_port}"],
            "internal.listener": f"127.0.0.1:{node.internal_port}",
            "raft.listener": f"127.0.0.1:{node.raft_port}",
            "controller.quorum.voters": [
                f"{voter.node_id}@127.0.0.1:{voter.raft_port}" for voter in self.voters
            ],
            "controller.quorum.bootstrap.servers": [
                f"127.0.0.1:{voter.internal_port}" for voter in self.voters
            ],
            "log.file": str(folder / "server.log"),
            **default_settings(len(self.nodes)),
        }
        if self.secure:
            values |= _security_settings(node, folder.parent / CERTIFICATES)
        if node.http_port is not None:
            values["http.listener"] = f"127.0.0.1:{node.http_port}"
        for name, value in self.settings.items():
            is_text = isinstance(value, str)
            values[name] = str(value).replace("{node.id}", str(node.node_id)) if is_text else value
        return values

    def to_json(self) -> dict[str, Any]:
        return {
            "version": SECURE_PLAN_VERSION if self.secure else PLAN_VERSION,
            "cluster_id": self.cluster_id,
            "bootstrap": self.bootstrap,
            "nodes": [
                {
                    "id": node.node_id,
                    "port": node.client_port,
                    "internal_port": node.internal_port,
                    "raft_port": node.raft_port,
                    "http_port": node.http_port,
                }
                for node in self.nodes
            ],
            "settings": dict(self.settings),
        }

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> ClusterPlan:
        """Read the result of `to_json`. Raises ConfigError if it is damaged or too new."""
        version = value.get("version")
        if version is None:
            raise ConfigError("the cluster's description is damaged: it has no version")
        if version not in (PLAN_VERSION, SECURE_PLAN_VERSION):
            raise ConfigError(
                f"the cluster's description, cluster.json, has format version {version}, but this "
                f"release of Ottla reads only up to {SECURE_PLAN_VERSION}: a newer release wrote "
                "it; use that release"
            )
        try:
            nodes = tuple(
                NodePlan(
                    node["id"],
                    node["port"],
                    node["internal_port"],
                    node["raft_port"],
                    node.get("http_port"),
                )
                for node in value["nodes"]
            )
            secure = version == SECURE_PLAN_VERSION
            return cls(value["cluster_id"], nodes, dict(value["settings"]), secure)
        except (KeyError, TypeError) as error:
            raise ConfigError(f"the cluster's description is damaged: {error!r}") from None


def voter_count(brokers: int) -> int:
    """Return the size of the controller quorum for this many brokers."""
    return 1 if brokers < 3 else 3


def default_settings(brokers: int) -> dict[str, SettingValue]:
    """Return the settings in which a cluster of `brokers` differs from Kafka's defaults."""
    replication_factor = min(3, brokers)
    return {
        "default.replication.factor": replication_factor,
        "min.insync.replicas": 2 if brokers >= 3 else 1,
        "offsets.topic.replication.factor": replication_factor,
        "transaction.state.log.replication.factor": replication_factor,
        "group.initial.rebalance.delay.ms": 0,
        # If all nodes stop at once, the last ones have no broker left that could take over
        # partitions.
        "controlled.shutdown.timeout.ms": 2_000,
    }


def _security_settings(node: NodePlan, certificates: Path) -> dict[str, Any]:
    """Return the settings in which the node of a secure cluster differs."""
    certificate = str(certificates / f"node-{node.node_id}.pem")
    key = str(certificates / f"node-{node.node_id}.key")
    return {
        "listeners": [f"SASL_SSL://127.0.0.1:{node.client_port}"],
        "ssl.certificate.location": certificate,
        "ssl.key.location": key,
        "internal.ssl.certificate.location": certificate,
        "internal.ssl.key.location": key,
        "internal.ssl.ca.location": str(certificates / "ca.pem"),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:{ADMINISTRATOR}",
    }


def plan_ports(brokers: int, first_port: int) -> tuple[NodePlan, ...]:
    """Plan nodes with ids from 1 on consecutive client ports.

    HTTP ports are 1,000 higher. Ports for traffic between nodes are 10,000 and 20,000 higher, but
    wrap around below the ephemeral ports. With another first port than the default, these derived
    ports avoid all ports of the default cluster.
    """
    if not 1 <= brokers <= BROKERS_MAX:
        raise ConfigError(f"the number of brokers must be between 1 and {BROKERS_MAX}")
    last = first_port + brokers - 1 + HTTP_PORT_DISTANCE
    if first_port < 1 or last > 65535:
        highest = 65535 - HTTP_PORT_DISTANCE - brokers + 1
        raise ConfigError(f"the first port must be between 1 and {highest}, not {first_port}")
    first_internal_port = _wrap_below_ephemeral_ports(first_port + INTERNAL_PORT_DISTANCE)
    first_raft_port = _wrap_below_ephemeral_ports(first_port + RAFT_PORT_DISTANCE)

    def avoid_default_cluster(port: int) -> int:
        collides = first_port != DEFAULT_PORT and port in _DEFAULT_CLUSTER_PORTS
        return port + _DEFAULT_CLUSTER_PORT_SHIFT if collides else port

    return tuple(
        NodePlan(
            node_id=index + 1,
            client_port=first_port + index,
            internal_port=avoid_default_cluster(first_internal_port + index),
            raft_port=avoid_default_cluster(first_raft_port + index),
            http_port=avoid_default_cluster(first_port + HTTP_PORT_DISTANCE + index),
        )
        for index in range(brokers)
    )


def _wrap_below_ephemeral_ports(first_port: int) -> int:
    """Wrap a port to below the ephemeral range, with room to grow to `BROKERS_MAX` brokers."""
    while first_port + BROKERS_MAX > EPHEMERAL_PORT_MIN:
        first_port -= _EPHEMERAL_PORT_SHIFT
    return first_port


def plan_on_ports(ports: Sequence[int]) -> tuple[NodePlan, ...]:
    """Plan nodes with ids from 1 on the given ports, `PORTS_PER_NODE` for each node."""
    return tuple(
        NodePlan(index // PORTS_PER_NODE + 1, *ports[index : index + PORTS_PER_NODE])
        for index in range(0, len(ports), PORTS_PER_NODE)
    )


def grown(plan: ClusterPlan, brokers: int, first_port: int) -> ClusterPlan:
    """Return `plan` with more brokers.

    Raises ConfigError if the new number would change the quorum or lose data.
    """
    current_count = len(plan.nodes)
    if brokers == current_count:
        return plan
    if brokers < current_count or voter_count(brokers) != voter_count(current_count):
        raise ConfigError(
            f"this folder holds a cluster of {current_count} brokers, which cannot become one of "
            f"{brokers}; leave --brokers out, choose another folder with --data, or delete the "
            "cluster with 'ottla down --delete'"
        )
    added = plan_ports(brokers, first_port)[current_count:]
    return replace(plan, nodes=plan.nodes + added)


def moved(plan: ClusterPlan, first_port: int) -> ClusterPlan:
    """Return `plan` on other ports. The nodes and their data stay."""
    return replace(plan, nodes=plan_ports(len(plan.nodes), first_port))


def to_toml(values: Mapping[str, Any]) -> str:
    """Return flat TOML. Keys are quoted, since one Kafka name may be the prefix of another."""
    return "".join(f'"{name}" = {_toml_value(value)}\n' for name, value in values.items())


def _toml_value(value: Any) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list):
        return "[" + ", ".join(_toml_value(item) for item in value) + "]"
    if isinstance(value, int):
        return str(value)
    # JSON's escapes are a subset of TOML's, except for a lone DEL.
    return json.dumps(str(value), ensure_ascii=False).replace("\x7f", "\\u007f")
