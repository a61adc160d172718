"""An identity provider for tests: its key set, and the tokens that it signs."""

from __future__ import annotations

import json
import time
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jwt.algorithms import ECAlgorithm, RSAAlgorithm

ISSUER = "https://login.example"
AUDIENCE = "kafka"


class IdentityProvider:
    """It has one key. `algorithm` is RS256 or ES256."""

    def __init__(self, key_id: str | None = "k-1", algorithm: str = "ES256") -> None:
        self.key_id = key_id
        self.algorithm = algorithm
        self._key: Any = (
            ec.generate_private_key(ec.SECP256R1())
            if algorithm == "ES256"
            else rsa.generate_private_key(65537, 2048)
        )

    def entry(self) -> dict[str, Any]:
        """The public key as a key set has it."""
        kind: Any = ECAlgorithm if self.algorithm == "ES256" else RSAAlgorithm
        found: dict[str, Any] = dict(kind.to_jwk(self._key.public_key(), as_dict=True))
        return found if self.key_id is None else {**found, "kid": self.key_id}

    def public_pem(self) -> bytes:
        found: bytes = self._key.public_key().public_bytes(
            Encoding.PEM, PublicFormat.SubjectPublicKeyInfo
        )
        return found

    def key_set(self, *others: dict[str, Any]) -> bytes:
        return json.dumps({"keys": [self.entry(), *others]}).encode()

    def token(self, user: str = "alice", **claims: Any) -> str:
        """A token of `user`, valid for an hour; a claim that is None is left out."""
        now_s = int(time.time())
        full = {
            "sub": user,
            "iss": ISSUER,
            "aud": AUDIENCE,
            "iat": now_s,
            "exp": now_s + 3600,
            **claims,
        }
        content = {name: value for name, value in full.items() if value is not None}
        headers = None if self.key_id is None else {"kid": self.key_id}
        return jwt.encode(content, self._key, self.algorithm, headers)


def unsecured(**claims: Any) -> str:
    """A token without a signature."""
    return jwt.encode({"sub": "alice", "exp": int(time.time()) + 3600, **claims}, None, "none")


def message(token: str, header: str = "n,,") -> bytes:
    """What a client sends with the mechanism OAUTHBEARER."""
    return f"{header}\1auth=Bearer {token}\1traceId=7\1\1".encode()
