"""OAUTHBEARER (RFC 7628): the client shows a token of an identity provider.

    n,,^Aauth=Bearer token^Akey=value^A^A        ^A is the byte 1; pairs are optional

On success, the broker's response is empty, and the exchange returns the client's
`VerifiedIdentity`. For a token that is not valid, RFC 7628 has one more step, in which the broker
describes the error. Kafka's protocol has its own fields for errors, so that step is left out.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from broker.api.security.sasl.claims import (
    check_scopes,
    identity_from_claims,
    sanitize_for_log,
    token_error,
)
from broker.api.security.sasl.exchange import AuthenticationFailed, VerifiedIdentity
from broker.api.security.sasl.key_sets import TokenKey
from broker.api.security.sasl.settings import OAuthSettings
from broker.api.security.sasl.super_users import OwnSuperUsers
from broker.api.security.sasl.token_keys import TokenKeys
from broker.api.security.sasl.web_tokens import (
    WebToken,
    check_signed_token_claims,
    check_unsigned_token_claims,
    parse_token,
    wrong_issuer_error,
)

TOKEN_CHARACTERS_MAX: Final = 64 * 1024
KEYS_TRIED_MAX: Final = 8
"""How many keys with the token's key id and algorithm are tried. Each try blocks the event loop."""
_SEPARATOR: Final = "\x01"
_BEARER_PREFIX: Final = "bearer "


class BearerTokenValidator:
    """Validates the tokens of one issuer on one listener.

    A token must have a signature of a known key, the expected issuer and audience, the required
    scopes, a subject and a time at which it expires. Clocks may differ by `clock_skew_seconds`.
    Tokens without a signature are only for tests, and only accepted if a setting allows them.

    Without `keys`, no signed token is valid. Without a name prefix, no signed token is valid for
    one of `own_super_users`.
    """

    def __init__(
        self,
        settings: OAuthSettings,
        keys: TokenKeys | None,
        own_super_users: OwnSuperUsers | None = None,
    ) -> None:
        self.settings = settings
        self._keys = keys
        is_guarded = not settings.name_prefix and not settings.allow_unsecured
        self._own_super_users = own_super_users if is_guarded else None

    async def check(self, text: str) -> VerifiedIdentity:
        """Validate a token, and return the identity that it proves.

        Raises AuthenticationFailed, AuthenticationUnavailable, or an error from the conversion of a
        claim.
        """
        token = parse_token(text)
        if token.algorithm == "none" and self.settings.allow_unsecured:
            check_unsigned_token_claims(token.claims, self.settings, time.time())
        else:
            await self._check_signature(token)
            check_signed_token_claims(token.claims, self.settings, time.time())
        check_scopes(token.claims, self.settings)
        identity = identity_from_claims(token.claims, self.settings)
        if self._own_super_users is not None:
            self._own_super_users.refuse_token_for(identity.principal)
        return identity

    async def _check_signature(self, token: WebToken) -> None:
        if self._keys is None:
            raise token_error("this listener accepts only tokens without a signature")
        keys = await self._keys.find(token.key_id)
        if not keys:
            raise token_error(
                "no known key has signed the token, whose key id is "
                f"{sanitize_for_log(token.key_id)}"
            )
        try:
            _verify(token, keys)
        except AuthenticationFailed:
            reloaded_keys = await self._keys.find(token.key_id, anew=True)
            if reloaded_keys is keys:
                raise
            _verify(token, reloaded_keys)


def _verify(token: WebToken, keys: Sequence[TokenKey]) -> None:
    """Raises AuthenticationFailed unless one of `keys` has signed the token."""
    fitting = [key for key in keys if token.algorithm in key.algorithms][:KEYS_TRIED_MAX]
    if not fitting:
        raise token_error("the token's algorithm does not fit its key")
    if not any(
        key.verifies(str(token.algorithm), token.signed, token.signature) for key in fitting
    ):
        raise token_error("the token's signature is wrong")


class OAuthBearerExchange:
    """One authentication by OAUTHBEARER, with a token of any of the issuers."""

    def __init__(self, first: BearerTokenValidator, *others: BearerTokenValidator) -> None:
        self.user = ""
        self._first = first
        self._others = others

    async def step(self, token: bytes) -> VerifiedIdentity:
        acts_as, bearer = _parse_message(token)
        if len(bearer) > TOKEN_CHARACTERS_MAX:
            raise token_error("the token is too long")
        issuer = self._validator_for_issuer(bearer)
        try:
            proof = await issuer.check(bearer)
        except ValueError, TypeError, OverflowError, RecursionError:
            raise token_error("the token is malformed") from None
        # The client may give its authorization id with or without the issuer's name prefix.
        names = (f"User:{acts_as}", f"User:{issuer.settings.name_prefix}{acts_as}")
        if acts_as and proof.principal not in names:
            raise AuthenticationFailed(
                "Authentication failed: Client requested an authorization id that is different "
                "from the token's principal name",
                "it asked to act as another user",
            )
        return proof

    def _validator_for_issuer(self, token: str) -> BearerTokenValidator:
        """Return the validator for the issuer that the token names.

        The claim is not verified yet. It only selects the keys and rules that check the token.
        """
        if not self._others:
            return self._first
        claimed_issuer = parse_token(token).claims.get("iss")
        for validator in (self._first, *self._others):
            if validator.settings.issuer == claimed_issuer:
                return validator
        if self._first.settings.allow_unsecured:
            return self._first
        raise wrong_issuer_error(
            claimed_issuer,
            (validator.settings.issuer for validator in (self._first, *self._others)),
        )


def _parse_message(message: bytes) -> tuple[str, str]:
    """Return the identity to act as, which is often empty, and the token."""
    try:
        header, *pairs = message.decode().split(_SEPARATOR)
    except UnicodeDecodeError:
        header, pairs = "", []
    values = [pair.removeprefix("auth=") for pair in pairs if pair.startswith("auth=")]
    flag, _, acts_as = header.partition(",")
    if (
        flag != "n"
        or not acts_as.endswith(",")
        or pairs[-2:] != ["", ""]
        or len(values) != 1
        or not values[0].lower().startswith(_BEARER_PREFIX)
    ):
        raise token_error("its OAUTHBEARER message is malformed")
    name = acts_as[:-1].removeprefix("a=").replace("=2C", ",").replace("=3D", "=")
    return name, values[0][len(_BEARER_PREFIX) :].strip()
