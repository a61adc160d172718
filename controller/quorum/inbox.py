"""The events that other threads send to the thread of a voter, which processes them in order."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeAlias

from controller.quorum.messages import Message
from controller.quorum.metadata_log import QuorumDescription
from controller.quorum.outcomes import Outcome
from controller.quorum.voter_set import VoterNode, VoterSet
from ottla.core.identifiers import Uuid


@dataclass(frozen=True, slots=True)
class Received:
    peer_id: int
    directory_id: Uuid
    messages: list[Message]


@dataclass(frozen=True, slots=True)
class Connected:
    peer_id: int
    directory_id: Uuid


@dataclass(frozen=True, slots=True)
class Disconnected:
    peer_id: int


@dataclass(frozen=True, slots=True)
class Gone:
    """No process listens at this voter's address any more."""

    peer_id: int


@dataclass(frozen=True, slots=True)
class ToldVoters:
    index: int
    voters: bytes


@dataclass(frozen=True, slots=True)
class Submitted:
    """The entries of one command. `done` receives the outcome, but may never be called."""

    entries: list[bytes]
    done: Callable[[Outcome], None]


@dataclass(frozen=True, slots=True)
class AddVoter:
    """A request to add a voter. `done` receives the outcome, but may never be called."""

    node_id: int
    node: VoterNode
    timeout_seconds: float
    done: Callable[[Outcome], None]


@dataclass(frozen=True, slots=True)
class RemoveVoter:
    node_id: int
    directory_id: Uuid | None
    timeout_seconds: float
    done: Callable[[Outcome], None]


@dataclass(frozen=True, slots=True)
class Admit:
    """A node asks to become a voter."""

    node_id: int
    node: VoterNode
    voters_index: int
    """The index of the set of voters at the time of the request. If the set has changed since, the
    request could undo a removal.
    """


@dataclass(frozen=True, slots=True)
class CreateQuorum:
    voters: VoterSet


@dataclass(frozen=True, slots=True)
class Describe:
    done: Callable[[QuorumDescription], None]


@dataclass(frozen=True, slots=True)
class Resign:
    wanted: bool
    successor_id: int | None = None
    """The voter that should take over, or None for any voter that has the whole log."""


@dataclass(frozen=True, slots=True)
class Stop:
    pass


Event: TypeAlias = (
    Received
    | Connected
    | Disconnected
    | Gone
    | ToldVoters
    | Submitted
    | AddVoter
    | RemoveVoter
    | Admit
    | CreateQuorum
    | Describe
    | Resign
    | Stop
)
