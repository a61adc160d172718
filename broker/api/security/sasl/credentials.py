"""Finds the SCRAM credentials in the cluster's metadata, and derives keys from passwords."""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import secrets
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import islice
from typing import Final, Protocol

from broker.api.security.sasl.exchange import AuthenticationUnavailable
from broker.control.metadata_cache import MetadataCache
from broker.ports.fair_share import FairShareBudget
from ottla.core.clock import Clock
from ottla.core.security.scram import ScramCredential, ScramMechanism, salted_password

DECOY_TEMPLATES_MAX: Final = 16
"""A decoy, the fake credential of an unknown user, imitates one of this many oldest real
credentials.
"""
_SALT_ALPHABET: Final = b"0123456789abcdefghijklmnopqrstuvwxyz"
_DEFAULT_DECOY_TEMPLATE: Final = (
    ScramMechanism.SCRAM_SHA_512,
    ScramCredential(bytes(16), b"", b"", 4096),
)


@dataclass(frozen=True, slots=True)
class TokenCredential:
    """A delegation token (KIP-48), as SCRAM needs it."""

    credential: ScramCredential
    """The SCRAM credential of the token's HMAC, which serves as the password."""
    owner: str
    """The principal as whom the client acts, ``type:name``."""
    expires_timestamp_ms: int
    issued_timestamp_ms: int = 0
    groups: frozenset[str] = frozenset()


class TokenCredentials(Protocol):
    """The delegation tokens of the cluster."""

    async def find(self, token_id: str, mechanism: ScramMechanism) -> TokenCredential | None:
        """Return the token with this id, or None if it does not exist or has expired."""
        ...


class CredentialLookup:
    """Finds the credential of a user or of a delegation token.

    An unknown user gets a *decoy*, a credential that no password fits. The client then sees the
    same messages as for a wrong password, after the same work. A decoy has to look the same at each
    attempt and on each broker. It is therefore derived from the name of the user and from a secret
    that all brokers have: a key of the oldest credential. The decoy copies the iteration count and
    the salt format of a real credential, its *template*. These values depend on the tool that
    created a user, so fixed values could reveal the decoy.

    Without a `clock`, an old password that was kept is never accepted.
    """

    def __init__(
        self,
        cache: MetadataCache,
        tokens: TokenCredentials | None = None,
        clock: Clock | None = None,
    ) -> None:
        self._clock = clock
        self._cache = cache
        self._tokens = tokens
        self._secret = secrets.token_bytes()

    @property
    def has_metadata(self) -> bool:
        """Whether this node has received the cluster's metadata."""
        return self._cache.offset > 0

    def user_credential(self, user: str, mechanism: ScramMechanism) -> ScramCredential | None:
        return self._cache.state.scram_credentials.get((user, mechanism))

    def accepted(self, credential: ScramCredential) -> tuple[ScramCredential, ...]:
        """Return `credential`, and that of its old password while that is valid."""
        if self._clock is None:
            return (credential,)
        return credential.valid_at(self._clock.timestamp_ms())

    async def token_credential(
        self, token_id: str, mechanism: ScramMechanism
    ) -> TokenCredential | None:
        return None if self._tokens is None else await self._tokens.find(token_id, mechanism)

    def strongest_credential(self, user: str) -> tuple[ScramMechanism, ScramCredential | None]:
        """Return the user's strongest credential, against which a plain password is checked.

        For an unknown user, return the mechanism for its decoy, and None.
        """
        for mechanism in sorted(ScramMechanism, reverse=True):
            credential = self.user_credential(user, mechanism)
            if credential is not None:
                return mechanism, credential
        return self._decoy_template(self._decoy_seed(user))[0], None

    def decoy(self, user: str, mechanism: ScramMechanism) -> ScramCredential:
        """Return a decoy credential for a user who does not exist."""
        seed = self._decoy_seed(user)
        _, template = self._decoy_template(seed)
        salt = hashlib.shake_256(seed + bytes([mechanism])).digest(len(template.salt))
        if template.salt.isalnum():  # Kafka's tools write the salt as a number in base 36.
            salt = bytes(_SALT_ALPHABET[byte % len(_SALT_ALPHABET)] for byte in salt)
        key = secrets.token_bytes(mechanism.key_bytes)
        return ScramCredential(salt, key, key, template.iterations)

    def _decoy_seed(self, user: str) -> bytes:
        oldest = next(iter(self._cache.state.scram_credentials.values()), None)
        secret = self._secret if oldest is None else oldest.server_key
        return hmac.digest(secret, user.encode(), "sha256")

    def _decoy_template(self, seed: bytes) -> tuple[ScramMechanism, ScramCredential]:
        """Return the real credential that a decoy resembles.

        The choice is reservoir sampling, driven by `seed`. Creating a user therefore changes the
        template of few or no decoys. A decoy that changed would reveal that its user does not
        exist.
        """
        template = _DEFAULT_DECOY_TEMPLATE
        oldest = islice(self._cache.state.scram_credentials.items(), DECOY_TEMPLATES_MAX)
        for number, ((_, mechanism), credential) in enumerate(oldest, start=1):
            if seed[number] % number == 0:
                template = mechanism, credential
        return template


DERIVATION_THREADS: Final = 2
QUEUED_PASSWORDS_MAX: Final = 512
"""The limit on queued passwords. At 16,384 iterations of SHA-512, the last waits about 4 s."""


class KeyDeriver:
    """Derives keys from passwords without blocking the event loop.

    PBKDF2 takes milliseconds by design. Two threads compute it, and release the interpreter's lock.
    Each address has a share of their queue: above that share, clients get an error and connect
    again.

    All listeners of a node share one instance.
    """

    def __init__(self, waiting_max: int = QUEUED_PASSWORDS_MAX) -> None:
        self._waiting = FairShareBudget(waiting_max)
        # The executor starts its threads when the first password arrives.
        self._executor = ThreadPoolExecutor(DERIVATION_THREADS, thread_name_prefix="passwords")

    async def salted(
        self, mechanism: ScramMechanism, password: str, salt: bytes, iterations: int, host: str = ""
    ) -> bytes:
        """Return the salted password (RFC 5802).

        Raises AuthenticationUnavailable if the queue is full.
        """
        if not self._waiting.allows(host):
            raise AuthenticationUnavailable(f"{self._waiting.total} passwords wait already")
        self._waiting.add(host)
        try:
            return await asyncio.get_running_loop().run_in_executor(
                self._executor, salted_password, mechanism, password, salt, iterations
            )
        finally:
            self._waiting.add(host, -1)
