"""Decides how long a connection that logged in with a password stays open.

controller/decisions/user_commands.py defines which changes end the logins of a password. The
session of an old password that was kept expires with that password.

A connection that changes its own password is *spared*. Otherwise the client would never receive the
response, and could not ask again. If it has set a password, it continues as a login with that
password. If it has removed its password, it has `SPARED_MS` to finish its work.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from ottla.core.security.scram import ScramMechanism
lazy from broker.api.security.sasl.authentication import Authentication
lazy from broker.api.security.sasl.exchange import MatchedPassword
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.control.security_admin import ScramCredentialChanges
lazy from controller.metadata.state import ClusterState
lazy from ottla.core.clock import Clock

SPARED_MS: Final = 60_000


def remaining_ms(password: MatchedPassword, state: ClusterState, timestamp_ms: int) -> int | None:
    """Return how long a login with `password` may continue. Returns None if there is no limit."""
    stored = state.scram_credentials.get((password.user, password.mechanism))
    password_id = password.credential.password_id
    if stored is None:
        return 0
    if stored.password_id == password_id:
        return None
    if stored.old is not None and stored.old.credential.password_id == password_id:
        return max(0, stored.old.expiry_timestamp_ms - timestamp_ms)
    return 0


def limit_session_to_password(sasl: Authentication, state: ClusterState, clock: Clock) -> bool:
    """Let a session expire with its password. Return False if the session has to end at once."""
    if sasl.proof is None or sasl.proof.password is None:
        return True
    left_ms, now_ms = remaining_ms(sasl.proof.password, state, clock.timestamp_ms()), clock.now_ms()
    end_ms = None if left_ms is None else max(now_ms + left_ms, sasl.spared_until_ms)
    sasl.limit_session(end_ms)
    return end_ms is None or end_ms > now_ms


@contextmanager
def sparing_requester(
    sasl: Authentication | None,
    changes: ScramCredentialChanges,
    metadata: MetadataCache,
    clock: Clock,
) -> Iterator[None]:
    """Spare the connection of `sasl` while it makes `changes`, if they concern its own user."""
    if sasl is None or sasl.proof is None or (used := sasl.proof.password) is None:
        yield
        return
    own = {mechanism: new for user, mechanism, new in changes if user == used.user}
    if own and not sasl.spared_until_ms:  # further requests do not extend the time
        sasl.spared_until_ms = clock.now_ms() + SPARED_MS
    try:
        yield
    finally:
        state = metadata.state
        if remaining_ms(used, state, clock.timestamp_ms()) is not None:
            for mechanism in ScramMechanism:
                stored = state.scram_credentials.get((used.user, mechanism))
                if stored is not None and stored == own.get(mechanism):
                    used = replace(used, mechanism=mechanism, credential=stored)
                    sasl.proof = replace(sasl.proof, password=used)
        if remaining_ms(used, state, clock.timestamp_ms()) != 0:
            sasl.spared_until_ms = 0
        limit_session_to_password(sasl, state, clock)
