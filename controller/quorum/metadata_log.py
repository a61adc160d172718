"""The interface between the controller and the engine that replicates its log.

The controller proposes a *command*, which is an encoded change of the cluster's metadata. Once the
command is committed and applied, the controller receives its index, term and result. Every *voter*
(a controller in the Raft quorum) applies all committed commands to a `StateMachine`, in log order.
Nothing outside this folder knows which engine replicates the log.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from controller.decisions.upgrades import NodeRelease
from controller.quorum.voter_set import VoterNode, VoterSet
from ottla.core.addresses import Address
from ottla.core.errors import OttlaError
from ottla.core.identifiers import Uuid


class StateMachine(Protocol):
    """The state that committed commands change. The quorum's own thread makes all calls, one at a
    time, except that any thread may read `level`."""

    @property
    def level(self) -> int:
        """The `metadata.version` that the cluster has finalized (controller/metadata/rules.py).

        The quorum rejects the messages of a voter that does not support it.
        """
        ...

    @property
    def purge_index(self) -> int:
        """The index up to which (inclusive) the log may contain a deleted secret, or 0 if there is
        none.

        The secret is gone from the state, but older entries and snapshots still contain it. The
        voter therefore removes them from its files.
        """
        ...

    def apply(self, index: int, term: int, command: bytes) -> bytes:
        """Apply one committed command. If a command cannot be carried out, the result says so, and
        nothing is raised. The only exception is ConfigError, which ends the voter because the log
        needs a later release.

        Indexes rise but are not consecutive (no-ops, parts of large commands)."""
        ...

    def snapshot(self) -> bytes:
        """Return the whole state, in the format that `restore` reads."""
        ...

    def restore(self, data: bytes) -> None:
        """Replace the whole state."""
        ...


@dataclass(frozen=True, slots=True)
class QuorumReplica:
    """The position of one replica of the metadata log.

    `log_end_offset` is exclusive, and -1 while it is unknown. `silent_ms` is the time since the
    replica last responded to this leader, and None if it never has.
    """

    node_id: int
    directory_id: Uuid | None
    log_end_offset: int
    silent_ms: int | None


@dataclass(frozen=True, slots=True)
class QuorumDescription:
    """The state of the quorum as one voter sees it.

    `high_watermark` is exclusive. Only a leader knows the positions of the other replicas. Any
    other voter knows only its own position.
    """

    leader_id: int | None
    term: int
    high_watermark: int
    voters: tuple[QuorumReplica, ...]
    observers: tuple[QuorumReplica, ...]
    voter_set: VoterSet


@dataclass(frozen=True, slots=True)
class AppliedProposal:
    """The position and the result of a command that is committed and applied here."""

    index: int
    term: int
    result: bytes


@dataclass(frozen=True, slots=True)
class Leadership:
    """The leader of `term`, as far as this voter knows.

    `is_self` is True only once this voter leads and has applied the no-op of its own term, and with
    it everything that was ever committed (SAFETY.md, rule 13).
    """

    leader_id: int | None
    term: int
    is_self: bool


@dataclass(frozen=True, slots=True)
class VoterActivityCounters:
    """Counters of a voter's activity. A counter that stays the same shows that it is stuck."""

    turn: int
    """The number of iterations of the Raft thread's loop. It rises at least twice a second."""
    disk_probe_write_number: int | None = None
    """The sequence number of the test write that is checking the disk (disk_probe.py), or None if
    none is under way.
    """
    has_successor: bool = False
    """Whether this voter still acts as the leader, although a leader of a later term has sent it a
    message during the current iteration of the Raft thread's loop.
    """


class NotLeader(OttlaError):
    """This voter does not lead, so the command is not applied and never will be. Send it to
    `leader_id` instead.
    """

    def __init__(self, leader_id: int | None) -> None:
        hint = "no leader is known" if leader_id is None else f"voter {leader_id} is"
        super().__init__(f"this voter is not the leader of the quorum; {hint}")
        self.leader_id = leader_id


class QuorumBusy(OttlaError):
    """The quorum rejected the command, because too many are waiting. The caller may retry."""


class CommandTooLarge(OttlaError):
    """The quorum rejected the command, because it exceeds the size limit of a command."""


class ProposalOutcomeUnknown(OttlaError):
    """The outcome is unknown: the command may be applied already, later, or never."""


