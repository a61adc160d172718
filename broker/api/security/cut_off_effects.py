"""Records what the latest cut-offs ended on this broker, so that a cut-off without effect can be
reported.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import Final

from ottla.core.security.accounts import CutOffEffect

REMEMBERED_MAX: Final = 100
SIMILAR_MAX: Final = 5
AT_ONCE_MAX: Final = 10


class CutOffEffects:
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
        names = {one.removeprefix("User:"): key(one) for one in (*connected, *in_console)}
        # A restore or a snapshot can cut off thousands, and nobody asks about those.
        for principal in [*principals][:AT_ONCE_MAX]:
            own, ending = key(principal), principal.removeprefix("User:").casefold()
            similar = sorted(
                one for one in names if names[one] != own and one.casefold().endswith(ending)
            )
            self.by_principal.pop(principal, None)
            self.by_principal[principal] = CutOffEffect(
                connections[own], sessions[own], tuple(similar[:SIMILAR_MAX])
            )
            if len(self.by_principal) > REMEMBERED_MAX:
                del self.by_principal[next(iter(self.by_principal))]
