"""A part of the cluster that could not be checked. It is reported, and never counts as healthy."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum


class UncheckedReason(Enum):
    """Why a check failed. The values complete the sentence "… could not be checked, because"."""

    RIGHTS = "this user lacks a right"
    NO_RESPONSE = "the request failed or timed out"
    OLD_VERSION = "a node's version does not report that"


@dataclass(frozen=True, slots=True)
class UncheckedPart:
    """A part of the cluster that a health check could not examine, and the reason."""

    subject: str
    """What could not be checked, such as "the problems of node 2"."""
    reason: UncheckedReason
