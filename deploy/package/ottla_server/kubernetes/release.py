"""What the chart passes to its jobs: the template `ottla.release`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Release:
    """The state that a Helm release is about to have."""

    name: str
    broker_count: int
    is_secure: bool
    storage: Mapping[str, Mapping[str, str]]
    """The `size` and `className` of the volumes, by role."""
    variables: Mapping[str, str]
    """The settings that all nodes share."""
    certificates: Mapping[str, Mapping[str, Sequence[str]]]
    """The DNS names of each certificate, by the secrets of the authority and of the certificate.

    The mapping is empty if something else issues the certificates.
    """
    allow_data_loss: bool = False
