"""Builds a link from an administrator's request, and describes a link without its secrets.

A link's definition has the source's addresses, the credentials, and the patterns that select topics
and groups. The module does no I/O.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final, get_args

from controller.metadata.mirror_state import MirrorLink, MirrorSourceCredentials
from ottla.client.connections.cluster import parse_bootstrap
from ottla.client.security import PASSWORD_MECHANISM, TOKEN_MECHANISM, Mechanism
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.protocol.calls.mirror import Link, LinkRequest, LoginChange, SourceSecurity

ADDRESSES_MAX: Final = 32
PATTERNS_MAX: Final = 1_000
_PATTERN_FIELDS: Final = ("topics", "excluded_topics", "groups", "excluded_groups")
_OPTION_FIELDS: Final = (
    *_PATTERN_FIELDS,
    "bytes_per_second",
    "syncs_groups",
    "syncs_rights",
    "syncs_schemas",
)
_PEM_CERTIFICATE_PATTERN: Final = re.compile(
    r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----"
)


def describe_link(link: MirrorLink) -> Link:
    choices = {name: getattr(link, name) for name in _OPTION_FIELDS}
    choices.update(topics=link.topics or ("*",), groups=link.groups or ("*",))
    return Link(
        name=link.name,
        bootstrap=",".join(link.bootstrap),
        source_cluster_id=link.source_cluster_id,
        tls=link.security.is_tls,
        mechanism=link.security.mechanism,
        user=link.security.user,
        is_paused=link.is_paused,
        **choices,
    )


def new_link(request: LinkRequest) -> MirrorLink:
    """Return a link that does not know its source's cluster id yet. Raises INVALID_REQUEST."""
    empty = MirrorLink(request.name, (), "")
    return changed_link(empty, replace(request, bootstrap=request.bootstrap or ""))


def changed_link(stored: MirrorLink, request: LinkRequest) -> MirrorLink:
    """Return the stored link with the request's changes.

    Raises INVALID_REQUEST, whose message never quotes a credential.
    """
    changed_options = {
        name: value for name in _OPTION_FIELDS if (value := getattr(request, name)) is not None
    }
    link = replace(stored, **changed_options)
    if not 0 <= link.bytes_per_second < 1 << 63:
        raise _invalid_request(
            "the rate limit is out of range: give bytes per second, or 0 for no limit"
        )
    if sum(len(getattr(link, name)) for name in _PATTERN_FIELDS) > PATTERNS_MAX:
        raise _invalid_request(f"a mirror has at most {PATTERNS_MAX} patterns: combine some with *")
    if request.bootstrap is not None:
        link = replace(link, bootstrap=_parse_addresses(request.bootstrap))
    security = (
        stored.security if request.security is None else _to_mirror_security(request.security)
    )
    if request.login is not None:
        security = _with_login(security, request.login)
        if security.mechanism and request.secret is None:
            # The stored password is not reused. By switching to SASL PLAIN or to another
            # certificate authority, whoever changes the link could capture it.
            raise _invalid_request(
                "another login or encryption needs the password again: add --from-password-file"
            )
    keeps_secret = security.key_pem or (security.mechanism and request.secret is None)
    if request.security is None and keeps_secret and set(link.bootstrap) - set(stored.bootstrap):
        # Otherwise an administrator could point the link at their own server, and capture the
        # password.
        option = "--from-config" if security.key_pem else "--from-password-file"
        raise _invalid_request(
            f"stored credentials are never used for a new address: give them again, with {option}"
        )
    if request.secret is not None:
        security = _with_secret(security, request.secret)
    if security != stored.security:
        _check_security(security)
    return replace(link, security=security)


def _parse_addresses(text: str) -> tuple[str, ...]:
    if "@" in text:
        raise _invalid_request("an address has no user or password: use --from-user")
    try:
        addresses = tuple(dict.fromkeys(map(str, parse_bootstrap(text))))
    except ConfigError as error:
        raise _invalid_request(str(error)) from None
    except ValueError:
        raise _invalid_request("a port of the source is too long") from None
    if len(addresses) > ADDRESSES_MAX or not all(map(str.isprintable, addresses)):
        raise _invalid_request(
            f"name at most {ADDRESSES_MAX} of the source's brokers, as host:port"
        )
    return addresses


def _to_mirror_security(requested: SourceSecurity) -> MirrorSourceCredentials:
    key = requested.tls_key or requested.tls_cert
    if key and not (requested.tls_cert and "PRIVATE KEY-----" in key):
        raise _invalid_request(
            "a client certificate and its key belong together, both as text in PEM"
        )
    security = MirrorSourceCredentials(
        is_tls=requested.tls or bool(requested.tls_ca or requested.tls_cert),
        ca_pem=_extract_certificates(requested.tls_ca, "authority"),
        certificate_pem=_extract_certificates(requested.tls_cert, "client certificate"),
        key_pem=key,
        mechanism=requested.mechanism,
        user=requested.user,
        checks_hostname=requested.checks_hostname,
    )
    return _with_secret(security, requested.secret)


def _with_login(stored: MirrorSourceCredentials, change: LoginChange) -> MirrorSourceCredentials:
    """Apply a change of the login or the encryption. The result has no password or token."""
    security = replace(stored, password="", token="")
    if change.tls is False:
        if change.tls_ca:
            raise _invalid_request("an authority needs TLS: leave out --no-from-tls")
        security = MirrorSourceCredentials(mechanism=stored.mechanism, user=stored.user)
    elif change.tls_ca is not None:
        security = replace(
            security, is_tls=True, ca_pem=_extract_certificates(change.tls_ca, "authority")
        )
    elif change.tls:
        security = replace(security, is_tls=True)
    if change.user is not None:
        mechanism = stored.mechanism if stored.user else PASSWORD_MECHANISM
        security = replace(security, user=change.user, mechanism=mechanism if change.user else "")
    return replace(security, mechanism=change.mechanism or security.mechanism)


def _extract_certificates(text: str, what: str) -> str:
    """Return the certificates in `text`, and drop any private key.

    Only the field `key_pem` is treated as a secret, so a key in another field could be revealed.
    """
    certificates = _PEM_CERTIFICATE_PATTERN.findall(text)
    if text and not certificates:
        raise _invalid_request(f"the {what} must be text in PEM: brokers read no file for a mirror")
    return "".join(f"{certificate}\n" for certificate in certificates)


def _with_secret(security: MirrorSourceCredentials, secret: str) -> MirrorSourceCredentials:
    if security.mechanism == TOKEN_MECHANISM:
        return replace(security, token=secret)
    return replace(security, password=secret)


def _check_security(security: MirrorSourceCredentials) -> None:
    if not (security.mechanism or security.user or security.password):
        return
    if security.mechanism not in get_args(Mechanism):
        mechanisms = ", ".join(get_args(Mechanism))
        raise _invalid_request(
            f"a login at the source needs one of the SASL mechanisms {mechanisms}"
        )
    if security.mechanism == TOKEN_MECHANISM:
        if security.user or not security.token:
            raise _invalid_request(f"{TOKEN_MECHANISM} needs a token, and no user")
    elif not (security.user and security.password):
        raise _invalid_request(f"{security.mechanism} needs a user and a password")


def _invalid_request(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, message)
