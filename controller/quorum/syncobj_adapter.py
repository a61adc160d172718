# ruff: noqa: N802 - the names of the library's methods are its own
"""Wraps the Raft library pysyncobj for engine.py, with the Raft paper's names and typed messages.

This is the only module that knows the library's private names and its message dictionaries. It
contains no Raft logic: every decision is made in engine.py, or in the library's own code. A *voter*
is a controller in the quorum, and its *Raft log* is the file with its entries, term and vote.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Any

from controller.quorum import library
from controller.quorum.library import Node
from controller.quorum.messages import (
    AppendEntries,
    InstallSnapshot,
    Message,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from controller.quorum.raft_log import Entry, RaftLog
from controller.quorum.snapshot_store import SnapshotStore
from controller.quorum.timings import Timings
from ottla.core.errors import InvariantError


class Role(Enum):
    """The role of a voter in its current term. The values are the library's."""

    FOLLOWER = 0
    CANDIDATE = 1
    LEADER = 2


_ROLES = tuple(Role)  # by value, which is faster than calling `Role`


@dataclass(frozen=True, slots=True)
class Callbacks:
    """The engine's functions that the library calls in place of its own."""

    send: Callable[[Node, Message], None]
    election_timeout: Callable[[], float]
    """Returns a new random election timeout in seconds."""
    apply_committed: Callable[[], bool]
    """Returns whether it applied an entry. A leader then sends AppendEntries at once."""
    append_submitted: Callable[[], None]
    compact_log: Callable[[], None]


