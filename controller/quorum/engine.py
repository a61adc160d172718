# ruff: noqa: N802, N803 - the names of the library's methods are its own
"""One voter: pysyncobj with guards against its faults. One thread drives it, without sockets.

`GuardedSyncObj` overrides the faulty parts of the library. README.md lists each fault and its
guard. Two parts are independent of the library: the set of voters (members.py), and the count of
pre-votes and votes (elections.py).

The caller passes in what arrived (`receive`, `peer_connected`, `peer_disconnected`, `submit`), then
calls `turn()` once. It may omit the turn after a message that changes nothing, which is every
message of an idle quorum. `_flush` fixes the order of effects in a turn:

- Votes and acknowledgements must survive a crash. They are sent after the journal is synced.
- New entries are sent before the sync, so that the leader's disk and the followers' disks work at
  the same time. The leader counts itself only in a later turn, or after the sync in
  `setRaftCommitIndex`.

If any method raises an OSError of the journal or an InvariantError, this voter must stop. The
exception is `ForeignLeader`, after which the log is unchanged and the voter can continue.
"""

from __future__ import annotations

import logging
import random
from collections import deque
from collections.abc import Callable
from typing import Any

from controller import distance
from controller.quorum import library
from controller.quorum.applied import AppliedState
from controller.quorum.commands import encode_voters
from controller.quorum.elections import Elections
from controller.quorum.journal import Entry, Journal
from controller.quorum.library import CANDIDATE, FOLLOWER, Node, SyncObj
from controller.quorum.members import Members, voters_in
from controller.quorum.messages import PROMISES, Message
from controller.quorum.outcomes import Applied, Lost, Outcome, Refused
from controller.quorum.send_buffer import SendBuffer
from controller.quorum.snapshot_store import SnapshotStore
from controller.quorum.timings import Timings
from controller.quorum.voter_changes import VoterChanges
from controller.quorum.voter_set import VoterNode, VoterSet
from ottla.core.errors import DecodeError, InvariantError
from ottla.core.identifiers import Uuid

_log = logging.getLogger(__name__)

APPLY_SECONDS_MAX = 0.02  # per turn, so that a long backlog does not delay heartbeats
IDLE_SECONDS_MAX = 0.5


class ForeignLeader(InvariantError):
    """A leader has another history than this voter. Unless Ottla has a bug, one of the two runs on
    a copy of a metadata folder, or belongs to another quorum."""


