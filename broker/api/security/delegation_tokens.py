"""The delegation tokens of the cluster, with their HMACs (KIP-48)."""

from __future__ import annotations

import asyncio
import base64
import hmac
from collections.abc import Iterable
from typing import Final

from broker.api.security.sasl.credentials import KeyDeriver, TokenCredential
from broker.api.security.sasl.exchange import AuthenticationUnavailable
from broker.control.metadata_cache import MetadataCache, MetadataDelta
from controller.metadata.state import DelegationToken
from ottla.core.clock import Clock
from ottla.core.security.scram import ScramCredential, ScramMechanism, new_salt

SCRAM_ITERATIONS: Final = 4096
"""The SCRAM iterations of a token, which are the fewest that clients accept. More would not help,
because nobody can guess an HMAC.
"""


class DelegationTokens:
    """Finds tokens, and derives their passwords.

    The HMAC of a token is its password. Every broker derives it from the id of the token and from
    `delegation.token.secret.key`, so the cluster stores no password. Requests to renew and expire a
    token name it by its HMAC.

    Clients authenticate by SCRAM, with the HMAC in base64. A token's SCRAM credential takes
    milliseconds to compute, so each broker computes it only when a client first uses the token on
    that broker.

    The tokens themselves come from the cluster's metadata in `cache`.
    """

    def __init__(self, cache: MetadataCache, secret_key: str, clock: Clock) -> None:
        self._cache = cache
        self._clock = clock
        self._secret_key = secret_key.encode()
        self._ids: dict[bytes, str] = {}
        """Token ids by HMAC."""
        self._derivations = KeyDeriver()
        self._credentials: dict[tuple[str, ScramMechanism], asyncio.Task[ScramCredential]] = {}
        """The SCRAM credentials of the tokens that clients have used."""
        self._update_index(cache.state.delegation_tokens)
        cache.subscribe(self._on_delta)

    def hmac_of(self, token_id: str) -> bytes:
        return hmac.digest(self._secret_key, token_id.encode(), "sha512")

    def find_by_hmac(self, value: bytes) -> DelegationToken | None:
        """Return the token whose HMAC is `value`, or None if there is none."""
        return self._cache.state.delegation_tokens.get(self._ids.get(value, ""))

    async def find(self, token_id: str, mechanism: ScramMechanism) -> TokenCredential | None:
        """Return the credential that a client with this token has to prove.

        Returns None if the token does not exist or has expired. Raises AuthenticationUnavailable if
        the queue for key derivation is full.
        """
        token = self._cache.state.delegation_tokens.get(token_id)
        if token is None or token.expired(self._clock.timestamp_ms()):
            return None
        key = (token_id, mechanism)
        if key not in self._credentials:
            self._credentials[key] = asyncio.create_task(self._derive_scram_credential(*key))
        # Shield the task from cancellation, because other logins may wait for it too.
        credential = await asyncio.shield(self._credentials[key])
        return TokenCredential(
            credential,
            token.owner,
            token.expiry_timestamp_ms,
            token.issue_timestamp_ms,
            frozenset(token.groups),
        )

    async def _derive_scram_credential(
        self, token_id: str, mechanism: ScramMechanism
    ) -> ScramCredential:
        password = base64.b64encode(self.hmac_of(token_id)).decode()
        salt = new_salt()
        try:
            salted = await self._derivations.salted(mechanism, password, salt, SCRAM_ITERATIONS)
        except AuthenticationUnavailable:
            self._credentials.pop((token_id, mechanism), None)
            raise
        return ScramCredential.from_salted_password(mechanism, salted, salt, SCRAM_ITERATIONS)

    def _on_delta(self, delta: MetadataDelta) -> None:
        if delta.snapshot:
            self._update_index([*self._ids.values(), *self._cache.state.delegation_tokens])
        elif delta.tokens:
            self._update_index(delta.tokens)

    def _update_index(self, token_ids: Iterable[str]) -> None:
        """Update the index and the credentials after these tokens have changed."""
        for token_id in token_ids:
            if token_id in self._cache.state.delegation_tokens:
                self._ids[self.hmac_of(token_id)] = token_id
            else:
                self._ids.pop(self.hmac_of(token_id), None)
                for mechanism in ScramMechanism:
                    self._credentials.pop((token_id, mechanism), None)