class RaftCore:
    """The Raft state of one voter, and the steps of Raft that the library carries out.

    Times are in seconds of `library.now`. The sets and dictionaries are the library's own objects,
    so the engine changes them in place.
    """

    def __init__(
        self,
        node: Node,
        other_voters: Iterable[Node],
        raft_log: RaftLog,
        snapshots: SnapshotStore,
        timings: Timings,
        callbacks: Callbacks,
    ) -> None:
        self._raft_log = raft_log
        self._syncobj: Any = _HookedSyncObj(
            node, other_voters, _make_syncobj_conf(timings, raft_log), callbacks
        )
        self._syncobj._SyncObj__serializer = _SnapshotPieceSource(snapshots)
        self._syncobj._SyncObj__needLoadDumpFile = False
        self.other_voters: set[Node] = self._syncobj._SyncObj__otherNodes
        self.learners: set[Node] = self._syncobj._SyncObj__readonlyNodes
        """The nodes that receive the log, but count for no majority."""
        self.connected_nodes: set[Node] = self._syncobj._SyncObj__connectedNodes
        self.next_index: dict[Node, int] = self._syncobj._SyncObj__raftNextIndex
        """The index of the next entry that the leader sends to each node."""
        self.match_index: dict[Node, int] = self._syncobj._SyncObj__raftMatchIndex
        """The index of the last entry that each node is known to have, or 0."""
        self.last_response_at: dict[Node, float] = self._syncobj._SyncObj__lastResponseTime
        """When each node last responded to this leader, or else when the leader began to wait."""

    # State that survives a restart

    @property
    def current_term(self) -> int:
        term: int = self._syncobj._SyncObj__raftCurrentTerm
        return term

    @property
    def voted_for(self) -> int | None:
        """The id of the candidate that received this voter's vote in the current term."""
        node_id: int | None = self._syncobj._SyncObj__votedForNodeId
        return node_id

    def set_term(self, term: int, *, voted_for: int | None) -> None:
        """Set the current term and the vote. Both are on disk when this returns."""
        self._syncobj._SyncObj__setCurrentTerm(term, voted_for)

    def entries(self, first_index: int, count: int) -> list[Entry]:
        entries: list[Entry] = self._syncobj._SyncObj__getEntries(first_index, count)
        return entries

    def delete_entries_from(self, index: int) -> None:
        self._syncobj._SyncObj__deleteEntriesFrom(index)

    # State of every voter

    @property
    def role(self) -> Role:
        state: int = self._syncobj._SyncObj__raftState
        return _ROLES[state]

    @role.setter
    def role(self, role: Role) -> None:
        self._syncobj._SyncObj__setState(role.value)

    @property
    def leader(self) -> Node | None:
        leader: Node | None = self._syncobj._SyncObj__raftLeader
        return leader

    @leader.setter
    def leader(self, leader: Node | None) -> None:
        self._syncobj._SyncObj__raftLeader = leader

    @property
    def commit_index(self) -> int:
        """The index of the last entry that is known to be committed."""
        index: int = self._syncobj._SyncObj__raftCommitIndex
        return index

    def set_commit_index(self, index: int) -> None:
        """Set the commit index here and in the Raft log, which first syncs its entries."""
        self._syncobj._SyncObj__raftCommitIndex = index
        self._raft_log.setRaftCommitIndex(index)

    @property
    def last_applied(self) -> int:
        index: int = self._syncobj._SyncObj__raftLastApplied
        return index

    @last_applied.setter
    def last_applied(self, index: int) -> None:
        self._syncobj._SyncObj__raftLastApplied = index

    @property
    def election_deadline(self) -> float:
        deadline: float = self._syncobj._SyncObj__raftElectionDeadline
        return deadline

    @election_deadline.setter
    def election_deadline(self, deadline: float) -> None:
        self._syncobj._SyncObj__raftElectionDeadline = deadline

    @property
    def is_transfer_target(self) -> bool:
        """Whether the leader has sent TimeoutNow, and this voter's election has not begun yet."""
        is_target: bool = self._syncobj._SyncObj__transferInProgress
        return is_target

    @is_transfer_target.setter
    def is_transfer_target(self, is_target: bool) -> None:
        self._syncobj._SyncObj__transferInProgress = is_target

    # State of a leader

    @property
    def no_op_index(self) -> int:
        """The index of the no-op with which this leader began its term."""
        index: int = self._syncobj._SyncObj__noopIDx
        return index

    @property
    def heartbeat_deadline(self) -> float:
        deadline: float = self._syncobj._SyncObj__newAppendEntriesTime
        return deadline

    @property
    def check_quorum_seconds(self) -> float:
        """How long a leader keeps leading without responses from a majority."""
        seconds: float = self._syncobj.conf.leaderFallbackTimeout
        return seconds

    @check_quorum_seconds.setter
    def check_quorum_seconds(self, seconds: float) -> None:
        self._syncobj.conf.leaderFallbackTimeout = seconds

    # Steps that the library carries out

    def tick(self) -> None:
        """Run the library's main loop once.

        1. After the election deadline, a voter becomes a candidate and sends RequestVote.
        2. A leader commits what a majority has. It steps down if no majority responds.
        3. The library calls `apply_committed`, and a leader sends AppendEntries if they are due.
        4. The library calls `append_submitted` and `compact_log`.
        """
        self._syncobj._onTick(0.0)

    def become_leader(self) -> None:
        """Lead in the current term: reset next and match indexes, append a no-op and send it."""
        self._syncobj._SyncObj__onBecomeLeader()

    def send_append_entries(self) -> None:
        """Send each connected node the entries or the snapshot that it lacks, or a heartbeat."""
        self._syncobj._SyncObj__sendAppendEntries()

    def transfer_leadership(self, successor: Node | None) -> None:
        """Send TimeoutNow to `successor` if it has the whole log.

        If `successor` is None, the library chooses the connected voter with the longest log.
        """
        self._syncobj.transferLeadership(successor)

    def on_request_vote(self, candidate: Node, request: RequestVote) -> None:
        """Adopt a higher term, and grant the vote if Raft's rules allow it."""
        message = {
            "type": "request_vote",
            "term": request.term,
            "last_log_index": request.last_log_index,
            "last_log_term": request.last_log_term,
        }
        self._syncobj._SyncObj__onMessageReceived(candidate, message)

    def on_timeout_now(self, sender: Node, request: TimeoutNow) -> None:
        """Begin an election in the next tick, if the sender is the current leader."""
        message = {"type": "timeout_now", "term": request.term}
        self._syncobj._SyncObj__onMessageReceived(sender, message)


