"""Decides whether the web console and the HTTP API are served, and if they need TLS and a login.

The HTTP listener has no security settings of its own for this. It follows one of the broker's Kafka
client listeners: the one in `http.client.listener.name`, or else the most secure one.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from urllib.parse import urlsplit

from broker.api.network.settings import ClientListener
from broker.ports.addresses import is_loopback
from broker.server.settings import NodeSettings
from broker.settings.node import WebSettings
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.protocol.extensions.registry_address import LOGIN, URLS
lazy from ottla.client.settings.cluster_settings import read_secret


@dataclass(frozen=True, slots=True)
class WebAccessPolicy:
    """The conditions under which the console and the HTTP API are served.

    Their users are treated like the clients of one client listener, so HTTP never grants more
    access than that listener does. The rows are the client listener's security, and the columns are
    where the HTTP listener is bound. "By name" means as the user in an optional client certificate.

        the listener has                on loopback             beyond loopback
        no authentication               anonymous               closed
        SASL without TLS                login                   closed
        SASL with TLS                   login                   TLS and login
        TLS, certificates requested     anonymous, or by name   TLS and a certificate
        TLS, certificates required      TLS and a certificate   TLS and a certificate

    Single sign-on counts as authentication, and a trusted proxy may provide the TLS.
    """

    listener_name: str = ""
    needs_tls: bool = False
    needs_login: bool = False
    closed: str | None = None
    """The reason why the console and the API are not served, or None if they are served."""
    warnings: tuple[str, ...] = ()
    has_certificate: bool = True
    """Whether the listener has a certificate. If not, only a proxy can provide the needed TLS."""


def decide_web_access_policy(settings: NodeSettings) -> WebAccessPolicy:
    """Decide who may reach the console and the HTTP API.

    Raises ConfigError if a setting of the console cannot work.
    """
    http, web = settings.addresses.http(), settings.web
    if http is None or not settings.identity.is_broker:
        return WebAccessPolicy(closed="only brokers serve the console and the HTTP API")
    if not web.console and not web.api:
        return WebAccessPolicy(closed="http.console.enable and http.api.enable are false")
    listener = _choose_client_listener(settings.client_listeners(), web.client_listener)
    name, has_tls = listener.bound.name, listener.bound.uses_tls
    # Called only to raise ConfigError for an invalid base path.
    web.base()
    _check_advertised_url(web.advertised_url)
    has_sign_on = bool(web.sign_on.issuer)
    warnings = (*_check_proxies(web), *_check_sign_on(settings))
    if _accepts_unsigned_tokens(listener) and is_reached_by_others(settings, http.host):
        closed = (
            f"listener {name} has sasl.oauthbearer.allow.unsecured.tokens, and other machines can "
            "reach http.listener: each of them could be any user; remove that setting"
        )
        # The listener's name is passed on so that HTTPS still uses its certificate. Clients can
        # then connect and read the reason.
        return WebAccessPolicy(
            name, closed=closed, warnings=(f"no console and no HTTP API: {closed}",)
        )
    if not is_loopback(http.host) and not web.published_on_loopback:
        if (has_tls or web.trusted_proxies) and (has_sign_on or _listener_authenticates(listener)):
            return WebAccessPolicy(
                name, needs_tls=True, needs_login=True, warnings=warnings, has_certificate=has_tls
            )
        return WebAccessPolicy(
            closed="beyond loopback, the console and the HTTP API need a client listener with TLS "
            "and authentication; add one, or bind http.listener to 127.0.0.1. A proxy in "
            "http.trusted.proxies can provide the TLS"
        )
    needs_tls = listener.requires_certificate
    needs_login = needs_tls or listener.bound.uses_sasl or has_sign_on
    if not needs_login and web.trusted_proxies:
        warnings += (
            "http.trusted.proxies: anyone who passes the proxy can read and write records without "
            "a login",
        )
    if not needs_login and not is_loopback(http.host):
        warnings += (
            f"http.published.on.loopback: anyone who reaches {http} can read and write records "
            "without a login",
        )
    return WebAccessPolicy(name, needs_tls, needs_login, warnings=warnings)


class SchemaRegistryUrlBuilder:
    """Builds the URLs at which clients find this broker's schema registry."""

    def __init__(self, settings: NodeSettings) -> None:
        self._settings = settings

    @cached_property
    def _exposure(self) -> WebAccessPolicy:
        return decide_web_access_policy(self._settings)

    def entries(self) -> dict[str, str]:
        """Return the registry's URLs and whether it needs a login.

        Raises INVALID_CONFIG if the broker serves no registry.
        """
        http, web = self._settings.addresses.http(), self._settings.web
        if http is None:
            raise ProtocolError(ErrorCode.INVALID_CONFIG, "http.listener is not set")
        exposure, urls = self._exposure, []
        if exposure.closed or not web.api:
            reason = exposure.closed or "http.api.enable is false"
            raise ProtocolError(ErrorCode.INVALID_CONFIG, reason)
        if advertised := (web.advertised_url or "").strip().rstrip("/"):
            urls.append(
                advertised.replace("http:", "https:", 1) if exposure.needs_tls else advertised
            )
        if exposure.has_certificate:
            urls.append(f"{'https' if exposure.needs_tls else 'http'}://{http}{web.base()}")
        if not urls:
            reason = "it is reached only through a proxy; set http.advertised.url"
            raise ProtocolError(ErrorCode.INVALID_CONFIG, reason)
        return {URLS: ",".join(urls), LOGIN: str(exposure.needs_login).lower()}


