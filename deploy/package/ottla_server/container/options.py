"""The options with which Kafka's tools name a cluster and log in to it."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NoReturn, cast

from ottla.client.admin import Admin
from ottla.client.errors import ConnectionLostError, NoClusterError
from ottla.client.security import Mechanism, Security, client_context
from ottla.client.settings.kafka_properties import tls_of
from ottla.client.settings.key_stores import Store, present
from ottla.core.errors import ConfigError
from ottla.core.text.properties import jaas_options, parse_properties
from ottla.core.text.text_files import read_text_file

WAIT_SECONDS: Final = 60.0
"""Kafka's tools wait this long for a broker, and init containers rely on that."""


class ToolParser(argparse.ArgumentParser):
    """Refuses options that it does not know, and names the `command` of Ottla that can do more."""

    def __init__(self, tool: str, command: str) -> None:
        super().__init__(prog=tool)
        self._command = command
        self.add_argument("--bootstrap-server", "--broker-list", "-b", required=True)
        self.add_argument("--command-config", "--producer.config", "--consumer.config", "-c")

    def flags(self, *names: str) -> None:
        for name in names:
            self.add_argument(name, action="store_true")

    def parse(self, arguments: Sequence[str]) -> argparse.Namespace:
        """Like Kafka's tools, accept -topic for --topic, and PLAINTEXT:// before an address."""
        options, unknown = self.parse_known_args(
            [re.sub(r"^-(?=[a-z]{3})", "--", one) for one in arguments]
        )
        if unknown:  # a value may be a secret
            self.error(f"{unknown[0].partition('=')[0]} is not supported")
        options.bootstrap_server = re.sub(r"[\w-]+://", "", options.bootstrap_server)
        options.bootstrap_server = re.sub(r"^:", "localhost:", options.bootstrap_server)
        options.security = _security(options.command_config) if options.command_config else None
        return options

    def error(self, message: str) -> NoReturn:
        raise ConfigError(
            f"{self.prog}: {message}; this image has only the options that '{self.prog} --help' "
            f"lists, and '{self._command}' can do more"
        )


def connect(options: argparse.Namespace, brokers: int = 1, seconds: float | None = None) -> Admin:
    """Wait until the cluster has so many brokers that serve clients."""
    admin = Admin(
        options.bootstrap_server, security=options.security, timeout_seconds=seconds or WAIT_SECONDS
    )

    def attempt() -> None:
        try:
            found = len(admin.cluster.metadata([]).brokers)
        except NoClusterError as error:
            raise ConnectionLostError(str(error).partition("): ")[0] + ")") from None
        if found < brokers:
            raise ConnectionLostError(f"{found} of {brokers} brokers are ready")

    try:
        admin.cluster.retry("waiting for the cluster", attempt)
    except BaseException:
        admin.close()
        raise
    return admin


def _security(file: str) -> Security:
    properties = parse_properties(read_text_file(file, "latin-1"))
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
