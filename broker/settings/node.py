"""The settings of the node as a whole: its identity, memory, process log and web interface."""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass

from ottla.core.errors import ConfigError
from storage.process.memory import MIB, UNLIMITED
from storage.process.setting_fields import (
    ANY_ROLE,
    BROKER_ROLE,
    CONTROLLER_ROLE,
    NO_PREREQUISITE,
    section,
    setting,
)

ROLES = ("broker", "controller")
Network = ipaddress.IPv4Network | ipaddress.IPv6Network
_RESERVED_PATHS = ("console", "v1", "openapi.json", "health", "metrics")
"""The first path segments that the HTTP listener serves itself.

`http.base.path` may not begin with one.
"""


@dataclass(frozen=True, slots=True)
class IdentitySettings:
    """Which node this is, and where it keeps its data."""

    node_id: int = setting(
        "node.id",
        documentation="The id of this node. No other node of the cluster may have it.",
        minimum=0,
        maximum=2**31 - 1,
    )
    cluster_id: str = setting(
        "cluster.id",
        documentation="The id of the cluster: 22 characters, the same on every node.",
    )
    process_roles: tuple[str, ...] = setting(
        "process.roles", ("broker", "controller"), "The roles of this node.", choices=ROLES
    )
    rack: str | None = setting(
        "broker.rack",
        None,
        "The rack or zone of this node. Replicas of a partition are spread over the racks.",
        role=BROKER_ROLE,
    )
    log_dirs: tuple[str, ...] = setting(
        "log.dirs",
        ("data/log",),
        "The folders in which a broker keeps its records, one for each disk. "
        "A new node needs this setting or --initialize.",
        role=BROKER_ROLE,
    )
    metadata_log_dir: str = setting(
        "metadata.log.dir",
        "data/metadata",
        "The folder in which a controller keeps the metadata of the cluster. "
        "A new node needs this setting or --initialize.",
        role=CONTROLLER_ROLE,
    )
    is_shared_between_roles: bool = setting(
        "settings.shared",
        False,
        "Nodes of both roles receive these settings, so a node does not warn about those that only "
        "the other role reads.",
    )

    @property
    def is_broker(self) -> bool:
        return "broker" in self.process_roles

    @property
    def is_controller(self) -> bool:
        return "controller" in self.process_roles


