"""Records how many connections and web console sessions each recent cut-off closed on this broker.

An administrator *cuts off* a user to end the user's access at once (network/cut_offs.py). A cut-off
that closes nothing may have a misspelled name. The record therefore also lists similar names of
connected users, so that this can be reported.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import Final

from ottla.core.security.accounts import CutOffEffect

REMEMBERED_PRINCIPALS_MAX: Final = 100
SIMILAR_PRINCIPALS_MAX: Final = 5
PRINCIPALS_PER_CHANGE_MAX: Final = 10


class BlockedUserDisconnects:
    """How many connections and console sessions each recent cut-off of a user has ended."""

    def __init__(self) -> None:
        self.end_sessions: Callable[[], Iterable[str]] = tuple
        """A callback that closes the console sessions of cut-off users.

        It returns the principal of every session that was open before the call, including those of
        other users.
        """
        self.by_principal: dict[str, CutOffEffect] = {}

    def on_users_blocked(
        self, principals: Collection[str], connected: Collection[str], key: Callable[[str], str]
    ) -> None:
        """End the console sessions of these principals, and record the effects of their cut-offs.

        `connected` has the principal of each connection before the cut-off. `key` is
        `ClusterState.normalized_principal`, which maps different spellings of a principal to the
        same string.
        """
        in_console = [*self.end_sessions()]
        connections = Counter(map(key, connected))
        sessions = Counter(map(key, in_console))
        names = {name.removeprefix("User:"): key(name) for name in (*connected, *in_console)}
        # A restore or a metadata snapshot can cut off thousands of users at once. Nobody asks for
        # the effects of those, so only the first few are recorded.
        for principal in [*principals][:PRINCIPALS_PER_CHANGE_MAX]:
            principal_key, suffix = key(principal), principal.removeprefix("User:").casefold()
            similar = sorted(
                name
                for name in names
                if names[name] != principal_key and name.casefold().endswith(suffix)
            )
            self.by_principal.pop(principal, None)
            self.by_principal[principal] = CutOffEffect(
                connections[principal_key],
                sessions[principal_key],
                tuple(similar[:SIMILAR_PRINCIPALS_MAX]),
            )
            if len(self.by_principal) > REMEMBERED_PRINCIPALS_MAX:
                del self.by_principal[next(iter(self.by_principal))]
