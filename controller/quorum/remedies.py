"""What an operator does if the files of a voter are damaged or lost."""

from __future__ import annotations

from typing import Final

from ottla.core.errors import ConfigError

AGAIN: Final = (
    "empty the folder, start the node with --join, then run 'ottla quorum remove-voter' and "
    "'ottla quorum add-voter'"
)
"""The remedy that replaces one voter. It needs a majority of the other voters."""
RECOVER: Final = (
    "stop all nodes, and run 'ottla recover brokers' with --config and this node's settings file, "
    "or with --data for a cluster of 'ottla up'; it shows its plan first"
)
"""The remedy that creates a new quorum if there is no other voter."""


class DamagedVoter(ConfigError):
    """The voter must not start. Its files cannot show whether there are other voters."""

    def __init__(self, fault: str) -> None:
        super().__init__(
            f"{fault}: do not start this voter with these files; if a majority of the controllers "
            f"runs, {AGAIN}; otherwise stop all nodes, and run 'ottla recover controller' on an "
            "intact controller, or 'ottla recover brokers' if there is none"
        )
        self.fault = fault


def damaged(path: str, reason: str) -> DamagedVoter:
    return DamagedVoter(f"{path} is damaged ({reason})")
