"""Runs Raft for one controller (a *voter*). One thread drives it, and it uses no sockets.

`RaftEngine` handles AppendEntries, snapshots and pre-votes, counts votes, and applies entries. The
Raft library pysyncobj keeps the Raft state, grants votes, and runs a leader's sending and
committing. The engine reaches the library only through `RaftCore` (syncobj_adapter.py). README.md
lists the library's bugs and the workaround for each. The *Raft log* is the file with the entries,
the term and the vote. A *learner* is a node that receives the log before it becomes a voter.

The caller passes in what arrived (`receive`, `peer_connected`, `peer_disconnected`, `submit`), then
calls `turn()` once. A *turn* does all work that is due: it checks timers, appends, applies, syncs
the Raft log and sends messages. It may omit the turn after a message that changes nothing, which is
every message of an idle quorum. `_flush` fixes the order of effects in a turn:

- Votes and acknowledgements must survive a crash. They are sent after the Raft log is synced.
- New entries are sent before the sync, so that the leader's disk and the followers' disks work at
  the same time. The leader's own copy must be durable before it counts toward a commit. That holds
  because each turn ends with a sync, and the Raft log also syncs before the commit index rises.

If any method raises an OSError of the Raft log or an InvariantError, this voter must stop. The
exception is `ConflictingLeader`, after which the log is unchanged and the voter can continue.
"""

from __future__ import annotations

import logging
import random
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import assert_never

