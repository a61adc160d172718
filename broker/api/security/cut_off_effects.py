"""Records what the latest cut-offs ended on this broker, so that a cut-off without effect can be
reported.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import Final

from ottla.core.security.accounts import CutOffEffect

EFFECTS_MAX: Final = 100
SIMILAR_NAMES_MAX: Final = 5
PRINCIPALS_PER_CHANGE_MAX: Final = 10


class CutOffEffects:
    """How many connections and console sessions each recent cut-off of a user has ended."""

    def __init__(self) -> None:
        self.end_sessions: Callable[[], Iterable[str]] = tuple
        """Ends the console sessions that are cut off. Returns the principal of each session that
        was open before, of any user.
        """
        self.by_principal: dict[str, CutOffEffect] = {}

    def on_cut_off(
        self, principals: Collection[str], connected: Collection[str], key: Callable[[str], str]
    ) -> None:
        """End the console sessions of these principals, and record the effects of their cut-offs.

        `connected` has the principal of each connection before the cut-off. `key` is
        `ClusterState.cut_off_key`.
        """
        in_console = [*self.end_sessions()]
        connections = Counter(map(key, connected))
        sessions = Counter(map(key, in_console))
        names = {name.removeprefix("User:"): key(name) for name in (*connected, *in_console)}
        # A restore or a snapshot can cut off thousands, and nobody asks about those.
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
                tuple(similar[:SIMILAR_NAMES_MAX]),
            )
            if len(self.by_principal) > EFFECTS_MAX:
                del self.by_principal[next(iter(self.by_principal))]