class MetadataLog(Protocol):
    """A replicated log of commands. Methods are called on the broker's asyncio loop."""

    @property
    def leader_id(self) -> int | None: ...

    @property
    def term(self) -> int: ...

    @property
    def last_applied(self) -> int: ...

    async def propose(self, command: bytes, timeout_ms: int) -> AppliedProposal:
        """Replicate and apply `command`.

        Raises NotLeader, QuorumBusy or CommandTooLarge if nothing happened, and
        ProposalOutcomeUnknown if the outcome is unknown.
        """
        ...

    def majority_silence_ms(self, term: int) -> int | None:
        """Return the time since a majority of the voters last confirmed this voter as leader of
        `term`.

        A new leader may have been elected since that moment, but not before it. Returns None if no
        such moment is known.
        """
        ...

    def add_leadership_listener(self, listener: Callable[[Leadership], None]) -> None:
        """Call `listener` on the loop at each change. If the leadership is known already, also call
        it at once."""
        ...

    def start(self) -> None: ...

    async def stop(self) -> None: ...


@runtime_checkable
class MonitoredVoter(Protocol):
    """A metadata log that the event loop monitors, because its threads may get stuck.

    No method waits for those threads.
    """

    @property
    def is_voter(self) -> bool: ...

    @property
    def is_alone(self) -> bool:
        """Whether there is no other voter."""
        ...

    def progress(self) -> VoterActivityCounters:
        """Return what the voter is doing.

        Each call also shows the voter that the event loop is running. If the calls stop for a long
        time, the voter hands leadership over.
        """
        ...

    def silent_voters(self) -> dict[int, str]:
        """Return the other voters that have sent nothing lately, each with the reason or ""."""
        ...


@runtime_checkable
class ResigningVoter(Protocol):
    """A metadata log whose leader can hand over to a voter that more brokers reach
    (active/succession.py). Methods are called on the broker's asyncio loop."""

    def report_searching_brokers(self, broker_ids: frozenset[int]) -> None:
        """Report to the leader which brokers ask this controller for the active controller.

        A report expires unless it is repeated.
        """
        ...

    def brokers_searching_at_followers(self) -> dict[int, frozenset[int]]:
        """Return, for each follower, the brokers that ask it for the active controller.

        Followers without such brokers are left out.
        """
        ...

    def was_leadership_transferred(self, term: int) -> bool:
        """Return whether the previous leader has handed over to this voter for `term`."""
        ...

    async def resign(self, timeout_ms: int, successor_id: int | None = None) -> bool:
        """Ask `successor_id` to take over, or the voter with the longest log if it is None.
        Commands are refused meanwhile.

        Returns True once this voter does not lead. Returns False if no other voter took over in
        time, or if there is no other voter.
        """
        ...


class QuorumAdmin(Protocol):
    """Describes the quorum, and adds or removes voters on the leader. Methods are called on the
    broker's asyncio loop.

    The changes raise NotLeader if nothing happened, and ProposalOutcomeUnknown if the outcome is
    unknown; `describe` then reveals whether the change happened. They also raise ProtocolError,
    whose message names the remedy.
    """

    def other_voter_clocks(self) -> dict[int, int | None]:
        """Return the wall time of each other voter, or None for a voter that has reported none
        lately.
        """
        ...

    def voter_releases(self) -> dict[int, NodeRelease | None]:
        """Return the release of each voter, or None if it has not connected to this voter."""
        ...

    def controllers(self) -> list[Address]:
        """Return the internal listeners of the committed voters. Voters without such an address in
        the set are left out.
        """
        ...

    async def describe(self, timeout_ms: int) -> QuorumDescription:
        """Return the quorum as this voter sees it. Raises TimeoutError."""
        ...

    async def add_voter(self, node_id: int, node: VoterNode, timeout_ms: int) -> None:
        """Send the log to a node until it has caught up, then make it a voter. Returns once the new
        set of voters is committed.

        DUPLICATE_VOTER, INVALID_REQUEST and REQUEST_TIMED_OUT mean that nothing changed.
        REQUEST_TIMED_OUT has three causes: the node could not be reached or did not catch up, a
        majority of the new set does not respond, or another change is under way.
        """
        ...

    async def remove_voter(self, node_id: int, directory_id: Uuid | None, timeout_ms: int) -> None:
        """Remove a voter. Returns once the new set is committed. Raises VOTER_NOT_FOUND,
        INVALID_REQUEST or REQUEST_TIMED_OUT. A leader that is asked to remove itself hands
        leadership over and raises NotLeader.

        INVALID_REQUEST means that it is the last voter, or that no majority of the others responds.
        """
        ...