def _check_advertised_url(url: str | None) -> None:
    if url and not re.fullmatch(r"https?://[^\s/,?#@]+(/[^\s,?#]*)?", url.strip()):
        raise ConfigError(
            "http.advertised.url has to be one URL without a user or a query, such as "
            "https://kafka.example.com:9404"
        )


def _check_proxies(web: WebSettings) -> Iterator[str]:
    for network in web.proxy_networks():
        if not network.prefixlen:
            yield (
                f"http.trusted.proxies: with {network}, every client can claim any address; list "
                "only the proxies"
            )


def _check_sign_on(settings: NodeSettings) -> Iterator[str]:
    """Check the settings of single sign-on (OpenID Connect).

    Yields warnings, and raises ConfigError.
    """
    sign_on = settings.web.sign_on
    if bool(sign_on.issuer) != bool(sign_on.client_id):
        raise ConfigError("single sign-on needs both http.oidc.issuer and http.oidc.client.id")
    if not sign_on.issuer:
        return
    if not is_secure_url(sign_on.issuer) or any(character in sign_on.issuer for character in "?#@"):
        raise ConfigError(
            "http.oidc.issuer has to be an https:// address without a user or a query; http:// is "
            "accepted only on loopback"
        )
    if "/.well-known/" in sign_on.issuer:
        raise ConfigError("http.oidc.issuer: leave out /.well-known/ and what follows it")
    if not sign_on.user_claim:
        raise ConfigError("http.oidc.user.claim is empty; name a claim, such as sub or email")
    if sign_on.client_secret_file:
        if sign_on.client_secret:
            raise ConfigError("set http.oidc.client.secret or its .file, but not both")
        warnings: list[str] = []
        try:
            read_secret(sign_on.client_secret_file, warnings.append)
        except ConfigError as error:
            raise ConfigError(f"http.oidc.client.secret.file: {error}") from None
        yield from warnings
    if sign_on.authority:
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(sign_on.authority)
        except OSError as error:
            raise ConfigError(
                f"http.oidc.ca.location: cannot read certificates in PEM from "
                f"'{sign_on.authority}': {error}"
            ) from None
    if not settings.access.has_authorizer:
        yield (
            "http.oidc.issuer: everyone who can log in at the provider may do everything; set "
            "authorizer.class.name"
        )
    elif not sign_on.user_prefix:
        yield (
            "http.oidc.user.prefix is empty: a user of the provider has the rights of the "
            "cluster's user with the same name, super users included"
        )


def is_secure_url(url: str) -> bool:
    """Whether nobody on the network can read or change what is sent to `url`."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    host = parts.hostname
    return bool(
        host and (parts.scheme == "https" or (parts.scheme == "http" and is_loopback(host)))
    )


def _choose_client_listener(listeners: list[ClientListener], name: str | None) -> ClientListener:
    """Return the listener called `name`, or the most secure one if no name is given."""
    if not name:
        return max(
            listeners,
            key=lambda listener: (
                listener.bound.uses_sasl or listener.requires_certificate,
                listener.bound.uses_tls,
                _listener_authenticates(listener),
            ),
        )
    for listener in listeners:
        if listener.bound.name == name.upper():
            return listener
    known = ", ".join(listener.bound.name for listener in listeners)
    raise ConfigError(f"http.client.listener.name: there is no listener '{name}'; choose {known}")


def is_reached_by_others(settings: NodeSettings, host: str) -> bool:
    """Whether other machines can reach the HTTP listener on `host`, directly or by a proxy."""
    web = settings.web
    has_proxy = bool(web.allowed_hosts or web.trusted_proxies)
    return has_proxy or not (is_loopback(host) or web.published_on_loopback)


def _accepts_unsigned_tokens(listener: ClientListener) -> bool:
    return listener.accepts_tokens and listener.sasl.oauth.allow_unsecured


def _listener_authenticates(listener: ClientListener) -> bool:
    return listener.bound.uses_sasl or listener.asks_for_certificate
