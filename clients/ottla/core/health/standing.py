"""What a broker reports about its isolation, in response to the call `serve-reads`.

A broker is *isolated* if it cannot confirm that it still leads its partitions. It then refuses
clients. With the admin call `serve-reads`, an operator asks such a broker to serve reads anyway.
"""

from __future__ import annotations

from dataclasses import dataclass

from ottla.core.health.steps import Step


@dataclass(frozen=True, slots=True)
class IsolationStatus:
    """Whether a broker is isolated from its cluster, and whether it can be made to serve reads."""

    broker_id: int
    refusal: str = ""
    """Why the call cannot make the broker serve reads. It is empty if the call can."""
    cause: str = ""
    """The cause of the problem BROKER_ISOLATED. It is empty if the broker is not isolated."""
    remedy: str = ""
    is_confirmed: bool = False
    """Whether a controller still confirms this broker's membership.

    If so, the rest of the cluster is running.
    """
    steps: tuple[Step, ...] = ()
    """The steps of `remedy`."""
