"""Users of a cluster, and the client's side of SASL."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

import scramp

from broker.api.security.sasl.credentials import CredentialLookup, TokenCredentials
from broker.api.security.sasl.exchange import Challenge, Exchange, VerifiedIdentity
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import Record, ScramCredentialChanged
from ottla.core.security.scram import ScramCredential, ScramMechanism, new_salt, salted_password

ITERATIONS = 4096


def credential(mechanism: ScramMechanism, password: str) -> ScramCredential:
    salt = new_salt()
    salted = salted_password(mechanism, password, salt, ITERATIONS)
    return ScramCredential.from_salted_password(mechanism, salted, salt, ITERATIONS)


def metadata(
    passwords: Mapping[str, str], mechanism: ScramMechanism = ScramMechanism.SCRAM_SHA_256
) -> MetadataCache:
    """The metadata of a cluster with these users."""
    cache = MetadataCache()
    records: list[Record] = [
        ScramCredentialChanged(user, mechanism, credential(mechanism, password))
        for user, password in passwords.items()
    ]
    cache.apply(records, 1, 1)
    return cache


def credentials(
    passwords: Mapping[str, str], tokens: TokenCredentials | None = None
) -> CredentialLookup:
    return CredentialLookup(metadata(passwords), tokens)


def converse(exchange: Exchange, client: Any, *, extensions: str = "") -> VerifiedIdentity:
    """Run a SCRAM exchange between `exchange` and a client of scramp."""

    async def run() -> VerifiedIdentity:
        first = client.get_client_first() + extensions
        client.client_first_bare += extensions
        challenge = await exchange.step(first.encode())
        assert isinstance(challenge, Challenge)
        client.set_server_first(challenge.token.decode())
        proof = await exchange.step(client.get_client_final().encode())
        assert isinstance(proof, VerifiedIdentity)
        client.set_server_final(proof.token.decode())
        return proof

    return asyncio.run(run())


def scram_client(mechanism: ScramMechanism, user: str, password: str) -> Any:
    return scramp.ScramClient([mechanism.sasl_name], user, password)
