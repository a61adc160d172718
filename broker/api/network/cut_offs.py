"""Closes the connections whose user is cut off, or whose password or delegation token has ended.

An administrator *cuts off* a user to end the user's access at once, including its open connections
(controller/decisions/account_commands.py).

This module also ends logins that are under way with a credential that was just replaced. A client
could otherwise pause in the middle of SCRAM, and finish with the old password later.
"""

from __future__ import annotations

from dataclasses import replace

from broker.api.security.password_logins import limit_session_to_password
from ottla.core.security.scram import ScramMechanism
lazy from broker.api.network.listener import Server
lazy from broker.api.security.cut_off_effects import BlockedUserDisconnects
lazy from broker.api.security.session import Session
lazy from broker.control.metadata_cache import MetadataCache, MetadataDelta
lazy from controller.metadata.state import ClusterState
lazy from ottla.core.clock import Clock


def disconnect_blocked_users(
    server: Server, metadata: MetadataCache, effects: BlockedUserDisconnects
) -> None:
    """Close the connections of users whenever the metadata ends their access.

    The connections are closed before the broker confirms the change to the controller.
    """

    def on_change(delta: MetadataDelta) -> None:
        if delta.cut_off:
            key, connected = metadata.state.normalized_principal, server.principals()
            effects.on_users_blocked(delta.cut_off, connected, key)
            keys = {*map(key, delta.cut_off)}
            spellings = {principal for principal in connected if key(principal) in keys}
            delta = replace(delta, cut_off=delta.cut_off | spellings)
        if delta.cut_off or delta.users_with_changed_password or delta.tokens or delta.snapshot:
            state, clock = metadata.state, server.clock
            server.disconnect(
                lambda session: reason_to_close_connection(session, delta, state, clock)
            )

    server.admits = lambda principal: metadata.state.admits(principal)
    metadata.subscribe(on_change)


def reason_to_close_connection(
    session: Session, delta: MetadataDelta, state: ClusterState, clock: Clock
) -> str | None:
    """Return why this metadata change closes a connection, or None if it does not.

    `state` contains the change. A session whose password will expire gets that expiry.
    """
    if session.principal in delta.cut_off:
        return f"an administrator has cut off {session.principal!r}"
    if (sasl := session.sasl) is None:
        return None
    if not limit_session_to_password(sasl, state, clock):
        return f"the password of {session.principal!r} was replaced or removed"
    token_id = None if sasl.proof is None else sasl.proof.token_id
    if token_id is not None and token_id not in state.delegation_tokens:
        return "its delegation token was removed"
    name = sasl.claimed_user
    if name in delta.tokens or (
        name in delta.users_with_changed_password and not _keeps_old_password(state, name)
    ):
        return "its credential changed while the client authenticated"
    return None


def _keeps_old_password(state: ClusterState, user: str) -> bool:
    """Return whether the last change kept the old password, so that logins may finish with it."""
    stored = [state.scram_credentials.get((user, mechanism)) for mechanism in ScramMechanism]
    return any(stored) and all(credential.old for credential in stored if credential)
