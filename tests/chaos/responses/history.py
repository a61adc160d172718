"""What single brokers acknowledged to the prober, and what they claimed in their responses.

Times are monotonic seconds. A request begins before it is sent, and ends after its response has
arrived. Several threads append to the lists, so their order means nothing.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from enum import Enum

from tests.chaos.history import Place

NEVER = math.inf


class Api(Enum):
    """The request of a probe, and the meaning of `Response.value`."""

    LIST_OFFSETS = "ListOffsets"
    """The end offset."""
    FETCH = "Fetch"
    """The requested offset."""
    OFFSET_FETCH = "OffsetFetch"
    """The committed offset. The place is the group, and partition 0."""
    METADATA = "Metadata"
    """Nothing. The place is the topic, and partition 0."""


@dataclass(frozen=True, slots=True)
class Response:
    """One claim of a broker. An error that makes a client retry is no claim."""

    api: Api
    broker_id: int
    place: Place
    began_at: float
    ended_at: float
    value: int = 0
    is_missing: bool = False
    """The offset is out of range, the group has no committed offset, or the topic is unknown."""


@dataclass(frozen=True, slots=True)
class Append:
    """A record was acknowledged with acks=all. `end_offset` is the offset after it."""

    place: Place
    end_offset: int
    acknowledged_at: float


@dataclass(slots=True)
class OffsetCommit:
    """No two commits have the same offset. One that failed can take effect at any later time."""

    group: str
    offset: int
    began_at: float
    acknowledged_at: float = NEVER


@dataclass(slots=True)
class Lifetime:
    """A topic certainly exists from the response to its creation until its deletion begins."""

    created_at: float
    deletion_began_at: float = NEVER


@dataclass
class ProbeHistory:
    broker_ids: tuple[int, ...]
    appends: list[Append] = field(default_factory=list)
    commits: list[OffsetCommit] = field(default_factory=list)
    topics: dict[str, Lifetime] = field(default_factory=dict)
    """In the order of their creation. No name is used twice."""
    responses: list[Response] = field(default_factory=list)
    refusals: list[tuple[int, float]] = field(default_factory=list)
    """A broker whose port refused a connection, and the time."""
