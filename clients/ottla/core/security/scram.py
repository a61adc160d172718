"""What a cluster stores of a user's password (RFC 5802, KIP-554).

    salted password = PBKDF2(password, salt, iterations)      what Kafka's AdminClient sends
    stored key      = H(HMAC(salted password, "Client Key"))
    server key      = HMAC(salted password, "Server Key")

Passwords are hashed as they are typed, in UTF-8, as Kafka and librdkafka do. RFC 5802 asks for
SASLprep first, and a password that it changes would then fail in these clients.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

ITERATIONS: Final = 4096
"""How often a password is hashed: Kafka's default, and the least that it allows."""


class ScramMechanism(IntEnum):
    """The numbers are those of Kafka's protocol."""

    SCRAM_SHA_256 = 1
    SCRAM_SHA_512 = 2

    @property
    def sasl_name(self) -> str:
        """``SCRAM-SHA-256`` or ``SCRAM-SHA-512``."""
        return self.name.replace("_", "-")

    @property
    def hash_name(self) -> str:
        """As hashlib names the function."""
        return self.name.removeprefix("SCRAM_").replace("_", "").lower()

    @property
    def key_bytes(self) -> int:
        """The length of a key."""
        return hashlib.new(self.hash_name).digest_size


@dataclass(frozen=True, slots=True)
class ScramCredential:
    """Proves the password of a user for one mechanism. The keys are never shown or logged."""

    salt: bytes = field(repr=False)
    stored_key: bytes = field(repr=False)
    server_key: bytes = field(repr=False)
    iterations: int

    @classmethod
    def from_salted_password(
        cls, mechanism: ScramMechanism, salted_password: bytes, salt: bytes, iterations: int
    ) -> ScramCredential:
        """The credential of a password that was already salted with `salt`."""
        client_key = hmac.digest(salted_password, b"Client Key", mechanism.hash_name)
        return cls(
            salt,
            hashlib.new(mechanism.hash_name, client_key).digest(),
            hmac.digest(salted_password, b"Server Key", mechanism.hash_name),
            iterations,
        )


def salted_password(
    mechanism: ScramMechanism, password: str, salt: bytes, iterations: int
) -> bytes:
    """The key that is derived from a password. It takes milliseconds, and releases the GIL."""
    return hashlib.pbkdf2_hmac(mechanism.hash_name, password.encode(), salt, iterations)


def new_salt() -> bytes:
    """A random salt for a new credential."""
    return secrets.token_bytes(16)
