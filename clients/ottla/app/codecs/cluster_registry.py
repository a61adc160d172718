"""Connects to the schema registry of an app's own cluster, with the app's identity.

Ottla's brokers can serve a schema registry. The app has only librdkafka's settings, so this module
translates their login and TLS settings for Ottla's admin client and for HTTP.
"""

from __future__ import annotations

import base64
import os
import ssl
from collections.abc import Mapping
from typing import Any, Final

from ottla.client.admin import Admin
from ottla.client.administration.registry_address import RegistryAddress, find_registry
from ottla.client.security import TOKEN_MECHANISM, Security, client_context
from ottla.core.errors import ConfigError

_ADMIN_TIMEOUT_SECONDS: Final = 5.0


def connect(connection: Mapping[str, Any], settings: Mapping[str, Any]) -> tuple[str, Any]:
    """Return the URL of one broker's registry, and confluent-kafka's client for it. This blocks.

    `connection` has librdkafka's settings. A login or TLS files in `settings` take precedence.
    """
    from confluent_kafka.schema_registry import SchemaRegistryClient

    security = security_of(connection)
    address = address_of(connection, security)
    client = SchemaRegistryClient({**settings, "url": address.url})

    def log_in(request: Any) -> Any:
        if not address.needs_login or "authorization" in request.headers:
            return request
        if callable(security.token):
            request.headers["authorization"] = f"Bearer {security.token()}"
        elif security.user is not None:
            login = base64.b64encode(f"{security.user}:{security.password}".encode())
            request.headers["authorization"] = f"Basic {login.decode()}"
        return request

    # Replace the client's HTTP session, because its settings can neither pass a TLS context nor
    # ignore `http_proxy`. For a cluster on loopback, such a proxy would receive the password, and
    # could not reach the cluster.
    rest = client._rest_client
    has_own_tls = any(name.startswith("ssl.") for name in settings)
    rest.session.close()
    rest.session = type(rest.session)(  # a client of httpx or httpx2
        verify=rest.verify if has_own_tls else security.ssl_context() or rest.verify,
        auth=rest.auth or log_in,
        proxy=rest.proxy,
        timeout=rest.timeout,
        trust_env=False,
    )
    return address.url, client


def address_of(connection: Mapping[str, Any], security: Security) -> RegistryAddress:
    """Find the address of the cluster's schema registry.

    This blocks. Raises NoRegistryError if the brokers report that they have no registry.
    """
    with admin_of(connection, security) as admin:
        return find_registry(admin.cluster)


def cluster_id_of(connection: Mapping[str, Any]) -> str | None:
    """Return the id of the cluster that librdkafka's settings name.

    This blocks, and does not retry.
    """
    with admin_of(connection, security_of(connection)) as admin:
        return admin.cluster.metadata([]).cluster_id


def admin_of(connection: Mapping[str, Any], security: Security) -> Admin:
    """Return Ottla's own client for the cluster that librdkafka's settings name."""
    bootstrap = ",".join(
        address.strip().rpartition("://")[2]
        for address in connection["bootstrap.servers"].split(",")
    )
    return Admin(bootstrap, timeout_seconds=_ADMIN_TIMEOUT_SECONDS, security=security)


def security_of(connection: Mapping[str, Any]) -> Security:
    """Translate librdkafka's security settings.

    Raises ConfigError if only librdkafka can log in with them.
    """
    protocol = str(connection.get("security.protocol", "PLAINTEXT")).upper()
    tls = protocol.endswith("SSL") and _tls_context(connection)
    if not protocol.startswith("SASL"):
        return Security(tls=tls)
    mechanism = connection.get("sasl.mechanism") or connection.get("sasl.mechanisms", "GSSAPI")
    if mechanism == TOKEN_MECHANISM and (fetch := connection.get("oauth_cb")):
        argument = connection.get("sasl.oauthbearer.config")
        return Security(token=lambda: fetch(argument)[0], tls=tls)
    if mechanism not in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
        raise _unsupported_login_error(f"{mechanism} without a password or oauth_cb")
    user, password = connection.get("sasl.username"), connection.get("sasl.password")
    return Security(user=user, password=password, mechanism=mechanism, tls=tls)


def _tls_context(connection: Mapping[str, Any]) -> ssl.SSLContext:
    for name in ("ssl.keystore.location", "ssl.certificate.pem", "ssl.key.pem"):
        if connection.get(name):
            raise _unsupported_login_error(name)
    # For librdkafka, "probe" means the system's CA certificates.
    location = str(connection.get("ssl.ca.location") or "probe")
    if text := connection.get("ssl.ca.pem"):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=text)
    elif os.path.isdir(location):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(capath=location)
    else:
        context = client_context(None if location == "probe" else location)
    if connection.get("ssl.endpoint.identification.algorithm") == "none":
        context.check_hostname = False
    if str(connection.get("enable.ssl.certificate.verification")).lower() == "false":
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if certificate := connection.get("ssl.certificate.location"):
        password = connection.get("ssl.key.password", "")
        context.load_cert_chain(certificate, connection.get("ssl.key.location"), lambda: password)
    return context


def _unsupported_login_error(what: str) -> ConfigError:
    return ConfigError(
        f"the app cannot log in to the registry with {what}; pass the registry's url and a login "
        "as schema_registry={...} to App"
    )
