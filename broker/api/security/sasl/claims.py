"""Reads the user and the groups from the claims of a verified OAuth token. Pure.

The result is a client's `VerifiedIdentity`. Its groups are groups of users, to which ACLs can
refer. A DENY entry can apply to a group, so omitting a group could give the user more rights. A
token is therefore refused if its groups cannot be read completely.
"""

from __future__ import annotations

import re
import reprlib
from collections.abc import Iterator, Mapping
from typing import Any, Final

from broker.api.security.sasl.exchange import AuthenticationFailed, VerifiedIdentity
from broker.api.security.sasl.settings import SCOPE_CLAIM, OAuthSettings

GROUPS_MAX: Final = 1_000
"""The most groups in one claim. Entra ID sends at most 200, and Okta 100."""
_TIMESTAMP_SECONDS_MAX: Final = 253_402_300_799
"""The end of the year 9999, so that the lifetime of a session fits into its field."""
_REFUSAL_MESSAGE: Final = "Authentication failed: the token is not valid for this broker"
_EMAIL_VERIFIED_CLAIMS: Final = ("email_verified", "xms_edov")
"""The claims that report a verified email address. The first is from OpenID Connect Core, 5.1.
Entra ID sends only the second.
"""
_GOOGLE_ISSUERS: Final = ("https://accounts.google.com", "accounts.google.com")
_GOOGLE_EMAIL_SUFFIXES: Final = ("@gmail.com", "@googlemail.com", ".gserviceaccount.com")


def token_error(cause: str) -> AuthenticationFailed:
    """Return the error for a refused token. Clients do not learn the cause, because it could help
    to forge a token.
    """
    return AuthenticationFailed(_REFUSAL_MESSAGE, cause)


def sanitize_for_log(value: object) -> str:
    """Return a value of a token for a line of the log: short, and without control characters."""
    short = reprlib.Repr()
    short.maxstring, short.maxlevel = 200, 1
    return short.repr(value)[:300]


def identity_from_claims(claims: Mapping[str, Any], settings: OAuthSettings) -> VerifiedIdentity:
    """Return the user and the groups of a token, with their prefixes.

    Raises AuthenticationFailed.
    """
    name = _claim(claims, settings.name_claim)
    if name is not None and not isinstance(name, str):
        raise token_error(
            f"the claim {settings.name_claim} is {sanitize_for_log(name)}, which is not a string"
        )
    if not _is_valid_unicode_string(name) or not name:
        raise token_error(f"the token has no claim {settings.name_claim}, which names the user")
    _check_email_verified(claims, name, settings)
    prefix = settings.effective_groups_prefix
    groups = frozenset(
        prefix + group
        for path in settings.groups_claims
        for group in _groups(claims, path, settings.groups_delimiter)
        if group
    )
    expires_s = min(int(claims["exp"]), _TIMESTAMP_SECONDS_MAX) + settings.clock_skew_seconds
    return VerifiedIdentity(
        f"User:{settings.name_prefix}{name}",
        expires_timestamp_ms=expires_s * 1000,
        groups=groups,
        issued_timestamp_ms=min(int(claims.get("iat", 0)), _TIMESTAMP_SECONDS_MAX) * 1000,
    )


def lacks_email_or_phone_verification(claims: Mapping[str, Any], name_claim: str) -> bool:
    """Return whether the user's name is an email address or a phone number, and the claims do not
    state whether the provider has verified it.
    """
    is_verifiable = _is_email_claim(name_claim) or name_claim == "phone_number"
    return (is_verifiable or _name_equals_email(claims, name_claim)) and not _verification_flags(
        claims, name_claim
    )


def merge_user_info_claims(
    claims: Mapping[str, Any], user_info: Mapping[str, Any], name_claim: str
) -> dict[str, Any]:
    """Return the claims of an ID token, completed from the OpenID UserInfo response.

    A name counts as not verified if either source reports that.
    """
    merged = {**user_info, **claims}
    name = str(_claim(merged, name_claim)).lower()
    is_same_name = str(_claim(user_info, name_claim) or name).lower() == name
    for flag in (f"{name_claim}_verified", *_EMAIL_VERIFIED_CLAIMS):
        in_token, in_user_info = _claim(claims, flag), _claim(user_info, flag)
        denies = in_user_info is not None and not _is_true(in_user_info)
        completes = in_token is None and is_same_name
        merged[flag] = in_user_info if denies or completes else in_token
    return merged


