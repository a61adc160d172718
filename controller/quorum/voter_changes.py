"""Adds controllers to the Raft quorum as voters, and removes them.

The leader makes one change at a time, and each is an entry of the log. A new node first catches up
as a *learner*, which receives the log but does not vote. It does so in *rounds*: each round's
target is the log's end at the round's start. A voter is *silent* if it has not responded to the
leader lately.

    add     send the log to the node as a learner → within one election timeout, the node has all
            entries that existed when the round began → append the set with the node → a majority
            of the new set commits it
    remove  a majority of the other voters responds → append the set without the node → a majority
            of the new set commits it

The leader appends a new set only after it has applied its own no-op, which settles everything
before its term, and after the previous set is committed (Raft thesis, 4.1, and its erratum). The
sets of two leaders therefore never differ by more than one voter. A majority of the new set
must also respond. Otherwise neither the new set nor anything after it could be committed.

A removal does not wait for a silent voter to return: the leader refuses it. This applies if the
remaining voters have no responding majority. Such a request is probably a mistake, and if it
waited, it could take effect long after its sender has given up. The error is INVALID_REQUEST,
because clients retry after REQUEST_TIMED_OUT. A leader does not remove itself. It hands leadership
over, and its successor can remove it.

The *founders*, the cluster's initial voters, are at first known only by node id. When a founder
connects, the leader adds its directory id to the set. That directory id is never overwritten, so a
founder with a new disk is not taken for the same voter (SAFETY.md, rule 3).
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from controller.quorum.outcomes import NotAppended, Outcome, VoterChangeRejected
from controller.quorum.voter_set import VOTERS_MAX, VoterNode, VoterSet
from ottla.core.errors import ErrorCode
from ottla.core.health.ok_to_stop import VOTER_SILENT_MS_MAX
from ottla.core.health.voter_removal import voter_removal_refusal
from ottla.core.identifiers import Uuid, uuid_text

logger = logging.getLogger(__name__)

REPLACE_SILENT_SECONDS = 3.0
"""How long a voter must be silent before another disk with its node id replaces it."""
REMOVE_WAIT_SECONDS_MAX = 2.0
"""How long a removal waits for voters that are not known to be silent, as after an election."""
ADMIT_STEP_TIMEOUT_SECONDS = 30.0
"""The time limit for one step of `admit`.

