"""What must hold of voters after every step: Raft's safety properties, and those of voter sets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from controller.quorum.engine import RaftEngine
from controller.quorum.members import voter_set_in_entry
from controller.quorum.raft_log import Entry
from controller.quorum.voter_set import VoterSet, initial_voter_set
from ottla.core.identifiers import Uuid

RECENT = 50
"""Of what was applied, compared in each step; all of it is compared when a run ends."""


class Machine(Protocol):
    applied: list[tuple[int, int, str]]


class Invariants:
    """Checks Raft's safety properties.

    - A disk keeps its term and its vote.
    - A term has one leader, which has all committed entries.
    - What is committed or applied at an index is the same everywhere and for ever.
    - Logs that agree on an entry agree on all entries before it.
    - Consecutive sets of voters differ by one voter.
    """

    def __init__(self, first_voters: Iterable[int]) -> None:
        self.leader_of_term: dict[int, int] = {}
        self.committed: dict[int, tuple[int, bytes]] = {}
        self.sets: list[tuple[int, VoterSet]] = [
            (0, initial_voter_set(dict.fromkeys(first_voters, ("", 0))))
        ]
        self._terms_and_votes: dict[tuple[int, Uuid], tuple[int, int | None]] = {}
        self._applied: dict[int, tuple[int, str]] = {}
        # By voter. Most steps change neither, and the same entries would pass again.
        self._checked_applied: dict[int, list[tuple[int, int, str]]] = {}
        self._checked_committed: dict[int, list[Entry]] = {}

    def check(self, voters: Iterable[tuple[int, RaftEngine, Machine]]) -> None:
        """After a step, for all voters that run."""
        running = list(voters)
        engines = {voter_id: engine for voter_id, engine, _ in running}
        for voter_id, engine, machine in running:
            self._check_term_and_vote(voter_id, engine)
            self._check_committed(voter_id, engine)
            if engine.is_leading():
                self._check_leader(voter_id, engines)
            self._check_applied(voter_id, machine.applied[-RECENT:])

    def _check_applied(self, voter_id: int, recent: list[tuple[int, int, str]]) -> None:
        if recent == self._checked_applied.get(voter_id):
            return
        self._checked_applied[voter_id] = recent
        indexes = [index for index, _, _ in recent]
        assert indexes == sorted(set(indexes)), "an entry was applied twice or out of order"
        for index, term, text in recent:
            known = self._applied.setdefault(index, (term, text))
            assert known == (term, text), f"two commands were applied at {index}"

    def _check_term_and_vote(self, voter_id: int, engine: RaftEngine) -> None:
        """A disk never forgets its term, nor for whom it voted in it."""
        raft_log = engine._raft_log
        disk = (voter_id, raft_log.header.directory_id)
        term, vote = raft_log.getCurrentTerm(), raft_log.getVotedForNodeId()
        known_term, known_vote = self._terms_and_votes.get(disk, (0, None))
        assert term >= known_term, f"voter {voter_id} forgot term {known_term}"
        if term == known_term and known_vote is not None:
            assert vote == known_vote, f"voter {voter_id} votes twice in term {term}"
        self._terms_and_votes[disk] = (term, vote)

    def _check_committed(self, voter_id: int, engine: RaftEngine) -> None:
        raft_log = engine._raft_log
        first, commit = raft_log[0][1], engine.raft.commit_index
        recent = raft_log[max(0, commit - RECENT - first) : max(0, commit - first + 1)]
        if recent == self._checked_committed.get(voter_id):
            return
        self._checked_committed[voter_id] = recent
        for command, index, term in recent:
            if index not in self.committed:
                self._note_committed((command, index, term))
            found = self.committed[index]
            assert found == (term, command), f"what was committed at {index} was replaced"

    def _note_committed(self, entry: Entry) -> None:
        command, index, term = entry
        self.committed[index] = (term, command)
        voters = voter_set_in_entry(command)
        if voters is not None and index > self.sets[-1][0]:
            self.sets.append((index, voters))
            assert len(changed(*(one for _, one in self.sets[-2:]))) <= 1, (
                f"the set at {index} differs from the one before by more than a voter"
            )

    def _check_leader(self, voter_id: int, engines: Mapping[int, RaftEngine]) -> None:
        engine = engines[voter_id]
        term = engine.raft.current_term
        assert engine.members.may_lead(), f"node {voter_id} leads, but is no voter"
        other = self.leader_of_term.get(term)
        assert other in (None, voter_id), f"{other} and {voter_id} lead in term {term}"
        if other is None:
            self.leader_of_term[term] = voter_id
            refused = {
                one
                for one, other_engine in engines.items()
                if other_engine.raft.current_term == term
                and other_engine.raft.voted_for != voter_id
            }
            not_refused = set(engine.voter_set().ids) - refused
            assert engine.voter_set().is_majority(not_refused), (
                f"node {voter_id} leads in term {term} without the votes of a majority"
            )
            first, last = engine._raft_log[0][1], engine.last_log_index()
            for index, (committed_term, _) in self.committed.items():
                if index >= first and committed_term < term:
                    held = index <= last and engine._raft_log[index - first][2] == committed_term
                    assert held, f"the leader of term {term} lacks what was committed at {index}"
        if engine.is_ready_leader():  # what was begun before it is committed
            _, committed = engine.committed_voter_set()
            assert len(changed(committed, engine.voter_set())) <= 1, "two changes of voters at once"

    def check_logs(self, engines: Iterable[RaftEngine]) -> None:
        """Log matching, of all pairs."""
        logs = [{index: (term, command) for command, index, term in one._raft_log[:]}
                for one in engines]  # fmt: skip
        for number, log in enumerate(logs):
            for other in logs[:number]:
                same = [index for index in log.keys() & other if log[index][0] == other[index][0]]
                for index in log.keys() & other:
                    if same and index <= max(same):
                        assert log[index] == other[index], f"logs differ at {index}, not after"


def changed(before: VoterSet, after: VoterSet) -> set[tuple[int, Uuid | None]]:
    """Which voters came or went. A founder's directory that becomes known is no change."""
    came: set[tuple[int, Uuid | None]] = set()
    for one, other in ((before, after), (after, before)):
        for node_id, node in one.voters.items():
            found = other.get(node_id)
            if found is None or (
                None not in (node.directory_id, found.directory_id)
                and (found.directory_id != node.directory_id)
            ):
                came.add((node_id, node.directory_id))
    return came