class GuardedSyncObj(SyncObj):  # type: ignore[misc]
    """One voter, or a node that may become one. `configured` contains the voters that the settings
    name. `is_founder` tells whether this node was formatted as one of the first voters. The class
    has no properties, because the library's constructor evaluates every attribute."""

    _SyncObj__transferInProgress: bool
    _SyncObj__raftElectionDeadline: float
    _SyncObj__raftLeader: Node | None

    def __init__(
        self,
        node_id: int,
        configured: VoterSet,
        journal: Journal,
        state: AppliedState,
        snapshots: SnapshotStore,
        send: Callable[[int, Message], None],
        *,
        is_founder: bool,
        timings: Timings,
        source: random.Random,
    ) -> None:
        self._node_id = node_id
        self._journal = journal
        self._state = state
        self._snapshots = snapshots
        self._timings = timings
        self._send = send
        self._submitted: deque[tuple[list[bytes], Callable[[Outcome], None]]] = deque()
        self._waiting: dict[int, tuple[int, Callable[[Outcome], None]]] = {}
        self._backlog = False
        self._confirmed: tuple[Node, int, int] | None = None
        self._confirm_again_at = float("-inf")
        self._heard_commit_index: int | None = None
        self._directories: dict[int, Uuid] = {}  # the directory ids of connected nodes
        applied = snapshots.recover(journal, state)
        self.members = Members(
            node_id, journal.header.directory_id, configured, is_founder=is_founder
        )
        self.members.read_log(state.voters, journal[:])
        conf = _settings(timings, journal)
        self._elections = Elections(node_id, conf.raftMinTimeout, conf.raftMaxTimeout, source)
        self._send_buffer = SendBuffer(self.members)
        super().__init__(
            Node(node_id),
            [Node(voter) for voter in self.members.voters.ids if voter != node_id],
            conf=conf,
            transport=self._send_buffer,
        )
        self.changes = VoterChanges(self, node_id, timings.election_min_ms / 1000)
        self._SyncObj__serializer = snapshots
        self._SyncObj__needLoadDumpFile = False
        self._SyncObj__raftLastApplied = applied
        if self.raftCommitIndex < applied:
            self._SyncObj__raftCommitIndex = applied
            journal.setRaftCommitIndex(applied)
        if not self._SyncObj__otherNodes:
            self._SyncObj__raftElectionDeadline = float("-inf")  # nobody to wait for
        journal.sync()

    # Driving

    def receive(self, peer_id: int, message: Message) -> bool:
        """Process one message from another voter. The caller passes each message at most once and
        in the order in which it was sent. It has checked the sender with `Members.fault_of`.

        Returns whether a turn must follow. If not, the response is already sent.
        """
        node = Node(peer_id)
        before = self._position(node)
        self._SyncObj__onMessageReceived(node, message)
        is_heartbeat = message.get("entries") == [] or message.get("success")
        if not is_heartbeat or self._position(node) != before or self.changes.is_under_way():
            return True
        if self._send_buffer.messages:
            self._flush()
        return False

    def _position(self, node: Node) -> tuple[object, ...]:
        """Return all values that a heartbeat or its response can change, and that a turn
        acts on.
        """
        leadership = self._SyncObj__raftCurrentTerm, self._SyncObj__raftLeader
        return leadership, self._SyncObj__raftCommitIndex, self._SyncObj__raftMatchIndex.get(node)

    def peer_connected(self, peer_id: int, directory_id: Uuid) -> None:
        node = Node(peer_id)
        self._directories[peer_id] = directory_id
        self._SyncObj__onNodeConnected(node)
        if self._isLeader() and node in self._SyncObj__raftMatchIndex:
            # The peer may be another process with another disk, so it must show again which entries
            # it has.
            self._SyncObj__raftMatchIndex[node] = 0
        self._maybe_hasten_first_election()

    def _maybe_hasten_first_election(self) -> None:
        """Start the first election of a new cluster early, since there is no leader to wait for.

        Once all voters are connected, they request pre-votes in the order of their ids.
        """
        others = [node.id for node in self._SyncObj__otherNodes]
        if self.raftCurrentTerm == 0 and all(one in self._directories for one in others):
            ahead = sum(one < self._node_id for one in others)
            wait_ms = self._timings.first_election_ms + ahead * self._timings.first_election_step_ms
            soon = library.now() + wait_ms / 1000
            self._SyncObj__raftElectionDeadline = min(self._SyncObj__raftElectionDeadline, soon)

    def peer_disconnected(self, peer_id: int) -> None:
        self._directories.pop(peer_id, None)
        self._SyncObj__onNodeDisconnected(Node(peer_id))
        self._snapshots.cancelTransmisstion(Node(peer_id))

    def peer_gone(self, peer_id: int) -> None:
        """Handle a peer at whose address no process listens.

        If that peer was the leader, this voter requests pre-votes soon, without waiting for the
        election time.
        """
        if self._SyncObj__raftLeader == Node(peer_id) and not self._isLeader():
            # If the leader is alive after all, no other voter grants a pre-vote.
            timings = self._timings
            soon = library.now() + self._elections.lose_leader(
                timings.gone_election_min_ms / 1000, timings.gone_election_max_ms / 1000
            )
            deadline = min(self._SyncObj__raftElectionDeadline, soon)
            self._SyncObj__raftElectionDeadline = deadline

    def submit(self, entries: list[bytes], done: Callable[[Outcome], None]) -> None:
        """If this voter leads, append `entries` to the log in this turn, with no other entry
        between them. `done` receives the outcome of the last entry, but may never be called if no
        leader can be reached."""
        self._submitted.append((entries, done))

    def is_empty(self) -> bool:
        """Return whether this disk has never been part of a quorum. Any thread may call this.

        An entry is added only with a term, or by `create_quorum`.
        """
        return not (self.raftCurrentTerm or self.members.index or self.members.may_lead())

    def create_quorum(self, voters: VoterSet) -> None:
        """Begin an empty log with the first set of voters. Only this node can then be elected, and
        only by the disks that the set names. The entry has term 0, which no leader has."""
        if self.is_empty():
            _log.info("all controllers are empty, so this one creates a new cluster")
            self._add_entry(library.REGULAR + encode_voters(voters), self._last_index() + 1, 0)
            self._journal.sync()
            self._maybe_hasten_first_election()

    def is_leading(self) -> bool:
        """Return whether this voter is elected. It may not have applied its no-op yet."""
        return bool(self._isLeader())

    def try_transfer(self, successor_id: int | None = None) -> None:
        """Ask `successor_id`, or any voter if it is None, to hold an election now.

        Does nothing unless that voter has the whole log.
        """
        self.transferLeadership(None if successor_id is None else Node(successor_id))

    def turn(self) -> float:
        """Do everything that is due. Returns the seconds until the next turn if nothing arrives
        before."""
        if self._isLeader():
            self.members.settle(self._node_id)
        self.changes.step(library.now())
        self._onTick(0.0)
        if not self._SyncObj__otherNodes and self._last_index() > self.raftCommitIndex:
            self._onTick(0.0)  # a quorum of one commits what it just appended
        self.members.note_commit(self.raftCommitIndex)
        self._flush()
        return self._seconds_to_next_turn()

    def shutdown(self) -> None:
        """Sync and close the journal."""
        self._snapshots.settle()
        self._journal.close()

    def abandon_waiting(self) -> None:
        """Report an outcome for every waiting command, because this voter ends."""
        self.changes.abandon()
        for _, done in self._waiting.values():
            _tell(done, Lost())
        for _, done in self._submitted:
            _tell(done, Refused(None))
        self._waiting.clear()
        self._submitted.clear()

    def waiting_count(self) -> int:
        return len(self._waiting) + len(self._submitted)

    def leader_id(self) -> int | None:
        leader: Any = self._SyncObj__raftLeader
        return None if leader is None else int(leader.id)

    def is_ready_leader(self) -> bool:
        """Return whether this voter leads and has applied its own term's no-op."""
        leading: bool = self._isLeader()
        return leading and bool(self.raftLastApplied >= self._SyncObj__noopIDx)

    def has_caught_up(self) -> bool:
        """Return whether this voter has applied everything that was committed when the leader last
        sent a message.
        """
        if self._isLeader():
            return self.is_ready_leader()
        heard = self._heard_commit_index
        return self.leader_id() is not None and heard is not None and self.raftLastApplied >= heard

    def unapplied(self) -> int:
        """Return the number of entries that are known to be committed but are not applied here."""
        known = max(self._heard_commit_index or 0, int(self.raftCommitIndex))
        return max(0, known - int(self.raftLastApplied))

    def _flush(self) -> None:
        messages, self._send_buffer.messages = self._send_buffer.messages, []
        if not self._journal.is_durable and any(one["type"] in PROMISES for _, one in messages):
            self._journal.sync()
        for peer_id, message in messages:
            self._send(peer_id, message)
        self._journal.sync()

    def _seconds_to_next_turn(self) -> float:
        if self._backlog or self._submitted:
            return 0.0
        now = library.now()
        due = min(now + IDLE_SECONDS_MAX, self.changes.next_deadline())
        if self._isLeader():
            if self._SyncObj__otherNodes:
                due = min(due, self._SyncObj__newAppendEntriesTime)
        else:
            # A heartbeat draws a new election time, which may end before the present one.
            soonest = now + self._timings.election_min_ms / 1000
            due = min(due, soonest, self._SyncObj__raftElectionDeadline)
        if self._snapshots.is_compacting:
            due = min(due, now + 0.02)
        return float(max(0.0, due - now + 0.0005))

    # Messages

    def _SyncObj__onMessageReceived(self, node: Node, message: Message) -> None:
        if not self.members.is_known(node.id):
            return
        match message["type"]:
            case "append_entries":
                self._on_append_entries(node, message)
            case "next_node_idx":
                self._on_append_result(node, message)
            case "request_vote":
                if self.members.is_meant(message["directory_id"]):
                    super()._SyncObj__onMessageReceived(node, message)
            case "timeout_now":
                super()._SyncObj__onMessageReceived(node, message)
            case "response_vote":
                self._on_vote(node, message)
            case "pre_vote":
                self._on_pre_vote(node, message)
            case "pre_vote_response":
                self._on_pre_vote_response(node, message)
            case kind:
                raise DecodeError(f"a voter sent a message of kind {kind!r}")

    def _on_append_entries(self, node: Node, message: Message) -> None:
        term, own_term = message["term"], self.raftCurrentTerm
        if term < own_term:
            # Send our higher term to that leader, so that it steps down. Otherwise this voter could
            # never follow a leader again.
            self._acknowledge(node, self._last_index() + 1, success=False)
            return
        if self._isLeader() and term == own_term:
            raise ForeignLeader(f"two leaders in one term, {term}")
        if term > own_term:
            self._SyncObj__transferInProgress = False
            self._SyncObj__setCurrentTerm(term, None)
        now = library.now()
        if self._SyncObj__raftLeader == node:
            self._note_gap(self._elections.leader_silence(now), now, heartbeats=1)
        if not self._SyncObj__transferInProgress:
            self._SyncObj__raftElectionDeadline = now + self._SyncObj__generateRaftTimeout()
            self._elections.end()
        self._elections.hear_leader(now)
        self._heard_commit_index = message["commit_index"]
        self.members.settle(node.id)
        self._SyncObj__raftLeader = node
        self._SyncObj__setState(FOLLOWER)
        if "prevLogIdx" in message:
            self._append(node, message)
        else:
            self._install(node, message)

    def _append(self, node: Node, message: Message) -> None:
        """Append the new entries. Truncate only at a real conflict of terms: a message that arrives
        late must not remove entries that were acknowledged since."""
        previous, previous_term = message["prevLogIdx"], message["prevLogTerm"]
        held = self._term_at(previous)
        if held is None:
            reachable = min(self._last_index(), max(previous, self.raftCommitIndex))
            self._acknowledge(node, reachable + 1, reset=True, success=False)
            return
        if held != previous_term:
            self._check_uncommitted(previous)
            self._acknowledge(node, self._first_index_of_conflict(previous), reset=True)
            return
        entries: list[Entry] = message["entries"]
        for position, (_, index, term) in enumerate(entries):
            own = self._term_at(index)
            if own == term:
                continue
            if own is not None:
                self._check_uncommitted(index)
                self._truncate_from(index)
            for entry in entries[position:]:
                self._add_entry(*entry)
            break
        end = previous + len(entries)  # up to here, this log is known to equal the leader's
        self._confirm(node, end, is_heartbeat=not entries)
        self._advance_commit(min(message["commit_index"], end))

    def _confirm(self, node: Node, end: int, *, is_heartbeat: bool) -> None:
        """Confirm to the leader that the logs match up to `end`.

        The leader waits twice as long for a response as a follower waits for a heartbeat. Only
        every second punctual heartbeat therefore gets the same response again.
        """
        now, response = library.now(), (node, self._SyncObj__raftCurrentTerm, end)
        if not is_heartbeat or response != self._confirmed or now >= self._confirm_again_at:
            self._confirmed = response
            self._confirm_again_at = now + 1.5 * self._timings.heartbeat_ms / 1000
            self._acknowledge(node, end + 1, success=True)

    def _check_uncommitted(self, index: int) -> None:
        if index <= self.raftCommitIndex:
            raise ForeignLeader(f"the leader contradicts the committed entry {index}")

    def _install(self, node: Node, message: Message) -> None:
        """Process a piece of a snapshot. The leader's commit index says nothing about this voter's
        own tail, which may conflict. The commit index here therefore stays until the snapshot is
        installed."""
        index = self._snapshots.install(
            message["serialized"], self._journal, self._state, self.raftLastApplied
        )
        if index is None:
            self._acknowledge(node, self._last_index() + 1)  # only shows that this voter is alive
            return
        if self._snapshots.was_restored:
            self._SyncObj__raftLastApplied = index
            self.members.read_log(self._state.voters, self._journal[:])
            self._follow_members()
            for waiting in [key for key in self._waiting if key <= index]:
                _tell(self._waiting.pop(waiting)[1], Lost())
        self._advance_commit(index)
        self._acknowledge(node, index + 1, success=True)

    def _on_append_result(self, node: Node, message: Message) -> None:
        if message["term"] > self.raftCurrentTerm:
            self._adopt_term(message["term"])
            return
        if not self._isLeader() or message["term"] < self.raftCurrentTerm:
            return  # a response to an earlier leadership of this voter
        matched: dict[Node, int] = self._SyncObj__raftMatchIndex
        if node not in matched:
            return  # removed meanwhile
        now = library.now()
        self._note_gap(now - self._SyncObj__lastResponseTime[node], now, heartbeats=2)
        self._SyncObj__lastResponseTime[node] = now
        following: dict[Node, int] = self._SyncObj__raftNextIndex
        next_index = min(message["next_node_idx"], self._last_index() + 1)
        if message["success"]:
            matched[node] = max(matched[node], next_index - 1)
            following[node] = max(following[node], next_index)
        elif message["reset"]:
            following[node] = max(next_index, matched[node] + 1)

    def _acknowledge(
        self, node: Node, next_index: int, *, reset: bool = False, success: bool = False
    ) -> None:
        self._send_buffer.send(
            node,
            {
                "type": "next_node_idx",
                "term": self.raftCurrentTerm,
                "next_node_idx": next_index,
                "reset": reset,
                "success": success,
            },
        )

    def _advance_commit(self, index: int) -> None:
        self._SyncObj__leaderCommitIndex = index
        if index > self.raftCommitIndex:
            self._SyncObj__raftCommitIndex = index
            self._journal.setRaftCommitIndex(index)

    # Elections

    def _note_gap(self, seconds: float, now: float, *, heartbeats: int) -> None:
        """Learn from the time between two heartbeats of the leader, or two responses of a voter.

        The expected time is `heartbeats` heartbeat intervals.
        """
        self._elections.note_delay(seconds - heartbeats * self._timings.heartbeat_ms / 1000, now)
        self._set_fallback(now)

    def _set_fallback(self, now: float) -> None:
        """Set how long a leader keeps leading without responses of a majority."""
        slowness = self._elections.slowness(now)
        self.conf.leaderFallbackTimeout = slowness * self._timings.leader_fallback_ms / 1000

    def _onTick(self, timeToWait: float = 0.0) -> None:
        # This runs in every tick, because the burst that saturates a link also drops the next
        # messages.
        if self._elections.note_distance(distance.silence_ms_min()):
            self._set_fallback(library.now())
        self._maybe_ask_promises()
        super()._onTick(timeToWait)

    def _maybe_ask_promises(self) -> None:
        """Request pre-votes when the election time has run out.

        Once a majority has granted them, let the library hold the election.
        """
        now = library.now()
        if not self.members.may_lead():
            self._SyncObj__raftElectionDeadline = now + self._SyncObj__generateRaftTimeout()
            return
        if (
            self._isLeader()
            or not self._SyncObj__otherNodes
            or self._SyncObj__raftElectionDeadline >= now
        ):
            return
        if self._SyncObj__transferInProgress:
            if self._SyncObj__connectedNodes:
                return  # the leader asked for this election, so no pre-votes are needed
            self._SyncObj__transferInProgress = False
        term = self.raftCurrentTerm + 1
        if self._elections.begin(term):
            return
        self._SyncObj__raftElectionDeadline = now + self._SyncObj__generateRaftTimeout()
        self._SyncObj__raftLeader = None
        self._elections.ask_promises(term)
        for node in self._SyncObj__otherNodes:
            self._send_buffer.send(
                node,
                {
                    "type": "pre_vote",
                    "term": term,
                    "last_log_index": self._last_index(),
                    "last_log_term": self._SyncObj__getCurrentLogTerm(),
                    "voters_index": self.members.index,
                },
            )

    def _on_pre_vote(self, node: Node, message: Message) -> None:
        own = (self._SyncObj__getCurrentLogTerm(), self._last_index())
        granted = (
            message["term"] > self.raftCurrentTerm
            and (message["last_log_term"], message["last_log_index"]) >= own
            and not self._isLeader()
            and self._elections.may_promise(library.now())
            and self.members.is_meant(message["directory_id"])
        )
        index, voters = self.committed_voter_set()
        self._send_buffer.send(
            node,
            {
                "type": "pre_vote_response",
                "term": self.raftCurrentTerm,
                "requested_term": message["term"],
                "granted": granted,
                "voters_index": index if index > message["voters_index"] else 0,
                "voters": voters.encode() if index > message["voters_index"] else b"",
            },
        )

    def _on_pre_vote_response(self, node: Node, message: Message) -> None:
        if message["voters"]:
            self.members.learn_of(message["voters_index"], message["voters"])
        if message["term"] > self.raftCurrentTerm:
            self._adopt_term(message["term"])
            return
        term = message["requested_term"]
        if not message["granted"] or term != self.raftCurrentTerm + 1 or self._isLeader():
            return
        if self._elections.promise(term, node.id, self.members.voters):
            self._SyncObj__raftElectionDeadline = float("-inf")

    def _on_vote(self, node: Node, message: Message) -> None:
        term = self.raftCurrentTerm
        if self._SyncObj__raftState != CANDIDATE or message["term"] != term:
            return
        elected = self._elections.vote(term, node.id, self.members.voters)
        if elected and self.members.may_lead():
            self._SyncObj__onBecomeLeader()

    def _adopt_term(self, term: int) -> None:
        self._SyncObj__setCurrentTerm(term, None)
        self._SyncObj__setState(FOLLOWER)
        self._SyncObj__raftLeader = None

    def _SyncObj__generateRaftTimeout(self) -> float:
        return self._elections.draw_seconds(library.now())

    # Changes of the voters (voter_changes.Leader)

    def voter_set(self) -> VoterSet:
        return self.members.voters

    def committed_voter_set(self) -> tuple[int, VoterSet]:
        return self.members.at(self.raftCommitIndex)

    def has_uncommitted_voters(self) -> bool:
        return self.members.index > int(self.raftCommitIndex)

    def append_voters(self, voters: VoterSet, done: Callable[[Outcome], None]) -> None:
        self._append_own([encode_voters(voters)], done)
        self._SyncObj__sendAppendEntries()

    def set_learner(self, node_id: int, node: VoterNode) -> None:
        """Send the log to a node that is not a voter."""
        self.members.set_learner((node_id, node))
        learner = Node(node_id)
        self._forget_position(learner)
        self._begin_position(learner)
        self._SyncObj__readonlyNodes.add(learner)

    def drop_learner(self) -> None:
        """Stop sending the log to the learner, unless it has become a voter."""
        if self.members.learner is None:
            return
        node = Node(self.members.learner[0])
        if node in self._SyncObj__readonlyNodes:
            self._SyncObj__readonlyNodes.discard(node)
            self._forget_position(node)
        self.members.set_learner(None)

    def connected_directories(self) -> dict[int, Uuid]:
        return {self._node_id: self.members.directory_id, **self._directories}

    def responding(self) -> set[int]:
        """Return the voters and the learner that have shown which entries they have and responded
        within the leader's fallback time, this voter included. Only a leader knows them.
        """
        since = library.now() - self.conf.leaderFallbackTimeout
        return {self._node_id} | {
            node.id
            for node, responded_at in self._SyncObj__lastResponseTime.items()
            if responded_at > since and self._SyncObj__raftMatchIndex.get(node, 0) > 0
        }

    def heard_at(self, node_id: int) -> float:
        """Return when another voter last responded, or else when this voter became the leader."""
        return float(self._SyncObj__lastResponseTime[Node(node_id)])

    def own_end(self) -> int:
        return self._last_index()

    def matched(self, node_id: int) -> int:
        """Return the index of the last entry that the node is known to have, or 0 if nothing is
        known.
        """
        if node_id == self._node_id:
            return self._last_index()
        return int(self._SyncObj__raftMatchIndex.get(Node(node_id), 0))

    def silent_ms(self, node_id: int) -> int | None:
        """Return the time since the node last responded, or None if it has not responded to this
        leader.
        """
        if node_id == self._node_id:
            return 0
        if self.matched(node_id) == 0:
            return None
        responded_at: float = self._SyncObj__lastResponseTime[Node(node_id)]
        return int(1000 * (library.now() - responded_at))

    def _follow_members(self) -> None:
        """Update the library's list of the other voters after the current set has changed."""
        others: set[Node] = self._SyncObj__otherNodes
        members = {Node(one) for one in self.members.voters.ids if one != self._node_id}
        for gone in others - members:
            self._forget_position(gone)
        for new in members - others:
            self._SyncObj__readonlyNodes.discard(new)
            self._begin_position(new)
        others.clear()
        others.update(members)

    def _begin_position(self, node: Node) -> None:
        """Track where that node's log ends, which a leader needs. Nothing is known at first."""
        self._SyncObj__raftNextIndex.setdefault(node, self._last_index() + 1)
        self._SyncObj__raftMatchIndex.setdefault(node, 0)
        self._SyncObj__lastResponseTime.setdefault(node, library.now())

    def _forget_position(self, node: Node) -> None:
        for positions in (
            self._SyncObj__raftNextIndex,
            self._SyncObj__raftMatchIndex,
            self._SyncObj__lastResponseTime,
        ):
            positions.pop(node, None)

    # Commands

    def _checkCommandsToApply(self) -> None:
        if not self._submitted:
            return
        leading = self._isLeader()
        while self._submitted:
            entries, done = self._submitted.popleft()
            if not leading:
                _tell(done, Refused(self.leader_id()))
                continue
            self._append_own(entries, done)
        if leading:
            self._SyncObj__sendAppendEntries()

    def _append_own(self, entries: list[bytes], done: Callable[[Outcome], None]) -> None:
        for entry in entries:
            index = self._last_index() + 1
            self._add_entry(library.REGULAR + entry, index, self.raftCurrentTerm)
        self._waiting[index] = (self.raftCurrentTerm, done)

    def _SyncObj__applyLogEntries(self) -> bool:
        """Apply each committed entry exactly once, even if the state machine or a callback
        fails."""
        stop = library.now() + APPLY_SECONDS_MAX
        first, commit_index = self.raftLastApplied + 1, self.raftCommitIndex
        self._backlog = False
        if first > commit_index:
            return False
        for command, index, term in self._SyncObj__getEntries(first, commit_index - first + 1):
            result: bytes | Exception = b""
            if command[:1] == library.REGULAR:
                result = self._state.apply(index, term, command[1:])
            self._SyncObj__raftLastApplied = index
            if (waiting := self._waiting.pop(index, None)) is not None:
                own_term, done = waiting
                other = own_term != term  # the entry of another leader replaced it
                _tell(done, Refused(self.leader_id()) if other else Applied(index, term, result))
            if library.now() > stop and index < commit_index:
                self._backlog = True
                break
        return True

    def _SyncObj__tryLogCompaction(self) -> None:
        self._snapshots.step(self._journal, self._state, self.raftLastApplied, library.now())

    # The log

    def _last_index(self) -> int:
        return self._journal[-1][1]

    def _add_entry(self, command: bytes, index: int, term: int) -> None:
        self._journal.add(command, index, term)
        if (voters := voters_in(command)) is not None:
            self.members.append(index, voters, self.raftCommitIndex)
            self._follow_members()

    def _truncate_from(self, index: int) -> None:
        self._SyncObj__deleteEntriesFrom(index)
        if self.members.truncate(index):
            self._follow_members()

    def _term_at(self, index: int) -> int | None:
        first = self._journal[0][1]
        return self._journal[index - first][2] if first <= index <= self._last_index() else None

    def _first_index_of_conflict(self, index: int) -> int:
        """Return the index that the leader should try next, which is this voter's first entry of
        the conflicting term.
        """
        term = self._term_at(index)
        while index > self.raftCommitIndex + 1 and self._term_at(index - 1) == term:
            index -= 1
        return index


def _tell(done: Callable[[Outcome], None], outcome: Outcome) -> None:
    try:
        done(outcome)
    except Exception:
        _log.exception("a callback of a proposal failed")


def _settings(timings: Timings, journal: Journal) -> Any:
    return library.SyncObjConf(
        autoTick=False,
        appendEntriesUseBatch=False,
        appendEntriesPeriod=timings.heartbeat_ms / 1000,
        appendEntriesBatchSizeBytes=256 * 1024,
        raftMinTimeout=timings.election_min_ms / 1000,
        raftMaxTimeout=timings.election_max_ms / 1000,
        leaderFallbackTimeout=timings.leader_fallback_ms / 1000,
        connectionTimeout=max(1.0, timings.election_max_ms / 1000),
        dynamicMembershipChange=False,
        journalFile=journal,
        fullDumpFile=None,
        useFork=False,
    )
