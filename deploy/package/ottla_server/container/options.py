"""The options with which Kafka's tools name a cluster and log in to it."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NoReturn, cast

from ottla import __version__
from ottla.client.admin import Admin
from ottla.client.errors import ConnectionLostError, NoClusterError
from ottla.client.security import Mechanism, Security, client_context
from ottla.client.settings.kafka_properties import tls_of
from ottla.client.settings.key_stores import Store, present
from ottla.core.errors import ConfigError
from ottla.core.text.properties import jaas_options, parse_properties, read_properties_text

WAIT_SECONDS: Final = 60.0
"""Kafka's tools wait this long for a broker, and init containers rely on that."""


class ToolParser(argparse.ArgumentParser):
    """Refuses options that it does not know, and names the `command` of Ottla that can do more."""

    def __init__(self, tool: str, command: str) -> None:
        super().__init__(prog=tool)
        self._command = command
        cluster = self.add_mutually_exclusive_group(required=True)
        cluster.add_argument("--bootstrap-server", "--broker-list", "-b")
        cluster.add_argument("--zookeeper", help="means the broker in this container")
        self.add_argument("--version", action="version", version=f"{__version__} (Ottla)")
        self.add_argument("--command-config", "--producer.config", "--consumer.config", "-c")

    def flags(self, *names: str) -> None:
        for name in names:
            self.add_argument(name, action="store_true")

    def parse(self, arguments: Sequence[str]) -> argparse.Namespace:
        """Like Kafka's tools, accept -topic for --topic, and PLAINTEXT:// before an address."""
        options, unknown = self.parse_known_args(
            [re.sub(r"^-(?=[a-z]{3})", "--", argument) for argument in arguments]
        )
        if unknown:  # a value may be a secret
            self.error(f"{unknown[0].partition('=')[0]} is not supported")
        if options.zookeeper is not None:
            options.bootstrap_server = _local_broker_address(options.zookeeper, os.environ)
        options.bootstrap_server = re.sub(r"[\w-]+://", "", options.bootstrap_server)
        options.bootstrap_server = re.sub(r"^:", "localhost:", options.bootstrap_server)
        options.security = (
            _load_security(options.command_config) if options.command_config else None
        )
        return options

    def error(self, message: str) -> NoReturn:
        raise ConfigError(
            f"{self.prog}: {message}; this image has only the options that '{self.prog} --help' "
            f"lists, and '{self._command}' can do more"
        )


def connect(options: argparse.Namespace, brokers: int = 1, seconds: float | None = None) -> Admin:
    """Return an admin client once the cluster has `brokers` brokers that serve clients."""
    admin = Admin(
        options.bootstrap_server, security=options.security, timeout_seconds=seconds or WAIT_SECONDS
    )

    def attempt() -> None:
        try:
            ready_count = len(admin.cluster.metadata([]).brokers)
        except NoClusterError as error:
            raise ConnectionLostError(error.problem) from None
        if ready_count < brokers:
            raise ConnectionLostError(f"{ready_count} of {brokers} brokers are ready")

    try:
        admin.cluster.retry("waiting for the cluster", attempt)
    except BaseException:
        admin.close()
        raise
    return admin


def _local_broker_address(zookeeper: str, environment: Mapping[str, str]) -> str:
    """Return the first listener without TLS and SASL of the broker that these variables describe.

    Raises ConfigError if `zookeeper` may be another cluster's, so that --delete never affects the
    wrong cluster.
    """

    def value(name: str) -> str:
        return environment.get(f"KAFKA_CFG_{name}") or environment.get(f"KAFKA_{name}", "")

    def normal(address: str) -> str:
        return re.sub(r":2181\b|/$", "", address.strip("\"'"))

    if normal(zookeeper) != normal(value("ZOOKEEPER_CONNECT")):
        raise ConfigError(
            "--zookeeper works only in the broker's container, with the address of its "
            "KAFKA_ZOOKEEPER_CONNECT; replace it with --bootstrap-server HOST:PORT"
        )
    listeners = value("LISTENERS") or re.sub(r"://[^,]*:", "://:", value("ADVERTISED_LISTENERS"))
    if not listeners:
        port = value("PORT") if value("PORT").isdigit() else "9092"
        return f"{value('HOST_NAME')}:{port}"
    protocols = dict(re.findall(r"([\w-]+):(\w+)", value("LISTENER_SECURITY_PROTOCOL_MAP").upper()))
    for name, address in re.findall(r"([\w-]+)://([^,\s]*:\d+)", listeners):
        if name != "CONTROLLER" and protocols.get(name.upper(), name.upper()) == "PLAINTEXT":
            return str(address).removeprefix("0.0.0.0")
    raise ConfigError(
        "--zookeeper needs a listener with PLAINTEXT; use --bootstrap-server and --command-config"
    )


def _load_security(file: str) -> Security:
    properties = parse_properties(read_properties_text(file))
    protocol = properties.get("security.protocol", "").upper()
    context = None
    if protocol.endswith("SSL"):
        try:
            tls = tls_of(properties, Path(file).parent)
            context = client_context(cadata=tls.tls_ca or None)
        except (ConfigError, OSError) as error:
            raise ConfigError(f"{file}: {error}") from None
        context.check_hostname = tls.checks_hostname
        if tls.tls_cert:
            present(context, Store(tls.tls_cert, tls.tls_key), file)
    if not protocol.startswith("SASL"):
        return Security(tls=context or False)
    _, login = jaas_options(properties.get("sasl.jaas.config", ""))
    return Security(
        user=login.get("username"),
        password=login.get("password"),
        mechanism=cast(Mechanism, properties.get("sasl.mechanism", "GSSAPI")),
        tls=context or False,
    )
