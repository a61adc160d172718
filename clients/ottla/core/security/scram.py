"""What a cluster stores of a user's password, and how both sides prove it (RFC 5802, KIP-554).

    salted password = PBKDF2(password, salt, iterations)      what Kafka's AdminClient sends
    stored key      = H(HMAC(salted password, "Client Key"))
    server key      = HMAC(salted password, "Server Key")
    client proof    = HMAC(salted password, "Client Key") XOR HMAC(stored key, transcript)
    server proof    = HMAC(server key, transcript)

The *transcript* is the RFC's AuthMessage: the first three messages, without header and proof.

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
NONCE_PATTERN: Final = r"[!-+\--~]+"
"""Printable ASCII without the comma."""
BASE64_PATTERN: Final = r"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?"
EXTENSIONS_PATTERN: Final = r"(?:,(?!m=)[A-Za-z]+=[^,]+)*"
"""Optional extension attributes, which a peer may ignore.

The attribute `m` is excluded, because it marks a mandatory extension.
"""


class ScramMechanism(IntEnum):
    """The SCRAM mechanisms, with the numbers of Kafka's protocol."""

    SCRAM_SHA_256 = 1
    SCRAM_SHA_512 = 2

    @property
    def sasl_name(self) -> str:
        """The mechanism's name in SASL: ``SCRAM-SHA-256`` or ``SCRAM-SHA-512``."""
        return self.name.replace("_", "-")

    @property
    def hash_name(self) -> str:
        """The name of the hash function in hashlib."""
        return self.name.removeprefix("SCRAM_").replace("_", "").lower()

    @property
    def key_bytes(self) -> int:
        """The length of a key."""
        return hashlib.new(self.hash_name).digest_size


@dataclass(frozen=True, slots=True)
class ScramCredential:
    """The stored SCRAM keys of a user for one mechanism. They are never shown or logged.

    Two credentials are equal if they have the same keys.
    """

    salt: bytes = field(repr=False)
    stored_key: bytes = field(repr=False)
    server_key: bytes = field(repr=False)
    iterations: int
    password_id: int = field(default=0, compare=False, repr=False)
    """Identifies the logins with this password. They end when no credential has their id.

    Kafka's request passes the id on to the next password, because logins continue in Kafka.
    """
    old: OldPassword | None = field(default=None, compare=False, repr=False)
    """The previous password, if it was kept. It may have expired."""
    is_paired: bool = field(default=False, compare=False, repr=False)
    """Whether Ottla stored this password for both mechanisms at once.

    A user's credentials are a *pair* while both have this mark.
    """

    def valid_at(self, timestamp_ms: int) -> tuple[ScramCredential, ...]:
        """Return this credential, and that of the old password if it has not expired."""
        if self.old is None or timestamp_ms >= self.old.expiry_timestamp_ms:
            return (self,)
        return self, self.old.credential

    @classmethod
    def from_salted_password(
        cls, mechanism: ScramMechanism, salted_password: bytes, salt: bytes, iterations: int
    ) -> ScramCredential:
        """Return the credential of a password that was already salted with `salt`."""
        client_key = hmac.digest(salted_password, b"Client Key", mechanism.hash_name)
        return cls(
            salt,
            hashlib.new(mechanism.hash_name, client_key).digest(),
            hmac.digest(salted_password, b"Server Key", mechanism.hash_name),
            iterations,
        )

    def accepts(self, mechanism: ScramMechanism, transcript: bytes, proof: bytes) -> bool:
        """Return whether a client's proof is right. The comparison takes constant time."""
        signature = hmac.digest(self.stored_key, transcript, mechanism.hash_name)
        if len(proof) != len(signature):
            return False
        stored_key = hashlib.new(mechanism.hash_name, _xor(proof, signature)).digest()
        return hmac.compare_digest(stored_key, self.stored_key)

    def server_proof(self, mechanism: ScramMechanism, transcript: bytes) -> bytes:
        """Return the proof for a client that the broker knows the credential."""
        return hmac.digest(self.server_key, transcript, mechanism.hash_name)


@dataclass(frozen=True, slots=True)
class OldPassword:
    """A replaced password that works for a limited time."""

    credential: ScramCredential
    """It shares the salt and the iterations with the new password, because SCRAM sends them before
    the client proves which password it has.
    """
    expiry_timestamp_ms: int
    """The wall time from which the password is refused."""


def client_proof(mechanism: ScramMechanism, salted_password: bytes, transcript: bytes) -> bytes:
    """Return the proof for a broker that the client knows the password."""
    client_key = hmac.digest(salted_password, b"Client Key", mechanism.hash_name)
    stored_key = hashlib.new(mechanism.hash_name, client_key).digest()
    return _xor(client_key, hmac.digest(stored_key, transcript, mechanism.hash_name))


def _xor(left: bytes, right: bytes) -> bytes:
    return bytes(a ^ b for a, b in zip(left, right, strict=True))


def salted_password(
    mechanism: ScramMechanism, password: str, salt: bytes, iterations: int
) -> bytes:
    """Return the key that is derived from a password.

    It takes milliseconds, and releases the GIL.
    """
    return hashlib.pbkdf2_hmac(mechanism.hash_name, password.encode(), salt, iterations)


def new_salt() -> bytes:
    """Return a random salt for a new credential."""
    return secrets.token_bytes(16)
