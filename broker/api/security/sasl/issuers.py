"""Loads and validates the settings of the OAuth issuers whose tokens a listener accepts.

The settings of the listener describe the first issuer. Each further issuer has a file that uses the
same setting names. Every issuer has its own keys, so that none can sign for another.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import combinations
from typing import Final
from urllib.parse import urlsplit

from broker.api.security.sasl.settings import OAuthSettings, is_file
from broker.ports.addresses import is_loopback
from broker.settings.declared import values
from broker.settings.loading import load, override_with_values
from ottla.client.security import client_context
from ottla.core.errors import ConfigError
from ottla.core.text.text_files import read_text_file
lazy from broker.api.security.sasl.key_sets import read_keys

_JWKS_URL_SETTING: Final = "sasl.oauthbearer.jwks.endpoint.url"
_ISSUER_SETTING: Final = "sasl.oauthbearer.expected.issuer"
_ISSUER_FILES_SETTING: Final = "ottla.oauthbearer.issuer.files"
_NAME_PREFIX_SETTING: Final = "ottla.oauthbearer.name.prefix"
_GROUPS_PREFIX_SETTING: Final = "ottla.oauthbearer.groups.prefix"
_UNSECURED_SETTING: Final = "sasl.oauthbearer.allow.unsecured.tokens"


def load_issuer_settings(settings: OAuthSettings) -> list[OAuthSettings]:
    """Return the settings of each issuer, beginning with those of the listener.

    Reads the issuers' files, and raises ConfigError if they are invalid.
    """
    issuers = [settings, *(_read_issuer_file(path, settings) for path in settings.issuer_files)]
    for issuer, other in combinations(issuers, 2):
        if issuer.issuer == other.issuer:
            raise ConfigError(
                f"{_ISSUER_FILES_SETTING}: the issuer {issuer.issuer} is named twice; remove one"
            )
    return issuers


def _read_issuer_file(path: str, first: OAuthSettings) -> OAuthSettings:
    """Read the settings of an additional issuer from its file.

    A setting that the file lacks has the value of the first issuer, with two exceptions. The
    certificate authority is not inherited, and the file's own name prefix also applies to its
    groups.
    """
    try:
        loaded = load(OAuthSettings, text=read_text_file(path), file_name=path)
    except ConfigError as error:
        raise ConfigError(f"{_ISSUER_FILES_SETTING}: {error}") from None
    overrides = {
        name: value for name, value in values(loaded.settings).items() if name in loaded.sources
    }
    for name, where in loaded.sources.items():
        if name in (_ISSUER_FILES_SETTING, _UNSECURED_SETTING) or name not in overrides:
            raise ConfigError(f"{where}: {name} belongs in the settings of the node")
    for name in (_ISSUER_SETTING, _JWKS_URL_SETTING):
        if not overrides.get(name):
            raise ConfigError(
                f"{_ISSUER_FILES_SETTING}: {path} lacks {name}; each issuer needs its own"
            )
    inherited = replace(first, jwks_ca_file=None, issuer_files=(), allow_unsecured=False)
    if _NAME_PREFIX_SETTING in overrides:
        inherited = replace(inherited, groups_prefix=None)
    return override_with_values(inherited, overrides)


def check_oauth_settings(
    settings: OAuthSettings, listener: str, *, is_open: bool, reads_files: bool = True
) -> list[str]:
    """Raise ConfigError for settings that cannot work, and return warnings for dangerous ones.

    `is_open` says whether other machines can reach the listener. Key set URLs are not contacted,
    since the identity provider may start later.
    """
    warnings = []
    if settings.allow_unsecured:
        if is_open:
            raise ConfigError(
                f"{_UNSECURED_SETTING}: other machines can reach listener {listener}, and each of "
                "them could be any user; remove this setting"
            )
        warnings.append(
            f"listener {listener} believes every token: whoever reaches it can be any user"
        )
    elif not settings.keys_source:
        raise ConfigError(
            f"listener {listener} offers OAUTHBEARER: set {_JWKS_URL_SETTING} to the address of "
            "the public keys of your identity provider"
        )
    issuers = load_issuer_settings(settings) if reads_files else [settings]
    for issuer in issuers:
        _check_claim_settings(issuer)
        if issuer.keys_source:
            _check_issuer_and_audience(issuer, listener)
        if issuer.keys_source and reads_files:
            warnings += _check_key_source_settings(issuer.keys_source, issuer.jwks_ca_file)
    for issuer, other in combinations(issuers, 2):
        if issuer.keys_source != other.keys_source and (
            shared := _overlapping_prefix_settings(issuer, other)
        ):
            warnings.append(
                f"the issuers {issuer.issuer} and {other.issuer} can name each other's users or "
                f"groups; give each a different {' and '.join(shared)}, unless they have the same "
                "users"
            )
    return warnings


def _overlapping_prefix_settings(issuer: OAuthSettings, other: OAuthSettings) -> list[str]:
    """Return the prefix settings whose values do not separate the two issuers.

    Prefixes overlap if they are equal, or if one begins with the other. One issuer can then issue
    tokens for the other's users. An empty prefix overlaps every prefix, but is taken as intended
    and not reported, unless both issuers have it.
    """
    pairs = {_NAME_PREFIX_SETTING: sorted((issuer.name_prefix, other.name_prefix))}
    is_set = issuer.groups_prefix is not None or other.groups_prefix is not None
    if is_set and issuer.groups_claims and other.groups_claims:
        pairs[_GROUPS_PREFIX_SETTING] = sorted(
            (issuer.effective_groups_prefix, other.effective_groups_prefix)
        )
    return [name for name, (a, b) in pairs.items() if a == b or (a and b.startswith(a))]


def _check_claim_settings(settings: OAuthSettings) -> None:
    for path in settings.groups_claims:
        if path.startswith(("$.", "$[")):
            raise ConfigError(
                f"ottla.oauthbearer.groups.claim.names: '{path}' is a JSONPath; write only the "
                "names, with dots between them, as in realm_access.roles"
            )
    for scope in settings.required_scopes:
        if " " in scope:
            raise ConfigError(
                f"ottla.oauthbearer.required.scopes: '{scope}' is no scope; separate scopes by "
                "commas"
            )


def _check_issuer_and_audience(settings: OAuthSettings, listener: str) -> None:
    for name, value in (("issuer", settings.issuer), ("audience", settings.audience)):
        if not value:
            raise ConfigError(
                f"listener {listener} offers OAUTHBEARER: set sasl.oauthbearer.expected.{name}, or "
                "tokens for other services would be valid here"
            )
    if ",https://" in (settings.issuer or "").replace(" ", ""):
        raise ConfigError(
            f"{_ISSUER_SETTING} names one issuer; add the others with {_ISSUER_FILES_SETTING}"
        )


def _check_key_source_settings(source: str, authority: str | None) -> list[str]:
    if authority:
        try:
            client_context(authority)
        except OSError as error:
            raise ConfigError(
                f"ottla.oauthbearer.jwks.ca.location: cannot use {authority}: {error}; name a PEM "
                "file with the certificates of authorities"
            ) from None
    if is_file(source):
        try:
            read_keys(source)
        except (OSError, ValueError) as error:
            raise ConfigError(f"{_JWKS_URL_SETTING}: cannot use {source}: {error}") from None
        return []
    url = urlsplit(source)
    if url.username is not None or not url.hostname:
        # The value is not repeated here, since it may contain a password.
        raise ConfigError(
            f"{_JWKS_URL_SETTING}: expected https://host/path, without a user or a password"
        )
    if url.scheme == "http" and not is_loopback(url.hostname):
        return [
            f"{_JWKS_URL_SETTING}: {source} is not encrypted: whoever can change the keys on the "
            "way can be any user; use https"
        ]
    return []
