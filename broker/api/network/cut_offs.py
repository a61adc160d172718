"""Closes the connections of users who are cut off (controller/decisions/account_commands.py).

An administrator *cuts off* a user to end the user's access at once, including its open connections.

This module also ends logins that are under way with a credential that was just replaced. A client
could otherwise pause in the middle of SCRAM, and finish with the old password later.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from broker.api.network.listener import Server
    from broker.api.security.cut_off_effects import BlockedUserDisconnects
    from broker.api.security.session import Session
    from broker.control.metadata_cache import MetadataCache, MetadataDelta


def disconnect_blocked_users(
    server: Server, metadata: MetadataCache, effects: BlockedUserDisconnects
) -> None:
    """Close the connections of users whenever the metadata cuts them off.

    The connections are closed before the broker confirms the change to the controller.
    """

    def on_change(delta: MetadataDelta) -> None:
        if delta.cut_off:
            key, connected = metadata.state.normalized_principal, server.principals()
            effects.on_users_blocked(delta.cut_off, connected, key)
            keys = {*map(key, delta.cut_off)}
            spellings = {principal for principal in connected if key(principal) in keys}
            delta = replace(delta, cut_off=delta.cut_off | spellings)
        if delta.cut_off or delta.users_with_changed_password:
            server.disconnect(lambda session: reason_to_close_connection(session, delta))

    server.admits = lambda principal: metadata.state.admits(principal)
    metadata.subscribe(on_change)


def reason_to_close_connection(session: Session, delta: MetadataDelta) -> str | None:
    """Return why this metadata change closes a connection, or None if it does not.

    A cut-off also removes the delegation tokens of other owners whose secrets the user may know. A
    session does not record which token it used. All token sessions of those owners are therefore
    closed, and the clients whose tokens are still valid connect again.
    """
    if session.principal in delta.cut_off:
        return f"an administrator has cut off {session.principal!r}"
    if delta.cut_off and session.by_token and session.principal in delta.removed_token_owners:
        return "a cut-off has removed a delegation token of its user"
    name = None if session.sasl is None else session.sasl.claimed_user
    if name in delta.users_with_changed_password or name in delta.tokens:
        return "its credential changed while the client authenticated"
    return None
