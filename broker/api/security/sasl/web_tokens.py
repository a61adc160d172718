"""Reads a JSON Web Token (RFC 7519), and checks its registered claims. Pure.

joserfc checks only the signature (key_sets.py). Its parser refuses tokens that a listener accepts:
those with padding, with a certificate in the header, or with a time as a string.

A token that is not valid raises AuthenticationFailed.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from joserfc.util import urlsafe_b64decode

from broker.api.security.sasl.claims import sanitize_for_log, token_error
from broker.api.security.sasl.exchange import AuthenticationFailed
from broker.api.security.sasl.settings import OAuthSettings


@dataclass(frozen=True, slots=True)
class WebToken:
    """A well-formed token. Neither its signature nor its claims are checked."""

    algorithm: object
    key_id: str | None
    claims: dict[str, Any]
    signed: bytes
    """The bytes that the signature covers: the encoded header and payload."""
    signature: bytes


def parse_token(text: str) -> WebToken:
    parts = text.encode().split(b".")
    if len(parts) != 3:
        raise _malformed_error("it does not have three parts")
    encoded_header, payload, signature = parts
    header = _decode_json_object(encoded_header, "header")
    if not isinstance(header.get("kid", ""), str):
        raise _malformed_error("its key id is not a string")
    if header.get("b64") is False:
        raise _malformed_error("its payload is not encoded")
    if "crit" in header:
        names = header["crit"]  # b64 (RFC 7797) is the only known extension
        is_known = isinstance(names, list) and names and all(name == "b64" for name in names)
        if not is_known or "b64" not in header:
            raise _malformed_error(f"it has the critical extensions {sanitize_for_log(names)}")
    return WebToken(
        algorithm=header.get("alg"),
        key_id=header.get("kid"),
        claims=_decode_json_object(payload, "payload"),
        signed=encoded_header + b"." + payload,
        signature=_decode_base64url(signature, "signature"),
    )


def check_unsigned_token_claims(
    claims: Mapping[str, Any], settings: OAuthSettings, now_s: float
) -> None:
    """Check the claims of a token without a signature."""
    _require_claims(claims, "exp")
    _check_times(claims, ("nbf",), now_s, settings.clock_skew_seconds)


def check_signed_token_claims(
    claims: Mapping[str, Any], settings: OAuthSettings, now_s: float
) -> None:
    """Check the claims of a token whose signature is right."""
    _require_claims(claims, "exp", "iat", "iss", "aud")
    _check_times(claims, ("iat", "nbf"), now_s, settings.clock_skew_seconds)
    if claims["iss"] != settings.issuer:
        raise wrong_issuer_error(claims["iss"], [settings.issuer])
    _check_audience(claims["aud"], settings.audience)
    for name in ("sub", "jti"):
        if not isinstance(claims.get(name, ""), str):
            raise token_error(
                f"the claim {name} is {sanitize_for_log(claims[name])}, which is not a string"
            )


def wrong_issuer_error(found: object, expected: Iterable[str | None]) -> AuthenticationFailed:
    expected_text = " or ".join(map(repr, expected))
    return token_error(
        f"the token has another issuer: {sanitize_for_log(found)}, expected {expected_text}"
    )


def _require_claims(claims: Mapping[str, Any], *names: str) -> None:
    for name in names:
        if claims.get(name) is None:
            raise token_error(f"the token lacks a claim: {name}")


def _check_times(
    claims: Mapping[str, Any], starts: Iterable[str], now_s: float, skew_s: float
) -> None:
    """Check that the token has not expired, and that no claim named in `starts` is in the
    future.
    """
    if any(name in claims and _time_claim(claims, name) > now_s + skew_s for name in starts):
        raise token_error("the token is not valid yet; compare the clocks")
    if _time_claim(claims, "exp") <= now_s - skew_s:
        raise token_error("the token has expired")


def _time_claim(claims: Mapping[str, Any], name: str) -> int:
    try:
        return int(claims[name])
    except ValueError, TypeError, OverflowError:
        raise _malformed_error(f"the claim {name} is not a number") from None


def _check_audience(found: object, expected: tuple[str, ...]) -> None:
    if not found:
        raise token_error("the token lacks a claim: aud")
    names = found if isinstance(found, list) else [found]
    if not all(isinstance(name, str) for name in names) or set(names).isdisjoint(expected):
        expected_text = " or ".join(map(repr, expected))
        raise token_error(
            f"the token is for another audience: {sanitize_for_log(found)}, expected "
            f"{expected_text}"
        )


def _decode_json_object(part: bytes, name: str) -> dict[str, Any]:
    data = _decode_base64url(part, name)
    try:
        parsed = json.loads(data)
    except ValueError, RecursionError:
        parsed = None
    if not isinstance(parsed, dict):
        raise _malformed_error(f"its {name} is not a JSON object")
    return parsed


def _decode_base64url(part: bytes, name: str) -> bytes:
    bare = part.rstrip(b"=")
    if len(part) - len(bare) not in (0, -len(bare) % 4):
        raise _malformed_error(f"its {name} has wrong padding")
    try:
        return urlsafe_b64decode(bare)
    except ValueError:
        raise _malformed_error(f"its {name} is not in base64url") from None


def _malformed_error(detail: str) -> AuthenticationFailed:
    return token_error(f"the token is malformed: {detail}")
