"""SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677): the password is never sent."""

from __future__ import annotations

import re
import secrets
from base64 import b64decode, b64encode
from dataclasses import dataclass
from typing import Final

from broker.api.security.sasl.credentials import CredentialLookup, TokenCredential
from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    Challenge,
    MatchedPassword,
    VerifiedIdentity,
)
from ottla.core.security.scram import (
    BASE64_PATTERN,
    EXTENSIONS_PATTERN,
    NONCE_PATTERN,
    ScramCredential,
    ScramMechanism,
)

_CLIENT_FIRST_PATTERN: Final = re.compile(
    r"(?P<header>[ny],(?:a=(?P<acts_as>[^,]+))?,)"
    rf"(?P<bare>n=(?P<name>(?:[^=,\0]|=2C|=3D)+),r=(?P<nonce>{NONCE_PATTERN})"
    r"(?P<extensions>(?:,[A-Za-z]+=[^,]+)*))"
)
_CLIENT_FINAL_PATTERN: Final = re.compile(
    rf"(?P<signed>c=(?P<header>{BASE64_PATTERN}),r=(?P<nonce>[^,]+){EXTENSIONS_PATTERN})"
    rf",p=(?P<proof>{BASE64_PATTERN})"
)
MESSAGE_BYTES_MAX: Final = 8_192
"""The size limit of a message, which is parsed in one step. Real ones have a few hundred bytes."""
_TOKEN_EXTENSION: Final = "tokenauth=true"


@dataclass(frozen=True, slots=True)
class _PendingChallenge:
    """The values of a challenge, against which the client's final message is checked."""

    header: bytes
    nonce: str
    messages: str
    """The client's first message without its header, and the challenge. The proof signs both."""
    credential: ScramCredential


class ScramExchange:
    """One authentication by SCRAM.

        client  n,[a=user],n=user,r=nonce[,tokenauth=true]
        broker  r=nonce and ours,s=salt,i=iterations
        client  c=biws,r=nonce and ours,p=proof
        broker  v=signature, which proves that the broker knows the credential

    As in Kafka, there is no SASLprep and no channel binding. A salt may be short, and the name of
    an attribute may have several letters. General SCRAM libraries reject these.
    """

    def __init__(self, mechanism: ScramMechanism, credentials: CredentialLookup) -> None:
        self._mechanism = mechanism
        self._credentials = credentials
        self._pending_challenge: _PendingChallenge | None = None
        self.user = ""
        self._token: TokenCredential | None = None
        # The cause that is logged if the authentication fails.
        self._cause = ""

    async def step(self, token: bytes) -> Challenge | VerifiedIdentity:
        if len(token) > MESSAGE_BYTES_MAX:
            raise self._refusal()
        try:
            text = token.decode()
        except UnicodeDecodeError:
            raise self._refusal() from None
        challenged, self._pending_challenge = (
            self._pending_challenge,
            None,
        )  # a challenge allows one attempt
        if challenged is not None:
            return self._verify_proof(challenged, text)
        if self.user:  # the exchange has ended
            raise self._refusal()
        return await self._create_challenge(text)

    def _refusal(self) -> AuthenticationFailed:
        return AuthenticationFailed(
            "Authentication failed during authentication due to invalid credentials with SASL "
            f"mechanism {self._mechanism.sasl_name}",
            self._cause or "its SCRAM message is malformed",
        )

    async def _create_challenge(self, text: str) -> Challenge:
        if not self._credentials.has_metadata:
            raise AuthenticationUnavailable("this node has not received the cluster's metadata")
        first = _CLIENT_FIRST_PATTERN.fullmatch(text)
        if first is None:
            raise self._refusal()
        if first["acts_as"] not in (None, first["name"]):
            raise AuthenticationFailed(
                "Authentication failed: Client requested an authorization id that is different "
                "from username",
                "it asked to act as another user",
            )
        self.user = name = first["name"].replace("=2C", ",").replace("=3D", "=")
        expected = await self._expected_credential(
            name, _TOKEN_EXTENSION in first["extensions"].split(",")
        )
        nonce = first["nonce"] + secrets.token_hex(32)
        challenge = f"r={nonce},s={b64encode(expected.salt).decode()},i={expected.iterations}"
        messages = f"{first['bare']},{challenge}"
        self._pending_challenge = _PendingChallenge(
            first["header"].encode(), nonce, messages, expected
        )
        return Challenge(challenge.encode())

    async def _expected_credential(self, name: str, is_token: bool) -> ScramCredential:
        """Return the credential that the client's proof must match.

        This also stores the delegation token, if any, and the cause to log if the proof fails.
        """
        # A decoy is a fake credential for an unknown user. It is computed for known users too, so
        # that the response time does not reveal whether a user exists.
        decoy = self._credentials.decoy(name, self._mechanism)
        if is_token:
            self._token = await self._credentials.token_credential(name, self._mechanism)
            credential = None if self._token is None else self._token.credential
        else:
            credential = self._credentials.user_credential(name, self._mechanism)
        if credential is not None:
            what = "secret of a delegation token" if is_token else f"password of {name!r}"
            self._cause = f"wrong {what}"
            return credential
        self._cause = (
            "the delegation token does not exist, or has expired"
            if is_token
            else f"the user has no {self._mechanism.sasl_name} credential"
        )
        return decoy

    def _verify_proof(self, challenged: _PendingChallenge, text: str) -> VerifiedIdentity:
        final = _CLIENT_FINAL_PATTERN.fullmatch(text)
        if final is None or b64decode(final["header"]) != challenged.header:
            raise self._refusal()
        if final["nonce"] != challenged.nonce:
            self._cause = (
                "its SCRAM message repeats another nonce; librdkafka does this before 2.6.1: use a "
                "later version, or PLAIN over TLS"
            )
            raise self._refusal()
        token, proof = self._token, b64decode(final["proof"])
        transcript = f"{challenged.messages},{final['signed']}".encode()
        for credential in self._credentials.accepted(challenged.credential):
            if credential.accepts(self._mechanism, transcript, proof):
                break
        else:
            raise self._refusal()
        server_final_message = b"v=" + b64encode(
            credential.server_proof(self._mechanism, transcript)
        )
        if token is None:
            matched = MatchedPassword(self.user, self._mechanism, credential)
            return VerifiedIdentity(f"User:{self.user}", server_final_message, password=matched)
        return VerifiedIdentity(
            token.owner,
            server_final_message,
            token.expires_timestamp_ms,
            token_id=self.user,
            groups=token.groups,
            issued_timestamp_ms=token.issued_timestamp_ms,
        )
