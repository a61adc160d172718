"""SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677): the password is never sent."""

from __future__ import annotations

import re
from base64 import b64encode
from dataclasses import dataclass
from typing import Final

import scramp

from broker.api.security.sasl.credentials import Credentials, TokenCredential
from broker.api.security.sasl.exchange import AuthenticationFailed, CannotCheck, Challenge, Proof
from ottla.core.security.scram import ScramCredential, ScramMechanism

_FIRST: Final = re.compile(
    r"(?P<header>(?P<flag>[^,]*),(?:a=(?P<acts_as>[^,]+))?,)"
    r"(?P<bare>n=(?P<name>(?:[^=,\0]|=2C|=3D)+),(?P<nonce>r=[^,]+)"
    r"(?P<extensions>(?:,[A-Za-z]+=[^,]+)*))"
)
MESSAGE_BYTES_MAX: Final = 8_192
"""A message is parsed in one step. Those of real clients have a few hundred bytes."""
_ANY_SALT: Final = bytes(16)
_TOKEN: Final = "tokenauth=true"


@dataclass(frozen=True, slots=True)
class _Header:
    """The header of the first message, for scramp. The last message has to repeat it."""

    text: str

    def make_cbind_input(self, _binding: None) -> bytes:
        return self.text.encode()


class ScramExchange:
    """One authentication by SCRAM.

        client  n,[a=user],n=user,r=nonce[,tokenauth=true]
        broker  r=nonce and ours,s=salt,i=iterations
        client  c=biws,r=nonce and ours,p=proof
        broker  v=signature, which proves that the broker knows the credential

    The library scramp computes and compares. Unlike Kafka, it changes names by SASLprep, and
    refuses short salts, authorization ids and attributes whose names have several letters. This
    module therefore reads the first message, and scramp sees none of them. The proof covers the
    whole messages.
    """

    def __init__(self, mechanism: ScramMechanism, credentials: Credentials) -> None:
        self._mechanism = mechanism
        self._credentials = credentials
        self._server: scramp.ScramServer | None = None
        self.user = ""
        self._token: TokenCredential | None = None
        self._cause = ""

    async def step(self, token: bytes) -> Challenge | Proof:
        try:
            if len(token) > MESSAGE_BYTES_MAX:
                raise scramp.ScramException("the message is too long")
            text = token.decode()
            return await self._challenge(text) if self._server is None else self._proof(text)
        except (UnicodeDecodeError, scramp.ScramException):
            raise AuthenticationFailed(
                "Authentication failed during authentication due to invalid credentials with SASL "
                f"mechanism {self._mechanism.sasl_name}",
                self._cause or "its SCRAM message is malformed",
            ) from None

    async def _challenge(self, text: str) -> Challenge:
        if not self._credentials.are_known:
            raise CannotCheck("this node has not received the cluster's metadata")
        first = _FIRST.fullmatch(text)
        if first is None:
            raise scramp.ScramException("the first message is malformed")
        if first["acts_as"] not in (None, first["name"]):
            raise AuthenticationFailed(
                "Authentication failed: Client requested an authorization id that is different "
                "from username",
                "it asked to act as another user",
            )
        self.user = name = first["name"].replace("=2C", ",").replace("=3D", "=")
        expected = await self._expected(name, _TOKEN in first["extensions"].split(","))
        self._server = server = scramp.ScramMechanism(self._mechanism.sasl_name).make_server(
            lambda _: (_ANY_SALT, expected.stored_key, expected.server_key, expected.iterations)
        )
        server.set_client_first(f"{first['flag']},,n=user,{first['nonce']}")
        server.gs2_header = _Header(first["header"])
        server.client_first_bare = first["bare"]
        server.salt = b64encode(expected.salt).decode()
        return Challenge(server.get_server_first().encode())

    async def _expected(self, name: str, is_token: bool) -> ScramCredential:
        """What the proof is compared with, and who the client is if it fits."""
        # It is made for known users too, so that the response takes the same time.
        decoy = self._credentials.decoy(name, self._mechanism)
        if is_token:
            self._token = await self._credentials.of_token(name, self._mechanism)
            credential = None if self._token is None else self._token.credential
        else:
            credential = self._credentials.of_user(name, self._mechanism)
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

    def _proof(self, text: str) -> Proof:
        server = self._server
        assert server is not None
        if f",r={server.nonce}," not in text:
            self._cause = (
                "its SCRAM message repeats another nonce; librdkafka does this before 2.6.1: use a "
                "later version, or PLAIN over TLS"
            )
        server.set_client_final(text)
        last, token = server.get_server_final().encode(), self._token
        if token is None:
            return Proof(f"User:{self.user}", last)
        return Proof(
            token.owner,
            last,
            token.expires_timestamp_ms,
            by_token=True,
            groups=token.groups,
            issued_timestamp_ms=token.issued_timestamp_ms,
        )