def message_from_library_dict(message: dict[str, Any]) -> Message:
    """Convert a dictionary that the library sends to a typed message.

    Raises InvariantError for the kinds that Ottla never causes: forwarded proposals, and pieces of
    a large entry.
    """
    match message["type"]:
        case "append_entries" if "transmission" in message:
            raise InvariantError("the log contains an entry that is too large for one message")
        case "append_entries" if "entries" in message:
            return AppendEntries(
                term=message["term"],
                prev_log_index=message["prevLogIdx"],
                prev_log_term=message["prevLogTerm"],
                entries=tuple(message["entries"]),
                leader_commit=message["commit_index"],
            )
        case "append_entries":
            piece, _, _ = message["serialized"] or (b"", False, False)
            return InstallSnapshot(message["term"], piece, leader_commit=message["commit_index"])
        case "request_vote":
            return RequestVote(message["term"], message["last_log_index"], message["last_log_term"])
        case "response_vote":
            return RequestVoteResponse(message["term"])
        case "timeout_now":
            return TimeoutNow(message["term"])
        case kind:
            raise InvariantError(f"a message of kind {kind!r} cannot be sent to a voter")


class _HookedSyncObj(library.SyncObj):  # type: ignore[misc]
    """The library's class, with the methods overridden that `Callbacks` replaces."""

    def __init__(
        self, node: Node, other_voters: Iterable[Node], settings: Any, callbacks: Callbacks
    ) -> None:
        self._callbacks = callbacks
        super().__init__(node, other_voters, conf=settings, transport=_Transport(callbacks.send))

    def _SyncObj__generateRaftTimeout(self) -> float:
        return self._callbacks.election_timeout()

    def _SyncObj__applyLogEntries(self) -> bool:
        return self._callbacks.apply_committed()

    def _checkCommandsToApply(self) -> None:
        self._callbacks.append_submitted()

    def _SyncObj__tryLogCompaction(self) -> None:
        self._callbacks.compact_log()


class _Transport(library.Transport):  # type: ignore[misc]
    """Replaces the library's network transport. It passes each message to the engine."""

    def __init__(self, send: Callable[[Node, Message], None]) -> None:
        super().__init__(None, None, [])
        self._send = send

    def send(self, node: Node, message: dict[str, Any]) -> bool:
        self._send(node, message_from_library_dict(message))
        return True


class _SnapshotPieceSource:
    """Replaces the library's source of snapshots to send."""

    def __init__(self, snapshots: SnapshotStore) -> None:
        self._snapshots = snapshots

    def getTransmissionData(self, node: Node) -> tuple[bytes, bool, bool] | None:
        return self._snapshots.next_piece_for(node)

    def cancelTransmisstion(self, node: Node) -> None:
        self._snapshots.cancel_sending(node)


def _make_syncobj_conf(timings: Timings, raft_log: RaftLog) -> Any:
    return library.SyncObjConf(
        autoTick=False,
        appendEntriesUseBatch=False,
        appendEntriesPeriod=timings.heartbeat_ms / 1000,
        appendEntriesBatchSizeBytes=256 * 1024,
        raftMinTimeout=timings.election_min_ms / 1000,
        raftMaxTimeout=timings.election_max_ms / 1000,
        leaderFallbackTimeout=timings.check_quorum_timeout_ms / 1000,
        connectionTimeout=max(1.0, timings.election_max_ms / 1000),
        dynamicMembershipChange=False,
        journalFile=raft_log,
        fullDumpFile=None,
        useFork=False,
    )