from controller import distance
from controller.quorum import library
from controller.quorum.applied import AppliedState
from controller.quorum.commands import encode_voters
from controller.quorum.elections import Elections
from controller.quorum.library import Node
from controller.quorum.members import Members, voter_set_in_entry
from controller.quorum.messages import (
    MESSAGE_TYPES_SENT_AFTER_SYNC,
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    Message,
    PreVote,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from controller.quorum.outcomes import Applied, NotAppended, Outcome, OutcomeUnknown
from controller.quorum.raft_log import RaftLog
from controller.quorum.snapshot_store import SnapshotStore
from controller.quorum.syncobj_adapter import Callbacks, RaftCore, Role
from controller.quorum.timings import Timings
from controller.quorum.voter_changes import VoterChanges
from controller.quorum.voter_set import VoterNode, VoterSet
from ottla.core.errors import InvariantError
from ottla.core.identifiers import NIL_UUID, Uuid

_log = logging.getLogger(__name__)

APPLY_SECONDS_PER_TURN_MAX = 0.02  # per turn, so that a long backlog does not delay heartbeats
IDLE_WAIT_SECONDS_MAX = 0.5


class ConflictingLeader(InvariantError):
    """A leader's term or log contradicts this voter's in a way that Raft rules out.

    Unless Ottla has a bug, one of the two nodes runs on a copy of a metadata folder, or belongs to
    another quorum.
    """


class RaftEngine:
    """Runs Raft for one voter, or for a node that may become one.

    `configured` contains the voters that the settings name. `is_founder` is whether this node was
    formatted as one of the first voters.

    `state` receives the committed commands. `send` transmits a message to the node with the given
    id. `source` provides the randomness of the election timeouts.
    """

    def __init__(
        self,
        node_id: int,
        configured: VoterSet,
        raft_log: RaftLog,
        state: AppliedState,
        snapshots: SnapshotStore,
        send: Callable[[int, Message], None],
        *,
        is_founder: bool,
        timings: Timings,
        source: random.Random,
    ) -> None:
        self._node_id = node_id
        self._raft_log = raft_log
        self._state = state
        self._snapshots = snapshots
        self._timings = timings
        self._send = send
        self._outbox: list[tuple[int, Message]] = []
        """The messages that `_flush` will send, each with the id of its receiver."""
        # The commands that wait to be appended, each as its entries and its callback.
        self._submitted: deque[tuple[list[bytes], Callable[[Outcome], None]]] = deque()
        self._awaiting_commit: dict[int, tuple[int, Callable[[Outcome], None]]] = {}
        """The term and the callback of each appended command, by the index of its last entry."""
        self._has_apply_backlog = False
        self._last_acknowledged: tuple[Node, int, int] | None = None
        """The leader, the term and the match index of the last successful response."""
        self._acknowledge_again_at = float("-inf")
        self._leader_commit: int | None = None
        self._peer_directory_ids: dict[int, Uuid] = {}  # the directory id of each connected node
        last_applied = snapshots.recover(raft_log, state)
        self.members = Members(
            node_id, raft_log.header.directory_id, configured, is_founder=is_founder
        )
        self.members.read_log(state.voters, raft_log[:])
        election_min, election_max = timings.election_min_ms / 1000, timings.election_max_ms / 1000
        self._elections = Elections(node_id, election_min, election_max, source)
        self.changes = VoterChanges(self, node_id, election_min)
        self.raft = RaftCore(
            Node(node_id),
            [Node(voter_id) for voter_id in self.members.voters.ids if voter_id != node_id],
            raft_log,
            snapshots,
            timings,
            Callbacks(
                send=self._enqueue,
                election_timeout=self._random_election_timeout,
                apply_committed=self._apply_committed,
                append_submitted=self._append_submitted,
                compact_log=self._compact_log,
            ),
        )
        self.raft.last_applied = last_applied
        self._advance_commit_index(last_applied)
        if not self.raft.other_voters:
            self.raft.election_deadline = float("-inf")  # nobody to wait for
        raft_log.sync()

    # Inputs

    def receive(self, peer_id: int, message: Message) -> bool:
        """Process one message from another voter. The caller passes each message at most once and
        in the order in which it was sent. It has checked the sender with `Members.fault_of`.

        Returns whether a turn must follow. If not, the response is already sent.
        """
        sender = Node(peer_id)
        before = self._heartbeat_state(sender)
        if self.members.is_known(peer_id):
            self._dispatch(sender, message)
        if (
            not _is_heartbeat_or_success(message)
            or self._heartbeat_state(sender) != before
            or self.changes.is_under_way()
        ):
            return True
        if self._outbox:
            self._flush()
        return False

    def _dispatch(self, sender: Node, message: Message) -> None:
        match message:
            case AppendEntries():
                if self._follow_unless_stale(sender, message):
                    self._on_append_entries(sender, message)
            case AppendEntriesResponse():
                self._on_append_entries_response(sender, message)
            case InstallSnapshot():
                if self._follow_unless_stale(sender, message):
                    self._on_install_snapshot(sender, message)
            case PreVote():
                self._on_pre_vote(sender, message)
            case PreVoteResponse():
                self._on_pre_vote_response(sender, message)
            case RequestVote():
                if self.members.is_addressee(message.directory_id):
                    self.raft.on_request_vote(sender, message)
            case RequestVoteResponse():
                self._on_request_vote_response(sender, message)
            case TimeoutNow():
                self.raft.on_timeout_now(sender, message)
            case _:
                assert_never(message)

    def _heartbeat_state(self, peer: Node) -> tuple[object, ...]:
        """Return all values that a heartbeat or its response can change and that a turn acts on."""
        raft = self.raft
        return raft.current_term, raft.leader, raft.commit_index, raft.match_index.get(peer)

    def peer_connected(self, peer_id: int, directory_id: Uuid) -> None:
        peer = Node(peer_id)
        self._peer_directory_ids[peer_id] = directory_id
        self.raft.connected_nodes.add(peer)
        if self.is_leading() and peer in self.raft.match_index:
            # The peer may be another process with another disk, so it must show again which entries
            # it has.
            self.raft.match_index[peer] = 0
        self._maybe_hasten_first_election()

    def peer_disconnected(self, peer_id: int) -> None:
        self._peer_directory_ids.pop(peer_id, None)
        self.raft.connected_nodes.discard(Node(peer_id))
        self._snapshots.cancel_sending(Node(peer_id))

    def peer_process_ended(self, peer_id: int) -> None:
        """Handle a peer at whose address no process listens.

        If that peer was the leader, this voter requests pre-votes soon, without waiting for the
        election timeout.
        """
        if self.raft.leader == Node(peer_id) and not self.is_leading():
            # If the leader is alive after all, no other voter grants a pre-vote.
            timings = self._timings
            soon = library.now() + self._elections.on_leader_gone(
                timings.dead_leader_election_min_ms / 1000,
                timings.dead_leader_election_max_ms / 1000,
            )
            self.raft.election_deadline = min(self.raft.election_deadline, soon)

    def submit(self, entries: list[bytes], done: Callable[[Outcome], None]) -> None:
        """If this voter leads, append `entries` to the log in this turn, with no other entry
        between them. `done` receives the outcome of the last entry, but may never be called if no
        leader can be reached."""
        self._submitted.append((entries, done))

    def create_quorum(self, voters: VoterSet) -> None:
        """Begin an empty log with the first set of voters.

        Only this node then has an entry, so only it can be elected, and only by nodes with the
        directory ids in the set. The entry has term 0, which no leader has.
        """
        if self.is_empty():
            _log.info("all controllers are empty, so this one creates a new cluster")
            # An entry's first byte marks it as a command (REGULAR) or as a no-op.
            self._add_entry(library.REGULAR + encode_voters(voters), self.last_log_index() + 1, 0)
            self._raft_log.sync()
            self._maybe_hasten_first_election()

    def try_transfer_leadership(self, successor_id: int | None = None) -> None:
        """Ask `successor_id`, or any voter if it is None, to hold an election now.

        Does nothing unless that voter has the whole log.
        """
        self.raft.transfer_leadership(None if successor_id is None else Node(successor_id))

    def shutdown(self) -> None:
        """Sync and close the Raft log."""
        self._snapshots.wait_for_worker()
        self._raft_log.close()

    def abandon_pending_commands(self) -> None:
        """Report an outcome for every waiting command, because this voter ends."""
        self.changes.abandon()
        for _, done in self._awaiting_commit.values():
            _report_outcome(done, OutcomeUnknown())
        for _, done in self._submitted:
            _report_outcome(done, NotAppended(None))
        self._awaiting_commit.clear()
        self._submitted.clear()

    # Queries

    def is_empty(self) -> bool:
        """Return whether this disk has never been part of a quorum. Any thread may call this.

        The log need not be inspected. A voter receives entries only after its term has risen above
        0, and the entry of `create_quorum` sets `members.index`.
        """
        return not (self.raft.current_term or self.members.index or self.members.may_lead())

    def is_leading(self) -> bool:
        """Return whether this voter is elected. It may not have applied its no-op yet."""
        return self.raft.role is Role.LEADER

    def is_ready_leader(self) -> bool:
        """Return whether this voter leads and has applied its own term's no-op."""
        return self.is_leading() and self.raft.last_applied >= self.raft.no_op_index

    def leader_id(self) -> int | None:
        leader = self.raft.leader
        return None if leader is None else leader.id

    def has_caught_up(self) -> bool:
        """Return whether this voter has applied everything that was committed when the leader last
        sent a message.
        """
        if self.is_leading():
            return self.is_ready_leader()
        leader_commit = self._leader_commit
        if self.raft.leader is None or leader_commit is None:
            return False
        return self.raft.last_applied >= leader_commit

    def unapplied_count(self) -> int:
        """Return the number of entries that are known to be committed but are not applied here."""
        commit_index = max(self._leader_commit or 0, self.raft.commit_index)
        return max(0, commit_index - self.raft.last_applied)

    # A turn

    def turn(self) -> float:
        """Do everything that is due. Returns the seconds until the next turn if nothing arrives
        before."""
        if self.is_leading():
            self.members.note_leader(self._node_id)
        self.changes.step(library.now())
        self._tick()
        if not self.raft.other_voters and self.last_log_index() > self.raft.commit_index:
            self._tick()  # a quorum of one commits what it just appended
        self.members.note_commit(self.raft.commit_index)
        self._flush()
        return self._seconds_to_next_turn()

    def _tick(self) -> None:
        # Check the network's latency in every tick, not only when a message arrives. A burst of
        # traffic that saturates the network link also drops the messages that follow.
        if self._elections.note_network_silence(distance.peer_timeout_ms_min()):
            self._update_check_quorum_timeout(library.now())
        self._maybe_request_pre_votes()
        self.raft.tick()

    def _enqueue(self, receiver: Node, message: Message) -> None:
        """Add a message to the outbox.

        A request for a vote receives the directory id of the voter that it addresses (KIP-853).
        """
        if isinstance(message, (RequestVote, PreVote)):
            voter = self.members.voters.get(receiver.id)
            directory_id = None if voter is None else voter.directory_id
            message = replace(message, directory_id=directory_id or NIL_UUID)
        self._outbox.append((receiver.id, message))

    def _flush(self) -> None:
        """Send the outbox and sync the Raft log.

        If a message relies on this voter's disk, sync first.
        """
        messages, self._outbox = self._outbox, []
        if not self._raft_log.is_durable and any(
            isinstance(message, MESSAGE_TYPES_SENT_AFTER_SYNC) for _, message in messages
        ):
            self._raft_log.sync()
        for peer_id, message in messages:
            self._send(peer_id, message)
        self._raft_log.sync()

    def _seconds_to_next_turn(self) -> float:
        if self._has_apply_backlog or self._submitted:
            return 0.0
        now = library.now()
        next_turn_at = min(now + IDLE_WAIT_SECONDS_MAX, self.changes.next_deadline())
        if self.is_leading():
            if self.raft.other_voters:
                next_turn_at = min(next_turn_at, self.raft.heartbeat_deadline)
        else:
            # A heartbeat draws a new random election timeout without causing a turn. The new
            # deadline may be earlier than the current one, so wake up after the minimum timeout.
            soonest = now + self._timings.election_min_ms / 1000
            next_turn_at = min(next_turn_at, soonest, self.raft.election_deadline)
        if self._snapshots.is_compacting:
            next_turn_at = min(next_turn_at, now + 0.02)
        return max(0.0, next_turn_at - now + 0.0005)

    # Replication: the follower

    def _follow_unless_stale(self, leader: Node, request: AppendEntries | InstallSnapshot) -> bool:
        """Follow the sender of `request` unless its term is stale, and return whether it leads."""
        raft = self.raft
        if request.term < raft.current_term:
            # Send our higher term to that leader, so that it steps down. Otherwise this voter could
            # never follow a leader again.
            self._respond_to_leader(leader, self.last_log_index() + 1)
            return False
        if self.is_leading() and request.term == raft.current_term:
            raise ConflictingLeader(f"two leaders in one term, {request.term}")
        if request.term > raft.current_term:
            raft.is_transfer_target = False
            raft.set_term(request.term, voted_for=None)
        now = library.now()
        if raft.leader == leader:
            self._note_heartbeat_gap(
                self._elections.seconds_since_leader_contact(now), now, heartbeats=1
            )
        # A transfer target has been asked by the leader to hold an election at once.
        if not raft.is_transfer_target:
            raft.election_deadline = now + self._random_election_timeout()
            self._elections.cancel_pre_vote()
        self._elections.on_leader_contact(now)
        self._leader_commit = request.leader_commit
        self.members.note_leader(leader.id)
        raft.leader = leader
        raft.role = Role.FOLLOWER
        return True

    def _on_append_entries(self, leader: Node, request: AppendEntries) -> None:
        """Append the new entries. Truncate only at a real conflict of terms: a message that arrives
        late must not remove entries that were acknowledged since."""
        prev_index, entries = request.prev_log_index, request.entries
        local_term = self._term_at(prev_index)
        if local_term is None:
            retry_after = min(self.last_log_index(), max(prev_index, self.raft.commit_index))
            self._respond_to_leader(leader, retry_after + 1, reset=True)
            return
        if local_term != request.prev_log_term:
            self._check_uncommitted(prev_index)
            self._respond_to_leader(leader, self._first_index_of_conflict(prev_index), reset=True)
            return
        for position, (_, index, term) in enumerate(entries):
            local_term = self._term_at(index)
            if local_term == term:
                continue
            if local_term is not None:
                self._check_uncommitted(index)
                self._truncate_from(index)
            for entry in entries[position:]:
                self._add_entry(*entry)
            break
        match_index = prev_index + len(entries)  # up to here, this log equals the leader's
        self._acknowledge(leader, match_index, is_heartbeat=not entries)
        self._advance_commit_index(min(request.leader_commit, match_index))

    def _on_install_snapshot(self, leader: Node, request: InstallSnapshot) -> None:
        """Process a piece of a snapshot.

        The leader's commit index is not adopted until the snapshot is installed. This voter's last
        entries may conflict with the leader's log, and must not be marked as committed.
        """
        snapshot_index = self._snapshots.install(
            request.piece, self._raft_log, self._state, self.raft.last_applied
        )
        if snapshot_index is None:
            # This response only shows that this voter is alive.
            self._respond_to_leader(leader, self.last_log_index() + 1)
            return
        if self._snapshots.was_restored:
            self.raft.last_applied = snapshot_index
            self.members.read_log(self._state.voters, self._raft_log[:])
            self._update_other_voters()
            for index in [index for index in self._awaiting_commit if index <= snapshot_index]:
                _, done = self._awaiting_commit.pop(index)
                _report_outcome(done, OutcomeUnknown())
        self._advance_commit_index(snapshot_index)
        self._respond_to_leader(leader, snapshot_index + 1, success=True)

    def _acknowledge(self, leader: Node, match_index: int, *, is_heartbeat: bool) -> None:
        """Confirm to the leader that the logs match up to `match_index`.

        To save work in an idle quorum, an unchanged response is sent only for every second
        heartbeat, as long as heartbeats arrive on time. That suffices, because the leader waits
        twice as long for a response as a follower waits for a heartbeat.
        """
        now, response = library.now(), (leader, self.raft.current_term, match_index)
        is_repetition = is_heartbeat and response == self._last_acknowledged
        if not is_repetition or now >= self._acknowledge_again_at:
            self._last_acknowledged = response
            self._acknowledge_again_at = now + 1.5 * self._timings.heartbeat_ms / 1000
            self._respond_to_leader(leader, match_index + 1, success=True)

    def _respond_to_leader(
        self, leader: Node, next_index: int, *, success: bool = False, reset: bool = False
    ) -> None:
        term = self.raft.current_term
        self._enqueue(leader, AppendEntriesResponse(term, next_index, success=success, reset=reset))

    def _check_uncommitted(self, index: int) -> None:
        """Raise ConflictingLeader if the entry at `index`, which the leader contradicts, is
        committed.
        """
        if index <= self.raft.commit_index:
            raise ConflictingLeader(f"the leader contradicts the committed entry {index}")

    def _advance_commit_index(self, index: int) -> None:
        if index > self.raft.commit_index:
            self.raft.set_commit_index(index)

    # Replication: the leader

    def _on_append_entries_response(self, follower: Node, response: AppendEntriesResponse) -> None:
        """Record how far a follower's log matches, or the index from which it needs entries."""
        raft = self.raft
        if response.term > raft.current_term:
            self._become_follower(response.term)
            return
        if not self.is_leading() or response.term < raft.current_term:
            return  # a response to an earlier leadership of this voter
        if follower not in raft.match_index:
            return  # removed meanwhile
        now = library.now()
        self._note_heartbeat_gap(now - raft.last_response_at[follower], now, heartbeats=2)
        raft.last_response_at[follower] = now
        next_index = min(response.next_index, self.last_log_index() + 1)
        if response.success:
            raft.match_index[follower] = max(raft.match_index[follower], next_index - 1)
            raft.next_index[follower] = max(raft.next_index[follower], next_index)
        elif response.reset:
            raft.next_index[follower] = max(next_index, raft.match_index[follower] + 1)

    def match_index(self, node_id: int) -> int:
        """Return the index of the last entry that the node is known to have, or 0 if nothing is
        known.
        """
        if node_id == self._node_id:
            return self.last_log_index()
        return self.raft.match_index.get(Node(node_id), 0)

    def responding_ids(self) -> set[int]:
        """Return the voters and the learner that respond to this leader, and the leader itself.

        A node counts if it has a match index and has responded within `check_quorum_seconds`.
        """
        since = library.now() - self.raft.check_quorum_seconds
        return {self._node_id} | {
            node.id
            for node, responded_at in self.raft.last_response_at.items()
            if responded_at > since and self.raft.match_index.get(node, 0) > 0
        }

    def last_response_at(self, node_id: int) -> float:
        """Return when another voter last responded, or else when this voter became the leader."""
        return self.raft.last_response_at[Node(node_id)]

    def silent_ms(self, node_id: int) -> int | None:
        """Return the time since the node last responded, or None if it has not responded to this
        leader.
        """
        if node_id == self._node_id:
            return 0
        if self.match_index(node_id) == 0:
            return None
        responded_at = self.last_response_at(node_id)
        return int(1000 * (library.now() - responded_at))

    def _start_tracking_follower(self, node: Node) -> None:
        """Begin to track where the log of a node ends. Nothing is known at first."""
        self.raft.next_index.setdefault(node, self.last_log_index() + 1)
        self.raft.match_index.setdefault(node, 0)
        self.raft.last_response_at.setdefault(node, library.now())

    def _stop_tracking_follower(self, node: Node) -> None:
        self.raft.next_index.pop(node, None)
        self.raft.match_index.pop(node, None)
        self.raft.last_response_at.pop(node, None)

    # Elections

    def _maybe_request_pre_votes(self) -> None:
        """Request pre-votes when the election deadline has passed.

        Once a majority has granted them, the deadline stays in the past. `RaftCore.tick` then
        begins the election.
        """
        raft, now = self.raft, library.now()
        if not self.members.may_lead():
            raft.election_deadline = now + self._random_election_timeout()
            return
        if self.is_leading() or not raft.other_voters or raft.election_deadline >= now:
            return
        if raft.is_transfer_target:
            if raft.connected_nodes:
                return  # the leader asked for this election, so no pre-votes are needed
            raft.is_transfer_target = False
        term = raft.current_term + 1
        if self._elections.try_begin_election(term):
            return
        raft.election_deadline = now + self._random_election_timeout()
        raft.leader = None
        self._elections.request_pre_votes(term)
        request = PreVote(
            term, self.last_log_index(), self._last_log_term(), voters_index=self.members.index
        )
        for voter in raft.other_voters:
            self._enqueue(voter, request)

    def _on_pre_vote(self, candidate: Node, request: PreVote) -> None:
        """Grant or deny a pre-vote.

        If the candidate's set of voters is outdated, also send the committed set.
        """
        local_log_end = (self._last_log_term(), self.last_log_index())
        is_up_to_date = (request.last_log_term, request.last_log_index) >= local_log_end
        granted = (
            request.term > self.raft.current_term
            and is_up_to_date
            and not self.is_leading()
            and self._elections.may_grant_pre_vote(library.now())
            and self.members.is_addressee(request.directory_id)
        )
        response = PreVoteResponse(self.raft.current_term, request.term, granted=granted)
        voters_index, voters = self.committed_voter_set()
        if voters_index > request.voters_index:
            response = replace(response, voters_index=voters_index, voters=voters.encode())
        self._enqueue(candidate, response)

    def _on_pre_vote_response(self, voter: Node, response: PreVoteResponse) -> None:
        if response.voters:
            self.members.note_reported_voters(response.voters_index, response.voters)
        if response.term > self.raft.current_term:
            self._become_follower(response.term)
            return
        term = response.requested_term
        if not response.granted or term != self.raft.current_term + 1 or self.is_leading():
            return
        if self._elections.count_pre_vote(term, voter.id, self.members.voters):
            self.raft.election_deadline = float("-inf")

    def _on_request_vote_response(self, voter: Node, response: RequestVoteResponse) -> None:
        if self.raft.role is not Role.CANDIDATE or response.term != self.raft.current_term:
            return
        has_majority = self._elections.count_vote(response.term, voter.id, self.members.voters)
        if has_majority and self.members.may_lead():
            self.raft.become_leader()

    def _become_follower(self, term: int) -> None:
        """Adopt a higher term, whose leader is not known yet."""
        self.raft.set_term(term, voted_for=None)
        self.raft.role = Role.FOLLOWER
        self.raft.leader = None

    # Timeouts

    def _random_election_timeout(self) -> float:
        return self._elections.random_timeout(library.now())

    def _maybe_hasten_first_election(self) -> None:
        """Start the first election of a new cluster early, since there is no leader to wait for.

        Once all voters are connected, they request pre-votes in the order of their ids.
        """
        other_ids = {voter.id for voter in self.raft.other_voters}
        if self.raft.current_term == 0 and other_ids <= self._peer_directory_ids.keys():
            rank = sum(other_id < self._node_id for other_id in other_ids)
            wait_ms = self._timings.first_election_ms + rank * self._timings.first_election_step_ms
            soon = library.now() + wait_ms / 1000
            self.raft.election_deadline = min(self.raft.election_deadline, soon)

    def _note_heartbeat_gap(self, seconds: float, now: float, *, heartbeats: int) -> None:
        """Adapt the timeouts to the time between two heartbeats, or between two responses.

        The expected time is `heartbeats` heartbeat intervals.
        """
        self._elections.record_heartbeat_delay(
            seconds - heartbeats * self._timings.heartbeat_ms / 1000, now
        )
        self._update_check_quorum_timeout(now)

    def _update_check_quorum_timeout(self, now: float) -> None:
        """Scale the time after which a leader that hears from no majority steps down, as the
        election timeout is scaled.
        """
        factor = self._elections.timeout_factor(now)
        self.raft.check_quorum_seconds = factor * self._timings.check_quorum_timeout_ms / 1000

    # Changes of the voters (voter_changes.Leader)

    def voter_set(self) -> VoterSet:
        return self.members.voters

    def committed_voter_set(self) -> tuple[int, VoterSet]:
        """Return the index of the entry with the latest committed set of voters, and that set."""
        return self.members.voters_at(self.raft.commit_index)

    def has_uncommitted_voters(self) -> bool:
        return self.members.index > self.raft.commit_index

    def append_voters(self, voters: VoterSet, done: Callable[[Outcome], None]) -> None:
        self._append_as_leader([encode_voters(voters)], done)
        self.raft.send_append_entries()

    def set_learner(self, node_id: int, node: VoterNode) -> None:
        """Send the log to a node that is not a voter."""
        self.members.set_learner((node_id, node))
        learner = Node(node_id)
        self._stop_tracking_follower(learner)
        self._start_tracking_follower(learner)
        self.raft.learners.add(learner)

    def drop_learner(self) -> None:
        """Stop sending the log to the learner, unless it has become a voter."""
        if self.members.learner is None:
            return
        learner = Node(self.members.learner[0])
        if learner in self.raft.learners:
            self.raft.learners.discard(learner)
            self._stop_tracking_follower(learner)
        self.members.set_learner(None)

    def connected_directories(self) -> dict[int, Uuid]:
        """Return the directory ids of this node and of each connected node."""
        return {self._node_id: self.members.directory_id, **self._peer_directory_ids}

    def _update_other_voters(self) -> None:
        """Make `RaftCore.other_voters` match the current set of voters."""
        other_voters = self.raft.other_voters
        current = {Node(node_id) for node_id in self.members.voters.ids if node_id != self._node_id}
        for removed in other_voters - current:
            self._stop_tracking_follower(removed)
        for added in current - other_voters:
            self.raft.learners.discard(added)
            self._start_tracking_follower(added)
        other_voters.clear()
        other_voters.update(current)

    # Commands

    def _append_submitted(self) -> None:
        """Append and send the submitted commands, or refuse them if this voter does not lead."""
        if not self._submitted:
            return
        is_leading = self.is_leading()
        while self._submitted:
            entries, done = self._submitted.popleft()
            if is_leading:
                self._append_as_leader(entries, done)
            else:
                _report_outcome(done, NotAppended(self.leader_id()))
        if is_leading:
            self.raft.send_append_entries()

    def _append_as_leader(self, entries: list[bytes], done: Callable[[Outcome], None]) -> None:
        """Append the entries of one command. `done` receives the outcome of the last entry."""
        for entry in entries:
            index = self.last_log_index() + 1
            self._add_entry(library.REGULAR + entry, index, self.raft.current_term)
        self._awaiting_commit[index] = (self.raft.current_term, done)

    def _apply_committed(self) -> bool:
        """Apply each committed entry exactly once, even if the state machine or a callback fails.

        Returns whether there was an entry to apply.
        """
        deadline = library.now() + APPLY_SECONDS_PER_TURN_MAX
        first_index, commit_index = self.raft.last_applied + 1, self.raft.commit_index
        self._has_apply_backlog = False
        if first_index > commit_index:
            return False
        for command, index, term in self.raft.entries(first_index, commit_index - first_index + 1):
            result: bytes | Exception = b""
            if command[:1] == library.REGULAR:
                result = self._state.apply(index, term, command[1:])
            self.raft.last_applied = index
            if (awaiting := self._awaiting_commit.pop(index, None)) is not None:
                appended_in_term, done = awaiting
                if appended_in_term == term:
                    _report_outcome(done, Applied(index, term, result))
                else:  # the entry of another leader replaced the command
                    _report_outcome(done, NotAppended(self.leader_id()))
            if library.now() > deadline and index < commit_index:
                self._has_apply_backlog = True
                break
        return True

    # The log

    def last_log_index(self) -> int:
        # An entry is a tuple (command, index, term).
        return self._raft_log[-1][1]

    def _last_log_term(self) -> int:
        return self._raft_log[-1][2]

    def _term_at(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if the log has no such entry."""
        first_index = self._raft_log[0][1]
        if first_index <= index <= self.last_log_index():
            return self._raft_log[index - first_index][2]
        return None

    def _add_entry(self, command: bytes, index: int, term: int) -> None:
        self._raft_log.add(command, index, term)
        if (voters := voter_set_in_entry(command)) is not None:
            self.members.append(index, voters, self.raft.commit_index)
            self._update_other_voters()

    def _truncate_from(self, index: int) -> None:
        self.raft.delete_entries_from(index)
        if self.members.truncate(index):
            self._update_other_voters()

    def _first_index_of_conflict(self, index: int) -> int:
        """Return the index that the leader should try next, which is this voter's first entry of
        the conflicting term.
        """
        term = self._term_at(index)
        while index > self.raft.commit_index + 1 and self._term_at(index - 1) == term:
            index -= 1
        return index

    def _compact_log(self) -> None:
        self._snapshots.step(self._raft_log, self._state, self.raft.last_applied, library.now())


def _is_heartbeat_or_success(message: Message) -> bool:
    """Return whether the message is of a kind that the voters of an idle quorum exchange."""
    if isinstance(message, AppendEntries):
        return not message.entries
    return isinstance(message, AppendEntriesResponse) and message.success


def _report_outcome(done: Callable[[Outcome], None], outcome: Outcome) -> None:
    try:
        done(outcome)
    except Exception:
        _log.exception("a callback of a proposal failed")