After a time-out, the node keeps the entries that it has received, and asks again.
"""

OutcomeCallback = Callable[[Outcome], None]


class LeaderInterface(Protocol):
    """The part of the engine that changes of the voters need."""

    def is_ready_leader(self) -> bool: ...
    def leader_id(self) -> int | None: ...
    def voter_set(self) -> VoterSet: ...
    def has_uncommitted_voters(self) -> bool: ...
    def connected_directories(self) -> dict[int, Uuid]: ...
    def responding_ids(self) -> set[int]: ...
    def last_response_at(self, node_id: int) -> float: ...
    def last_log_index(self) -> int: ...
    def match_index(self, node_id: int) -> int: ...
    def set_learner(self, node_id: int, node: VoterNode) -> None: ...
    def drop_learner(self) -> None: ...
    def append_voters(self, voters: VoterSet, done: OutcomeCallback) -> None: ...


@dataclass(slots=True)
class _PendingChange:
    """A change that is under way but not in the log yet. `node` describes the voter to add; it is
    None when the voter is removed. A removal has one round, which begins with the request."""

    node_id: int
    node: VoterNode | None
    deadline: float
    done: OutcomeCallback
    target_index: int
    """The entry that the new voter must reach in this round."""
    round_started_at: float
    waits_because: str = ""
    """Why the new set is not appended yet, or an empty string."""


class VoterChanges:
    """Carries out one change of the voter set at a time.

    `own_id` is this leader's node id. `round_seconds` is the longest round in which a learner
    counts as caught up. Times are in seconds of a monotonic clock.
    """

    def __init__(self, leader: LeaderInterface, own_id: int, round_seconds: float) -> None:
        self._leader = leader
        self._own_id = own_id
        self._round_seconds = round_seconds
        self._change: _PendingChange | None = None

    def add(
        self, node_id: int, node: VoterNode, *, now: float, deadline: float, done: OutcomeCallback
    ) -> None:
        """Begin to add a voter. `done` receives Applied once the new set is committed, and Declined
        or Refused if nothing changed."""
        leader = self._leader
        if self._decline_unless_ready(done):
            return
        voters = leader.voter_set()
        current_voter = voters.get(node_id)
        if current_voter is not None and current_voter.directory_id == node.directory_id:
            done(
                VoterChangeRejected(ErrorCode.DUPLICATE_VOTER, f"node {node_id} is already a voter")
            )
        elif current_voter is not None:
            done(
                VoterChangeRejected(
                    ErrorCode.DUPLICATE_VOTER,
                    f"node {node_id} is already a voter, with "
                    f"{_describe_directory(current_voter)}: remove that one first with "
                    f"'ottla quorum remove-voter {node_id}'",
                )
            )
        elif len(voters) >= VOTERS_MAX:
            done(
                VoterChangeRejected(
                    ErrorCode.INVALID_REQUEST, f"a quorum has at most {VOTERS_MAX} voters: remove "
                    "one first"
                )
            )  # fmt: skip
        else:
            self._change = _PendingChange(
                node_id, node, deadline, done, leader.last_log_index(), now
            )
            leader.set_learner(node_id, node)

    def remove(
        self,
        node_id: int,
        directory_id: Uuid | None,
        *,
        now: float,
        deadline: float,
        done: OutcomeCallback,
    ) -> None:
        """Begin to remove a voter, whatever its directory if `directory_id` is None. `done` is as
        in `add`."""
        leader = self._leader
        if self._decline_unless_ready(done):
            return
        voters = leader.voter_set()
        current_voter = voters.get(node_id)
        if current_voter is None:
            done(VoterChangeRejected(ErrorCode.VOTER_NOT_FOUND, f"node {node_id} is not a voter"))
        elif directory_id is not None and current_voter.directory_id not in (None, directory_id):
            done(
                VoterChangeRejected(
                    ErrorCode.VOTER_NOT_FOUND,
                    f"voter {node_id} has {_describe_directory(current_voter)}, "
                    f"not {uuid_text(directory_id)}",
                )
            )
        elif len(voters) == 1:
            done(
                VoterChangeRejected(
                    ErrorCode.INVALID_REQUEST,
                    f"node {node_id} is the last voter: add another one first",
                )
            )
        elif refusal := voter_removal_refusal(node_id, voters.ids, self._silent_voter_ids(now)):
            done(VoterChangeRejected(ErrorCode.INVALID_REQUEST, refusal))
        elif node_id == self._own_id:
            done(VoterChangeRejected(ErrorCode.NOT_CONTROLLER, "a leader does not remove itself"))
        else:
            self._change = _PendingChange(node_id, None, deadline, done, 0, now)

    def admit(self, node_id: int, node: VoterNode, now: float) -> None:
        """Begin the next step for a node that has asked to join (auto_join.py).

        If a silent voter has the node's id but another disk, that voter is removed. If no voter has
        the id, the node is added. The node repeats its request until it is a voter. A voter that
        responds is never replaced.
        """

        def done(outcome: Outcome) -> None:
            if isinstance(outcome, VoterChangeRejected):
                logger.warning("controller %d cannot join yet: %s", node_id, outcome.message)

        if node_id == self._own_id or self._decline_unless_ready(lambda _: None):
            return
        current_voter = self._leader.voter_set().get(node_id)
        if current_voter is None:
            logger.info(
                "adding controller %d with %s to the quorum", node_id, _describe_directory(node)
            )
            self.add(node_id, node, now=now, deadline=now + ADMIT_STEP_TIMEOUT_SECONDS, done=done)
        elif (
            current_voter.directory_id != node.directory_id
            and now - self._leader.last_response_at(node_id) >= REPLACE_SILENT_SECONDS
        ):
            logger.warning(
                "voter %d has a new disk, which replaces %s",
                node_id,
                _describe_directory(current_voter),
            )
            # The deadline allows no wait, since the old disk could return meanwhile.
            self.remove(node_id, current_voter.directory_id, now=now, deadline=now, done=done)

    def step(self, now: float) -> None:
        """Continue the change that is under way."""
        leader = self._leader
        if not leader.is_ready_leader():
            self.abandon()
            return
        self._record_initial_directory_ids()
        change = self._change
        if change is None:
            return
        if change.node is None and (refusal := self._removal_refusal(change, now)):
            self._finish_change(change)
            change.done(VoterChangeRejected(ErrorCode.INVALID_REQUEST, refusal))
            return
        if change.node is not None and not self._has_caught_up(change, change.node, now):
            fault = self._catch_up_failure(change.node_id, change.node)
        else:
            fault = change.waits_because = self._maybe_append_voter_set(change)
        if fault and now > change.deadline:
            self._finish_change(change)
            change.done(VoterChangeRejected(ErrorCode.REQUEST_TIMED_OUT, fault))

    def abandon(self) -> None:
        """Cancel the change, because this voter does not lead. Its caller receives Refused."""
        change = self._change
        if change is not None:
            self._finish_change(change)
            change.done(NotAppended(self._leader.leader_id()))

    def is_under_way(self) -> bool:
        return self._change is not None

    def next_deadline(self) -> float:
        return float("inf") if self._change is None else self._change.deadline

    def _has_caught_up(self, change: _PendingChange, node: VoterNode, now: float) -> bool:
        """Return whether the node has all entries that existed when the round began, and the round
        was short enough. If the round took too long, a new one begins.
        """
        leader = self._leader
        if leader.match_index(change.node_id) < change.target_index:
            return False
        if now - change.round_started_at <= self._round_seconds:
            return True
        change.target_index, change.round_started_at = leader.last_log_index(), now
        return False

    def _silent_voter_ids(self, now: float) -> set[int]:
        """Return the voters that have had enough time to respond to this leader, and have not."""
        leader = self._leader
        return {
            voter_id
            for voter_id in set(leader.voter_set().ids) - leader.responding_ids()
            if now - leader.last_response_at(voter_id) > VOTER_SILENT_MS_MAX / 1000
        }

    def _responding_ids(self, change: _PendingChange) -> set[int]:
        """Return the nodes that count for the majority of the new set.

        If the voter to remove is responding, only responses after the request count. Otherwise a
        voter that died just before the request would count as responding. The new set could then
        lack a live majority, and the quorum could commit nothing.
        """
        leader = self._leader
        responding = leader.responding_ids()
        if change.node is not None or change.node_id not in responding:
            return responding
        return {
            voter_id
            for voter_id in responding
            if voter_id == self._own_id
            or leader.last_response_at(voter_id) >= change.round_started_at
        }

    def _removal_refusal(self, removal: _PendingChange, now: float) -> str | None:
        """Return why a removal is refused, or None if it may proceed or wait."""
        voter_ids = self._leader.voter_set().ids
        if now - removal.round_started_at > REMOVE_WAIT_SECONDS_MAX:
            silent = set(voter_ids) - self._responding_ids(removal)
        else:
            silent = self._silent_voter_ids(now)
        return voter_removal_refusal(removal.node_id, voter_ids, silent)

    def _maybe_append_voter_set(self, change: _PendingChange) -> str:
        """Append the new set if a majority of it responds.

        Returns why the set was not appended, or an empty string if it was.
        """
        leader = self._leader
        voters = leader.voter_set()
        if change.node is None:
            voters = voters.without(change.node_id)
        else:
            voters = voters.with_voter(change.node_id, change.node)
        responding = self._responding_ids(change)
        if not voters.is_majority(responding):
            silent = ", ".join(
                str(voter_id) for voter_id in voters.ids if voter_id not in responding
            )
            return (
                f"the new set of voters has no majority, because these do not respond: {silent}; "
                "start or remove them first"
            )
        leader.append_voters(voters, change.done)
        self._finish_change(change)
        return ""

    def _finish_change(self, change: _PendingChange) -> None:
        self._change = None
        if change.node is not None:
            self._leader.drop_learner()

    def _decline_unless_ready(self, done: OutcomeCallback) -> bool:
        """Return whether no change can begin now. In that case, `done` has received the reason."""
        if not self._leader.is_ready_leader():
            done(NotAppended(self._leader.leader_id()))
            return True
        if self._change is not None or self._leader.has_uncommitted_voters():
            # The change under way may be this client's own first attempt, so report what it waits
            # for.
            reason = self._change and self._change.waits_because
            message = (
                f"a change of the voters waits: {reason}"
                if reason
                else "another change of the voters is under way: try again when it is done"
            )
            done(VoterChangeRejected(ErrorCode.REQUEST_TIMED_OUT, message))
            return True
        return False

    def _record_initial_directory_ids(self) -> None:
        """Append a set with the directory ids of the connected founders that have none in the set
        yet.
        """
        leader = self._leader
        voters = leader.voter_set()
        if all(node.directory_id for node in voters.voters.values()):
            return
        with_directories = voters.with_directory_ids(leader.connected_directories())
        if with_directories != voters and not leader.has_uncommitted_voters():
            leader.append_voters(with_directories, lambda _: None)

    def _catch_up_failure(self, node_id: int, node: VoterNode) -> str:
        """Return the message for a learner that has not caught up by its deadline."""
        host, port = node.raft or ("an unknown address", 0)
        if self._leader.connected_directories().get(node_id) != node.directory_id:
            return (
                f"node {node_id} at {host}:{port} was not reached with "
                f"{_describe_directory(node)}: check that it runs there, with this cluster.id and "
                "this directory, and that its controller.quorum.voters names the current voters"
            )
        return (
            f"node {node_id} at {host}:{port} could not catch up in time: try again with a longer "
            "time-out; the node keeps what it has received"
        )


def _describe_directory(node: VoterNode) -> str:
    return (
        "an unknown directory"
        if node.directory_id is None
        else f"directory {uuid_text(node.directory_id)}"
    )
