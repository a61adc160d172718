"""What a broker reports about its isolation, in response to the call `serve-reads`."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Standing:
    broker_id: int
    refusal: str = ""
    """Why the call cannot make the broker serve reads. Empty: it can."""
    cause: str = ""
    """Of the problem BROKER_ISOLATED. Empty: the broker is not isolated."""
    remedy: str = ""
    is_confirmed: bool = False
    """Whether a controller confirms the broker, which proves that the cluster runs."""
