"""The options of `ottla mirror` that describe the source cluster.

A mirror link copies topics from the *source* into the *target*, which is the cluster that the
command connects to. Only the options that begin with `--from` describe the source. The ordinary
connection options, their environment variables and the cluster of `ottla up` describe the target.
They are never used here, because the target's credentials must not be sent to the source.
"""

from __future__ import annotations

import re
import sys
from dataclasses import replace
from typing import Annotated, Any, Final, cast

import typer

from ottla.cli.terminal.output import visible
from ottla.client.settings.target import named_cluster, warn_once
from ottla.core.errors import ConfigError
from ottla.protocol.calls.mirror import SourceSecurity
lazy from ottla.client.connections.cluster import parse_bootstrap
lazy from ottla.client.security import PASSWORD_MECHANISM, TOKEN_MECHANISM
lazy from ottla.client.settings.cluster_settings import ClusterSettings, merged, read_secret
lazy from ottla.client.settings.kafka_properties import read_client_properties
lazy from ottla.client.settings.key_stores import read_store
lazy from ottla.core.text.terminal_input import ask_password

_HELP_PANEL: Final = "Source"
_URL_SCHEME_PATTERN: Final = re.compile(r"\b\w+://")


def _option(name: str, metavar: str, meaning: str) -> Any:
    return typer.Option(name, metavar=metavar, help=meaning, rich_help_panel=_HELP_PANEL)


Address = Annotated[
    str | None,
    _option("--from", "HOST:PORT,…", "Brokers of the source, as this cluster reaches them."),
]
Config = Annotated[
    str | None,
    _option("--from-config", "FILE", "A Kafka client's properties, with TLS and SASL."),
]
Cluster = Annotated[
    str | None,
    _option("--from-cluster", "NAME", "A cluster of clusters.toml, or its ./FOLDER."),
]
User = Annotated[str | None, _option("--from-user", "NAME", "The link's user at the source.")]
PasswordFile = Annotated[
    str | None, _option("--from-password-file", "FILE", "File with that user's password.")
]
Mechanism = Annotated[
    str | None,
    _option("--from-sasl-mechanism", "NAME", "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 (default)."),
]
Tls = Annotated[
    bool,
    typer.Option(
        "--from-tls",
        help="Encrypt, and trust the authorities of the brokers' machines.",
        rich_help_panel=_HELP_PANEL,
    ),
]
TlsCa = Annotated[
    str | None, _option("--from-tls-ca", "FILE", "Encrypt, and trust the authorities in this file.")
]


def given(**options: str | bool | None) -> ClusterSettings:
    """Return the options that the user has set, as cluster settings."""
    return cast("ClusterSettings", {name: value for name, value in options.items() if value})


def source_of(
    options: ClusterSettings, config: str | None, target: str
) -> tuple[str, SourceSecurity]:
    """Return the source's address, which may be empty, and its security.

    `config` is the path given with --from-config. The values in `options` take precedence over that
    file, and over the cluster given with --from-cluster. `target` is the address of the cluster
    that receives the copy.
    """
    described_address, base = "", None
    if config and "cluster" in options:
        raise typer.BadParameter("--from-config and --from-cluster exclude each other")
    if config:
        described_address, base = read_client_properties(config)
    elif "cluster" in options:
        named_settings = named_cluster(options["cluster"])
        described_address, options = named_settings["bootstrap"], merged(options, named_settings)
    if _normalized_addresses(described_address) & _normalized_addresses(target):
        raise ConfigError(
            f"{config or options['cluster']} describes the cluster that gets the link, not its "
            "source; choose the target with --bootstrap or --cluster, and the source with --from"
        )
    address = options.get("bootstrap", described_address)
    checked_address, security = address and plain_address(address), security_from(options, base)
    if "SSL://" in address.upper() and not security.tls:
        raise ConfigError("the source's address asks for TLS; add --from-tls or --from-tls-ca")
    return checked_address, security


def plain_address(text: str) -> str:
    """Return bootstrap addresses without prefixes such as "SSL://", which Kafka's clients ignore
    too.
    """
    if "@" in text or "=" in text:
        raise ConfigError(
            "the source's address cannot contain a user or a password; use --from-config, or "
            "--from-user and --from-password-file"
        )
    return ",".join(map(str, parse_bootstrap(_URL_SCHEME_PATTERN.sub("", text))))


def _normalized_addresses(text: str) -> set[str]:
    plain = _URL_SCHEME_PATTERN.sub("", text).lower().replace("localhost", "127.0.0.1")
    return set(plain.replace(",", " ").split())


def security_from(settings: ClusterSettings, base: SourceSecurity | None = None) -> SourceSecurity:
    """Return the security settings for the source: `base`, overridden by `settings`.

    The result contains the contents of the certificate, key and password files, not their paths. If
    the user's password is missing, this asks for it.
    """
    security = base or SourceSecurity()
    if settings.get("tls"):
        security = replace(security, tls=True)
    if path := settings.get("tls_ca"):
        security = replace(security, tls=True, tls_ca=_read_certificates(path))
    if path := settings.get("tls_cert"):
        key = read_store(settings.get("tls_key", path), key_password="").key
        security = replace(security, tls=True, tls_cert=_read_certificates(path), tls_key=key)
    if bool(security.tls_cert) != bool(security.tls_key):
        raise ConfigError("the link's certificate and its key belong together; one is missing")
    if path := settings.get("token_file"):
        return replace(security, mechanism=TOKEN_MECHANISM, secret=read_secret(path, warn_once))
    user = settings.get("user", security.user)
    if not user:
        if settings.keys() & {"password_file", "sasl_mechanism"}:
            raise ConfigError("name the link's user at the source with --from-user")
        return security
    if path := settings.get("password_file"):
        secret = read_secret(path, warn_once)
    else:
        secret = (
            security.secret if security.secret and user == security.user else _ask_password(user)
        )
    mechanism = settings.get("sasl_mechanism", security.mechanism).upper() or PASSWORD_MECHANISM
    return replace(security, mechanism=mechanism, user=user, secret=secret)


def _read_certificates(path: str) -> str:
    if certificates := read_store(path).certificates:
        return certificates
    raise ConfigError(f"{path} contains no certificate in PEM ('-----BEGIN CERTIFICATE-----')")


def _ask_password(user: str) -> str:
    """Ask for the password of a user at the source.

    The prompt for the target cluster caches passwords by user name. Reusing that prompt would send
    the target's password to the source if both users have the same name.
    """
    if not sys.stderr.isatty():
        raise ConfigError(
            f"the source's user '{user}' has no password; name a file that contains it with "
            "--from-password-file"
        )
    return ask_password(f"Password of {visible(user)} at the source: ")
