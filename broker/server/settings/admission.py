"""Judges whom a node's settings admit: everyone, more clients than intended, or nobody.

The functions read only the settings. None of the settings that they read can change while a node
runs, so a check at the start is enough.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from broker.api.network.settings import ClientListener
from broker.ports.addresses import is_loopback
from broker.server.settings import NodeSettings
from broker.server.settings.exposure import decide_web_access_policy, is_reached_by_others
from ottla.core.errors import ConfigError
from storage.process.setting_fields import LISTENER_PREFIX

_CLIENT_AUTH_SETTING: Final = "ssl.client.auth"
_OVERRIDE_TEXT: Final = "or set allow.plaintext=true if all of them may be trusted"


def is_listener_reached_by_others(settings: NodeSettings, listener: ClientListener) -> bool:
    """Whether other machines can reach the listener, directly or through a trusted proxy."""
    overrides = settings.listener_overrides.get(listener.bound.name, {})
    has_proxies = bool(settings.network.proxies.networks(overrides))
    return has_proxies or not is_loopback(listener.bound.address.host)


def open_listener_faults(settings: NodeSettings) -> Iterator[str]:
    """Yield a text for each listener on which strangers may do everything, despite TLS or a login.

    A listener with neither of them has its own check, as plaintext.
    """
    if settings.access.has_authorizer:
        return
    for listener in settings.client_listeners():
        bound = listener.bound
        where = f"listener {bound.name} on {bound.address}"
        if listener.requires_certificate:
            continue
        if bound.uses_tls and not bound.uses_sasl and not is_loopback(bound.address.host):
            yield (
                f"{where} encrypts, but has neither a login nor an authorizer: all who reach it "
                "can read, write and delete every topic; use SASL_SSL, set "
                "ssl.client.auth=required and ssl.ca.location, set authorizer.class.name"
            )
        elif listener.accepts_tokens and is_listener_reached_by_others(settings, listener):
            yield (
                f"{where} accepts the tokens of an identity provider, but has no authorizer: all "
                "users of the provider can read, write and delete every topic; set "
                "authorizer.class.name"
            )


def check_open_listeners(settings: NodeSettings) -> list[str]:
    """Raise ConfigError for a listener that is open to strangers, unless allow.plaintext is set.

    Returns a warning for each such listener that is allowed.
    """
    faults = list(open_listener_faults(settings))
    if faults and not settings.addresses.allow_plaintext:
        raise ConfigError(f"{faults[0]}, {_OVERRIDE_TEXT}")
    return faults


def check_provider_logins_over_http(settings: NodeSettings) -> None:
    """Raise ConfigError if every user of an identity provider may do everything over HTTP."""
    http = settings.addresses.http()
    if http is None or settings.access.has_authorizer or settings.addresses.allow_plaintext:
        return
    policy = decide_web_access_policy(settings)
    if policy.closed or not is_reached_by_others(settings, http.host):
        return
    if settings.web.sign_on.issuer or any(
        listener.accepts_tokens and not listener.requires_certificate
        for listener in settings.client_listeners()
        if listener.bound.name == policy.listener_name
    ):
        raise ConfigError(
            f"http.listener on {http} accepts the logins of an identity provider, but has no "
            "authorizer: all users of the provider can read, write and delete every topic; set "
            f"authorizer.class.name, {_OVERRIDE_TEXT}"
        )


def ignored_client_auth_settings(settings: NodeSettings) -> list[str]:
    """Return the name of its own ssl.client.auth for each listener that ignores the general one.

    As in Kafka, those are the SASL_SSL listeners (KIP-684).
    """
    if settings.client_tls.client_auth == "none":
        return []
    return [
        f"{LISTENER_PREFIX}{bound.name.lower()}.{_CLIENT_AUTH_SETTING}"
        for bound in settings.addresses.client_listeners()
        if bound.uses_tls and bound.uses_sasl
        if _CLIENT_AUTH_SETTING not in settings.listener_overrides.get(bound.name, {})
    ]


def check_client_auth(settings: NodeSettings) -> list[str]:
    """Warn of listeners that ignore ssl.client.auth.

    Raises ConfigError if it requires certificates, applies to no listener, and no listener has a
    value of its own. The operator then relies on a check that nothing makes.
    """
    own_names = ignored_client_auth_settings(settings)
    if not own_names:
        return []
    value = settings.client_tls.client_auth
    text = (
        f"{_CLIENT_AUTH_SETTING}={value} has no effect on SASL_SSL listeners; set "
        f"{' and '.join(own_names)} to {value} to ask their clients for a certificate, or to none "
        "if a login is enough"
    )
    tls_listener_count = sum(bound.uses_tls for bound in settings.addresses.client_listeners())
    if value == "required" and len(own_names) == tls_listener_count:
        raise ConfigError(text)
    return [text]


def shared_name_warnings(settings: NodeSettings) -> list[str]:
    """Warn if a user of an identity provider can have the name of a super user with a certificate.

    A broker cannot know which names have a certificate, so it cannot refuse such a token.
    """
    listeners = settings.client_listeners()
    has_certificate_users = any(
        listener.asks_for_certificate and not listener.bound.uses_sasl for listener in listeners
    )
    has_named_super_user = any(
        principal.startswith("User:") for principal in settings.access.super_principals()
    )
    return [
        f"listener {listener.bound.name}: a user of the identity provider has the rights of the "
        "certificate with the same name, super users included; set ottla.oauthbearer.name.prefix"
        for listener in listeners
        if has_certificate_users and has_named_super_user
        if listener.accepts_tokens and not listener.sasl.oauth.name_prefix
    ]


def admits_only_passwords(settings: NodeSettings) -> bool:
    """Whether this node is a broker that admits nobody while the cluster has no password."""
    if not settings.identity.is_broker or settings.web.sign_on.issuer:
        return False
    return all(
        listener.bound.uses_sasl and not listener.accepts_tokens
        for listener in settings.client_listeners()
    )


def require_first_user(settings: NodeSettings, *, has_first_user: bool) -> None:
    """Raise ConfigError if this node would create a cluster to which nobody can log in."""
    if not has_first_user and admits_only_passwords(settings):
        raise ConfigError(
            "every listener asks for a password, so a new cluster needs a user; pass --add-user "
            "NAME and --password-file FILE to every controller, or set OTTLA_ADD_USER and "
            "OTTLA_ADD_USER_PASSWORD_FILE"
        )