def _check_email_verified(claims: Mapping[str, Any], name: str, settings: OAuthSettings) -> None:
    """Raise AuthenticationFailed if the provider has not verified the user's name as the settings
    require.
    """
    flags = _verification_flags(claims, settings.name_claim)
    for flag, value in flags.items():
        if not _is_true(value):
            raise token_error(
                f"the provider has not verified {sanitize_for_log(name)}: {flag} is false"
            )
    if not (settings.requires_verified_email and _is_email_claim(settings.name_claim)):
        return
    if not flags:
        raise token_error(
            f"the provider does not confirm {sanitize_for_log(name)}, and "
            "ottla.verified.email.required is "
            "set; let it send email_verified (Entra ID: xms_edov), or name users by sub"
        )
    # If an account's address is at a domain that Google does not host, Google verifies it only
    # once. A former employee could keep such an account after losing the mailbox.
    is_hosted = claims.get("hd") or name.lower().endswith(_GOOGLE_EMAIL_SUFFIXES)
    if claims.get("iss") in _GOOGLE_ISSUERS and not is_hosted:
        raise token_error(
            f"Google does not manage {sanitize_for_log(name)} (the claim hd is missing), and "
            "ottla.verified.email.required is set; use an account of Google Workspace"
        )


def _verification_flags(claims: Mapping[str, Any], name_claim: str) -> dict[str, Any]:
    """Return the claims that report whether the user's name is verified."""
    paths = [f"{name_claim}_verified"]
    if _name_equals_email(claims, name_claim) or (
        _is_email_claim(name_claim) and "email" not in claims
    ):
        paths += _EMAIL_VERIFIED_CLAIMS
    return {path: value for path in paths if (value := _claim(claims, path)) is not None}


def _is_email_claim(name_claim: str) -> bool:
    """Return whether the claim is `email`, also with a namespace as in
    ``https://example.com/email``.
    """
    return re.split("[./:]", name_claim)[-1] == "email"


def _name_equals_email(claims: Mapping[str, Any], name_claim: str) -> bool:
    """Return whether the user's name equals the claim email.

    This never applies to sub, which the provider itself assigns.
    """
    email, name = claims.get("email"), _claim(claims, name_claim)
    return name_claim != "sub" and isinstance(email, str) and email.lower() == str(name).lower()


def _is_true(value: object) -> bool:
    """Return whether a claim is true. Some providers send a string or a number in place of a
    boolean.
    """
    return value in (True, "true", "True", "TRUE", "1")


def check_scopes(claims: Mapping[str, Any], settings: OAuthSettings) -> None:
    """Raise AuthenticationFailed unless the token has every required scope.

    Scopes are one string with spaces (RFC 9068), or a list. Entra ID and Okta call the claim scp.
    """
    scope_claim = _claim(claims, settings.scope_claim)
    if scope_claim is None and settings.scope_claim == SCOPE_CLAIM:
        scope_claim = claims.get("scp")
    scopes = scope_claim.split(" ") if isinstance(scope_claim, str) else scope_claim
    for scope in settings.required_scopes:
        if not isinstance(scopes, list) or scope not in scopes:
            raise token_error(f"the token lacks the scope {scope}")


def _claim(claims: Mapping[str, Any], path: str) -> Any:
    """Return the value at `path`, in which dots lead into objects, or None if there is none.

    A claim's own name may also contain dots, as in ``https://example.com/roles``. The longest
    prefix of `path` that exists as a claim is therefore tried first.
    """
    if path in claims:
        return claims[path]
    name = path
    while name := name.rpartition(".")[0]:
        inner = claims.get(name)
        if isinstance(inner, dict):
            value = _claim(inner, path.removeprefix(f"{name}."))
            if value is not None:
                return value
    return None


def _groups(claims: Mapping[str, Any], path: str, delimiter: str | None) -> Iterator[str]:
    """Yield the groups in the claim at `path`.

    Raises AuthenticationFailed if they cannot all be read.
    """
    groups = _claim(claims, path)
    if _is_claim_stored_elsewhere(claims, path):
        raise token_error(
            f"the identity provider left the claim {path} out of the token, as Entra ID does for a "
            "user with many groups; let it send only the groups of this application, or use roles"
        )
    if groups is None:
        return
    if isinstance(groups, str):  # some providers send a single group without a list
        groups = [group.strip() for group in groups.split(delimiter)] if delimiter else [groups]
    if isinstance(groups, list) and len(groups) > GROUPS_MAX:
        raise token_error(f"the claim {path} has more than {GROUPS_MAX} groups")
    if not isinstance(groups, list) or not all(
        _is_valid_unicode_string(group) or type(group) is int for group in groups
    ):
        raise token_error(f"the claim {path} is neither a group nor a list of groups")
    yield from map(str, groups)


def _is_claim_stored_elsewhere(claims: Mapping[str, Any], path: str) -> bool:
    """Return whether the token only refers to another source of the claim (OpenID Connect Core,
    5.6.2).
    """
    elsewhere = claims.get("_claim_names")
    if isinstance(elsewhere, dict) and any(f"{path}.".startswith(f"{name}.") for name in elsewhere):
        return True
    return path == "groups" and path not in claims and claims.get("hasgroups") in (True, "true")


def _is_valid_unicode_string(value: object) -> bool:
    """Return whether the value is a valid string.

    JSON can contain half of a surrogate pair, which no record or message can store.
    """
    return isinstance(value, str) and value.encode(errors="replace").decode() == value
