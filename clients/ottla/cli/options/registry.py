"""How commands reach the schema registry."""

from __future__ import annotations

import os
from typing import Annotated, Final
lazy from urllib.parse import urlsplit

import typer

from ottla.cli.options import common
from ottla.core.errors import ConfigError
lazy from ottla.client.administration.registry_address import find_registry
lazy from ottla.client.settings import target
lazy from ottla.client.settings.target import Target
lazy from ottla.protocol.extensions.registry_address import is_local_host
lazy from ottla.schemas.client import RegistryClient, basic
lazy from ottla.schemas.encoder import Encoder

URL_VARIABLE: Final = "OTTLA_SCHEMA_REGISTRY"

RegistryOption = Annotated[
    str | None,
    typer.Option(
        "--registry",
        metavar="URL",
        help=f"Address of the schema registry. Default: {URL_VARIABLE}, else the cluster's own.",
        show_default=False,
    ),
]


def named_registry(given: str | None) -> str | None:
    """Return the registry URL that the user chose, or None.

    `given` is the value of --registry, and OTTLA_SCHEMA_REGISTRY is the fallback. With --cluster,
    that variable is ignored, like the other environment variables that describe a connection.
    """
    if given is not None or "cluster" in target.typed:
        return given
    return os.environ.get(URL_VARIABLE) or None


def registry_of(target: Target, given: str | None = None) -> RegistryClient:
    """Return a client of the schema registry of the cluster `target`, or of the URL `given`.

    If the registry demands a login, the client uses the credentials of `target`.
    """
    url, security = named_registry(given), target.security
    if url is None:
        with common.admin(target) as admin:
            url = find_registry(admin.cluster).url

    def login() -> str | None:
        if security is None or security.mechanism is None:
            return None
        parts = urlsplit(client.url)
        if parts.scheme != "https" and not is_local_host(parts.hostname or ""):
            raise ConfigError(
                f"the schema registry at {client.url} needs a login, but has no TLS; use https, "
                "or write USER:PASSWORD@ before its host to send a password unencrypted"
            )
        if security.token is None:
            return basic(security.user or "", security.password or "")
        return "Bearer " + (security.token() if callable(security.token) else security.token)

    tls = security.ssl_context() if security else None
    client = RegistryClient(url, login, tls, common.TIMEOUT_SECONDS)
    return client


def encoder_of(client: RegistryClient, subject: str, version: int | None) -> Encoder:
    return client.encoder(subject, version)
