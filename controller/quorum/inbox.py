"""The events that other threads send to a controller's Raft thread, which processes them in order.

A *voter* is a controller in the Raft quorum.
"""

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
class MessagesReceived:
    """A batch of messages has arrived from another voter."""

    peer_id: int
    directory_id: Uuid
    messages: list[Message]


@dataclass(frozen=True, slots=True)
class PeerConnected:
    """Another voter has accepted this voter's call."""

    peer_id: int
    directory_id: Uuid


@dataclass(frozen=True, slots=True)
class PeerDisconnected:
    """The call to another voter has ended."""

    peer_id: int


@dataclass(frozen=True, slots=True)
class PeerProcessEnded:
    """No process listens at the other voter's address, so its process has ended."""

    peer_id: int


@dataclass(frozen=True, slots=True)
class VotersReported:
    """Another voter has refused a call, and has sent its committed set of voters."""

    index: int
    voters: bytes


@dataclass(frozen=True, slots=True)
class CommandSubmitted:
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
    """A request to remove a voter. `done` receives the outcome, but may never be called."""

    node_id: int
    directory_id: Uuid | None
    timeout_seconds: float
    done: Callable[[Outcome], None]


@dataclass(frozen=True, slots=True)
class VoterJoinRequest:
    """A node asks to become a voter."""

    node_id: int
    node: VoterNode
    voters_index: int
    """The log index of the set of voters at the time of the request.

    If the set has changed since, the request is stale: it could add a node again that has just been
    removed.
    """


@dataclass(frozen=True, slots=True)
class CreateQuorum:
    """A request to begin an empty log with the first set of voters (auto_join.py)."""

    voters: VoterSet


@dataclass(frozen=True, slots=True)
class DescribeQuorum:
    """A request for the state of the quorum, which `done` receives."""

    done: Callable[[QuorumDescription], None]


@dataclass(frozen=True, slots=True)
class Resign:
    """A request that this leader transfers its leadership."""

    is_requested: bool
    """False withdraws an earlier request."""
    successor_id: int | None = None
    """The voter that should take over, or None for any voter that has the whole log."""


@dataclass(frozen=True, slots=True)
class Stop:
    """A request that the voter closes its Raft log and ends its thread."""


Event: TypeAlias = (
    MessagesReceived
    | PeerConnected
    | PeerDisconnected
    | PeerProcessEnded
    | VotersReported
    | CommandSubmitted
    | AddVoter
    | RemoveVoter
    | VoterJoinRequest
    | CreateQuorum
    | DescribeQuorum
    | Resign
    | Stop
)