@dataclass(frozen=True, slots=True)
class MemorySettings:
    """The memory of the node and its child processes."""

    limit_bytes: int = setting(
        "ottla.memory.limit.bytes",
        0,
        "The memory for this node and its child processes, without the page cache. With 0, "
        "the limit of its container applies. A low limit also lowers the defaults of buffers.",
        minimum=0,
    )
    nodes: int = 1
    """How many nodes share the container."""

    def __post_init__(self) -> None:
        if 0 < self.limit_bytes < 128 * MIB:
            raise ConfigError(
                f"ottla.memory.limit.bytes must be 0 or at least 128MiB, not {self.limit_bytes}"
            )

    def per_node_limit_bytes(self, container_bytes: int | None) -> int:
        """Return the memory limit from which the bounds of this node's buffers are derived."""
        if self.limit_bytes:
            return self.limit_bytes
        return (
            UNLIMITED if container_bytes is None else max(container_bytes // self.nodes, 64 * MIB)
        )


@dataclass(frozen=True, slots=True)
class ProcessLogSettings:
    """The log of the process, which is for people. Records are kept in log.dirs."""

    level: str = setting(
        "log.level",
        "info",
        "The lowest level of the lines that the process logs.",
        choices=("debug", "info", "warning", "error"),
    )
    line_format: str = setting(
        "log.format", "text", "The format of log lines.", choices=("text", "json")
    )
    file: str | None = setting(
        "log.file", None, "The file for log lines. Without a value: standard error."
    )
    file_bytes_max: int = setting(
        "log.file.max.bytes",
        10_485_760,
        "The size at which the log file is closed and a new one is begun.",
        minimum=4096,
        needs="log.file",
    )
    files_kept: int = setting(
        "log.file.backups",
        3,
        "How many older log files are kept.",
        minimum=1,
        maximum=1000,
        needs="log.file",
    )

    @property
    def is_json_output(self) -> bool:
        """Whether the process must print nothing but JSON."""
        return self.line_format == "json" and self.file is None


@dataclass(frozen=True, slots=True)
class OpenIdSettings:
    """The OpenID provider at which users of the console log in."""

    issuer: str | None = setting(
        "http.oidc.issuer",
        None,
        "The issuer of the OpenID provider, such as https://login.example.com/realms/staff. It "
        "turns single sign-on on.",
        needs="http.listener",
    )
    client_id: str | None = setting(
        "http.oidc.client.id", None, "The id under which the provider knows the console."
    )
    client_secret: str | None = setting(
        "http.oidc.client.secret",
        None,
        "The secret of that client. Without a value: a public client.",
        secret=True,
    )
    client_secret_file: str | None = setting(
        "http.oidc.client.secret.file",
        None,
        "A file that contains the secret, in place of http.oidc.client.secret. The broker reads it "
        "for each login.",
    )
    scopes: tuple[str, ...] = setting(
        "http.oidc.scopes",
        ("profile", "email"),
        "The scopes that the console requests besides openid.",
    )
    user_claim: str = setting("http.oidc.user.claim", "sub", "The claim that names the user.")
    user_prefix: str = setting(
        "http.oidc.user.prefix",
        "oidc:",
        "What is put before the provider's names of users, so that they differ from the cluster's "
        "own users.",
    )
    groups_claim: str = setting(
        "http.oidc.groups.claim",
        "groups",
        "The claim that lists the user's groups. Dots lead into nested claims. Empty: none.",
    )
    group_prefix: str = setting(
        "http.oidc.groups.prefix", "", "What is put before the provider's names of groups."
    )
    authority: str | None = setting(
        "http.oidc.ca.location",
        None,
        "A PEM file with the authorities that sign the provider's certificate. Without a value: "
        "those of the system.",
    )


@dataclass(frozen=True, slots=True)
class WebSettings:
    """The HTTP settings. broker/server/settings/exposure.py uses them to decide who is served."""

    console: bool = setting("http.console.enable", True, "Whether the broker serves the console.")
    api: bool = setting("http.api.enable", True, "Whether the broker serves the HTTP API.")
    read_only: bool = setting(
        "http.read.only",
        False,
        "Whether the console and the HTTP API refuse every change, whatever rights the user has. "
        "Producing, polling and committing are changes.",
    )
    client_listener: str | None = setting(
        "http.client.listener.name",
        None,
        "The client listener whose certificate and authentication the console and the HTTP API "
        "use. Without a value: the most secure one.",
    )
    allowed_hosts: tuple[str, ...] = setting(
        "http.allowed.hosts",
        (),
        "Host names, besides those of loopback, under which the console and the HTTP API respond "
        "without TLS. A reverse proxy needs this.",
    )
    trusted_proxies: tuple[str, ...] = setting(
        "http.trusted.proxies",
        (),
        "The IP addresses or networks (10.1.0.0/24) of reverse proxies. Only their headers "
        "X-Forwarded-For, X-Forwarded-Proto and X-Forwarded-Host count.",
    )
    base_path: str = setting(
        "http.base.path",
        "",
        "The path under which a reverse proxy offers the console and the HTTP API, such as /kafka.",
    )
    session_ms: int = setting(
        "http.session.lifetime.ms",
        8 * 3_600_000,
        "How long a login to the console lasts at most.",
        minimum=1_000,
        maximum=30 * 86_400_000,
    )
    sign_on: OpenIdSettings = section(needs="http.oidc.issuer", default=OpenIdSettings)
    published_on_loopback: bool = setting(
        "http.published.on.loopback",
        False,
        "Treat http.listener as a loopback address. Set it only in a container whose port is "
        "published on loopback, and whose network you trust.",
    )
    connections_max: int = setting(
        "http.max.connections",
        2048,
        "How many connections may use the console and the HTTP API at once.",
        minimum=1,
        maximum=50_000,
    )
    advertised_url: str | None = setting(
        "http.advertised.url",
        None,
        "The URL under which clients reach http.listener, if a proxy or a published port changes "
        "it, with http.base.path. Ottla's clients find the schema registry there.",
    )
    schemas_topic: str = setting(
        "http.schemas.topic",
        "_schemas",
        "The topic in which the schema registry stores its schemas. Set the same on all brokers.",
        needs=NO_PREREQUISITE,
    )
    schemas_ignored_groups: tuple[str, ...] = setting(
        "http.schemas.ignored.groups",
        (),
        "The groups of other schema registries that write another topic than http.schemas.topic. "
        "While any other registry's group has members, this registry only reads.",
    )
    metrics_token: str | None = setting(
        "http.metrics.token",
        None,
        "The bearer token that a request for /metrics has to show. Without a value: everyone who "
        "can connect reads the metrics, or nobody if the node has an authorizer and other machines "
        "can connect.",
        secret=True,
        role=ANY_ROLE,
    )

    @property
    def has_proxy(self) -> bool:
        """Whether the settings name a proxy. A published container's allowed hosts are none."""
        return bool(self.trusted_proxies or (self.allowed_hosts and not self.published_on_loopback))

    def exposes_metrics(self, *, is_loopback: bool) -> bool:
        """Whether other machines can reach /metrics. `is_loopback` describes http.listener."""
        return self.has_proxy or not (is_loopback or self.published_on_loopback)

    def proxy_networks(self) -> tuple[Network, ...]:
        """Return the networks of http.trusted.proxies. Raises ConfigError for an invalid entry."""
        try:
            return tuple(ipaddress.ip_network(entry) for entry in self.trusted_proxies)
        except ValueError as error:
            raise ConfigError(
                f"http.trusted.proxies: {error}; list IP addresses or networks, such as "
                "10.1.0.7,10.2.0.0/24"
            ) from None

    def base(self) -> str:
        """Return the base path, such as "" or "/kafka". Raises ConfigError if it is invalid."""
        path = self.base_path.strip("/")
        names = path.split("/")
        if path and not all(re.fullmatch(r"[\w~-][\w.~-]*", name, re.ASCII) for name in names):
            raise ConfigError(
                f"http.base.path: '{self.base_path}' is no plain path; write it like /kafka or "
                "/tools/kafka"
            )
        if names[0] in _RESERVED_PATHS:
            raise ConfigError(f"http.base.path: the node uses /{names[0]} itself; choose another")
        return path and "/" + path
