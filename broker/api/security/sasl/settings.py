"""The SASL settings of client listeners."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from ottla.core.configs.config_spec import INT_MAX
from storage.process.setting_fields import NEEDS_OAUTH_LISTENER, NO_PREREQUISITE, section, setting

MECHANISMS: Final = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER")
SCOPE_CLAIM: Final = "scope"


@dataclass(frozen=True, slots=True)
class OAuthSettings:
    """Which tokens the mechanism OAUTHBEARER accepts."""

    keys_source: str | None = setting(
        "sasl.oauthbearer.jwks.endpoint.url",
        None,
        "The address of the public keys that sign tokens, a JSON Web Key Set: https://…, or the "
        "path of a file.",
        per_listener=True,
    )
    jwks_ca_file: str | None = setting(
        "ottla.oauthbearer.jwks.ca.location",
        None,
        "A PEM file with the authorities that the broker trusts when it reads the keys over "
        "HTTPS. Without a value: those of the machine.",
        per_listener=True,
    )
    issuer: str | None = setting(
        "sasl.oauthbearer.expected.issuer",
        None,
        "The issuer (iss) that a token must have.",
        per_listener=True,
    )
    audience: tuple[str, ...] = setting(
        "sasl.oauthbearer.expected.audience",
        (),
        "The audiences (aud), one of which a token must have.",
        per_listener=True,
    )
    name_claim: str = setting(
        "sasl.oauthbearer.sub.claim.name",
        "sub",
        "The claim of a token that names the user.",
        per_listener=True,
    )
    requires_verified_email: bool = setting(
        "ottla.verified.email.required",
        False,
        "If the claim email names users, refuse an address unless the provider reports it as "
        "verified. This applies to tokens and to single sign-on.",
        per_listener=True,
        needs=NO_PREREQUISITE,
    )
    name_prefix: str = setting(
        "ottla.oauthbearer.name.prefix",
        "",
        "What is put before the names of the users and groups of tokens. With sso:, the provider's "
        "admin is User:sso:admin.",
        per_listener=True,
    )
    groups_claims: tuple[str, ...] = setting(
        "ottla.oauthbearer.groups.claim.names",
        (),
        "The claims of a token that name the user's groups. Dots lead into nested claims: "
        "realm_access.roles.",
        per_listener=True,
    )
    groups_delimiter: str | None = setting(
        "ottla.oauthbearer.groups.delimiter",
        None,
        "What separates the groups in a claim that is one string. Without a value, such a claim is "
        "one group.",
        per_listener=True,
    )
    groups_prefix: str | None = setting(
        "ottla.oauthbearer.groups.prefix",
        None,
        "What is put before the names of groups. Without a value: ottla.oauthbearer.name.prefix.",
        per_listener=True,
    )
    required_scopes: tuple[str, ...] = setting(
        "ottla.oauthbearer.required.scopes",
        (),
        "The scopes, all of which a token must have.",
        per_listener=True,
    )
    scope_claim: str = setting(
        "sasl.oauthbearer.scope.claim.name",
        SCOPE_CLAIM,
        "The claim of a token that lists its scopes. With the default, a token without that claim "
        "may have them in scp.",
        per_listener=True,
    )
    issuer_files: tuple[str, ...] = setting(
        "ottla.oauthbearer.issuer.files",
        (),
        "Further issuers whose tokens are accepted: one TOML file for each, with its issuer, the "
        "address of its keys, and the settings of tokens in which it differs.",
        per_listener=True,
    )
    clock_skew_seconds: int = setting(
        "sasl.oauthbearer.clock.skew.seconds",
        30,
        "How far the clocks of the broker and of the issuer may differ.",
        minimum=0,
        maximum=INT_MAX,
        per_listener=True,
    )
    refresh_ms: int = setting(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        3_600_000,
        "How often the broker reads the keys. It also does so when a token names an unknown key.",
        minimum=1_000,
        per_listener=True,
    )
    retry_ms_min: int = setting(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        100,
        "The pause after the first failed attempt to read the keys. It doubles each time.",
        minimum=1,
        per_listener=True,
    )
    retry_ms_max: int = setting(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        10_000,
        "The longest pause between two attempts to read the keys.",
        minimum=1,
        per_listener=True,
    )
    allow_unsecured: bool = setting(
        "sasl.oauthbearer.allow.unsecured.tokens",
        False,
        "Accept tokens without a signature, by which anyone can be any user. Only for tests, and "
        "only on loopback.",
        per_listener=True,
    )

    @property
    def effective_groups_prefix(self) -> str:
        return self.name_prefix if self.groups_prefix is None else self.groups_prefix


@dataclass(frozen=True, slots=True)
class SaslSettings:
    """How clients authenticate on listeners that have the protocol SASL_SSL or SASL_PLAINTEXT."""

    mechanisms: tuple[str, ...] = setting(
        "sasl.enabled.mechanisms",
        ("SCRAM-SHA-512", "SCRAM-SHA-256"),
        "The mechanisms by which clients may authenticate. PLAIN sends the password itself, so it "
        "belongs on listeners with TLS.",
        choices=MECHANISMS,
        per_listener=True,
    )
    reauth_ms_max: int = setting(
        "connections.max.reauth.ms",
        0,
        "After this time, a client has to authenticate again. Clients do so by themselves. 0: they "
        "need not.",
        minimum=0,
        per_listener=True,
    )
    failure_delay_ms: int = setting(
        "connection.failed.authentication.delay.ms",
        100,
        "How long the response to a failed authentication is held back.",
        minimum=0,
        maximum=INT_MAX,
        per_listener=True,
    )
    receive_bytes_max: int = setting(
        "sasl.server.max.receive.size",
        524_288,
        "The largest request of a client that has not authenticated.",
        minimum=1,
        per_listener=True,
    )
    oauth: OAuthSettings = section(needs=NEEDS_OAUTH_LISTENER, default=OAuthSettings)


def is_file(source: str) -> bool:
    """Whether `source` is a path or a file: address."""
    return urlsplit(source).scheme not in ("http", "https")
