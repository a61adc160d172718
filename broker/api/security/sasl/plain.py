"""PLAIN (RFC 4616): the client sends its password, which the broker salts and compares."""

from __future__ import annotations

import hmac
from typing import Final

from broker.api.security.sasl.credentials import CredentialLookup, KeyDeriver
from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    MatchedPassword,
    VerifiedIdentity,
)
from ottla.core.security.scram import ScramCredential

_REFUSAL_MESSAGE: Final = "Authentication failed: Invalid username or password"


class PlainExchange:
    """One authentication by PLAIN.

        [identity to act as] NUL user NUL password

    The password is checked against the user's SCRAM credential. PLAIN needs no storage of its own.
    """

    def __init__(
        self, credentials: CredentialLookup, derivations: KeyDeriver, host: str = ""
    ) -> None:
        self.host = host
        """The client's address.

        Each address may use only a share of the queue for key derivation.
        """
        self._credentials = credentials
        self._derivations = derivations
        self.user = ""

    async def step(self, token: bytes) -> VerifiedIdentity:
        acts_as, user, password = _parse_message(token)
        self.user = user
        if acts_as not in ("", user):
            raise AuthenticationFailed(
                "Authentication failed: Client requested an authorization id that is different "
                "from username",
                "it asked to act as another user",
            )
        if not self._credentials.has_metadata:
            raise AuthenticationUnavailable("this node has not received the cluster's metadata")
        mechanism, credential = self._credentials.strongest_credential(user)
        # A decoy is a fake credential for an unknown user. It is computed for known users too, so
        # that the response time does not reveal whether a user exists.
        decoy = self._credentials.decoy(user, mechanism)
        expected = credential or decoy
        salted = await self._derivations.salted(
            mechanism, password, expected.salt, expected.iterations, self.host
        )
        presented = ScramCredential.from_salted_password(
            mechanism, salted, expected.salt, expected.iterations
        )
        for accepted in self._credentials.accepted(expected):
            if hmac.compare_digest(presented.stored_key, accepted.stored_key):
                matched = MatchedPassword(user, mechanism, accepted)
                return VerifiedIdentity(f"User:{user}", password=matched)
        cause = "the user does not exist" if credential is None else f"wrong password of {user!r}"
        raise AuthenticationFailed(_REFUSAL_MESSAGE, cause)


def _parse_message(token: bytes) -> tuple[str, str, str]:
    try:
        authorization_id, username, password = token.decode().split("\0")
    except ValueError:  # not UTF-8, or not three parts
        authorization_id = username = password = ""
    if not username or not password:
        raise AuthenticationFailed(
            "Invalid SASL/PLAIN response: expected a username and a password",
            "its PLAIN message is malformed",
        )
    return authorization_id, username, password
