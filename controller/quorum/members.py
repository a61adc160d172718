"""Tracks the members of the Raft quorum: who votes, whose messages are accepted, and where they
are.

A node is identified by its node id and the directory id of its metadata folder (its *disk*). The
*founders* are the voters with which the cluster was formatted. They apply until the log contains a
set of voters.

The current set of voters is the latest one in the log (voter_set.py). This voter also accepts
messages from the nodes below. Otherwise a voter that was offline while the set changed could reject
the new leader, and would never learn of the change:

- the *learner*: a node to which the leader sends the log before it may become a voter;
- a voter whose removal is not committed yet: it may be the next leader, and undo the removal;
- the voters of a later, committed set, which another voter sent with a response or a refusal;
- the voters that the settings name, until this voter hears from a leader in the current set.

`Members` does not use the Raft library. The engine keeps the library's own list of nodes equal to
the current set.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final

from controller.quorum import library
from controller.quorum.commands import decode_voters
from controller.quorum.raft_log import Entry
from controller.quorum.voter_set import VoterNode, VoterSet, VoterSetHistory
from ottla.core import checked
from ottla.core.addresses import Address
from ottla.core.errors import DecodeError
from ottla.core.identifiers import NIL_UUID, Uuid, uuid_text

_log = logging.getLogger(__name__)

NOT_A_VOTER_TEXT: Final = "is not a voter of this quorum"
WRONG_DIRECTORY_ID_TEXT: Final = "but the quorum expects"
"""A caller whose refusal contains one of these two texts is not a voter of the quorum."""


class Members:
    """Tracks the members of the quorum.

    `configured` contains the voters that the settings name. `changed` becomes True when the result
    of `peers` may have changed, and the thread that dials the peers resets it.
    """

    def __init__(
        self, node_id: int, directory_id: Uuid, configured: VoterSet, *, is_founder: bool
    ) -> None:
        self.learner: tuple[int, VoterNode] | None = None
        self._node_id = node_id
        self.directory_id = directory_id
        self._is_founder = is_founder
        self._configured = configured
        self._history = VoterSetHistory(0, configured)
        self._commit_index = 0
        self._reported_voters: tuple[int, VoterSet] | None = None
        self._has_heard_leader = False  # this voter has heard from a leader in the current set
        self._on_change()

    def _on_change(self) -> None:
        self.changed = True
        self._directories = self._accepted_directory_ids()
        self._may_lead = self.is_member_of(self.voters)

    def _accepted_directory_ids(self) -> dict[int, set[Uuid | None]]:
        """Return the directory ids of each node whose messages are accepted."""
        directory_ids: dict[int, set[Uuid | None]] = {}
        for voters in self._known_voter_sets():
            for node_id, node in voters.voters.items():
                directory_ids.setdefault(node_id, set()).add(node.directory_id)
        return directory_ids

    # The set in the log

    @property
    def voters(self) -> VoterSet:
        """The current set: the latest one in this log, committed or not."""
        return self._history.current

    @property
    def index(self) -> int:
        """The index of the entry with the current set; 0 for the founders."""
        return self._history.index

    def voters_at(self, index: int) -> tuple[int, VoterSet]:
        """Return the index of the latest entry with a set at or before `index`, and that set."""
        return self._history.at(index)

    def read_log(self, applied: tuple[int, VoterSet] | None, entries: Iterable[Entry]) -> None:
        """Start from the set in the snapshot, and read the entries after it.

        `applied` is the index and the set from the snapshot, or None if the snapshot has no set.
        """
        self._history = VoterSetHistory(*(applied or (0, self._configured)))
        for command, index, _ in entries:
            if index > self.index and (voters := voter_set_in_entry(command)) is not None:
                self._history.append(index, voters)
        self._on_new_voter_set()

    def append(self, index: int, voters: VoterSet, commit_index: int) -> None:
        """Make `voters`, the set in the entry at `index`, the current set."""
        self._history.append(index, voters)
        self._history.forget_before(commit_index)
        self._on_new_voter_set()

    def truncate(self, index: int) -> bool:
        """Drop the sets in the entries from `index` on. Returns whether the current set changed."""
        if self.index < index:
            return False
        self._history.truncate(index)
        self._on_new_voter_set()
        return True

    def note_commit(self, commit_index: int) -> None:
        """Record that the entries up to `commit_index`, inclusive, are committed."""
        before, self._commit_index = self._commit_index, commit_index
        if before < commit_index and before < self.index:
            self._on_change()
        # If self-checks are on, verify that the cached values equal freshly computed ones.
        if checked.is_on:
            computed = self._accepted_directory_ids(), self.is_member_of(self.voters)
            checked.compare(self, (self._directories, self._may_lead), computed)

    def _on_new_voter_set(self) -> None:
        if self._reported_voters is not None and self._reported_voters[0] <= self.index:
            self._reported_voters = None
        self._on_change()

    # This node

    def may_lead(self) -> bool:
        """Return whether the current set contains this node with this disk. Only such a node holds
        elections.
        """
        return self._may_lead

    def is_member_of(self, voters: VoterSet) -> bool:
        """Return whether `voters` contains this node with this disk."""
        voter = voters.get(self._node_id)
        if voter is None:
            return False
        if voter.directory_id is None:
            return self._is_founder
        return voter.directory_id == self.directory_id

    @property
    def reported_voters(self) -> tuple[int, VoterSet] | None:
        """The index and the voters of a committed set that is later than any in this log."""
        return self._reported_voters

    def is_addressee(self, directory_id: Uuid) -> bool:
        """Return whether a vote request with this directory id is meant for this node's disk.

        The id must be this node's own. A request with the nil id is valid only if this node is a
        founder.
        """
        return directory_id == self.directory_id or (directory_id == NIL_UUID and self._is_founder)

    # Whose messages are accepted

    def fault_of(self, node_id: int, directory_id: Uuid) -> str | None:
        """Return why this voter rejects that node with that directory id, or None if it accepts the
        node. Any thread may call this.
        """
        expected_ids = self._directories.get(node_id, ())
        if directory_id in expected_ids or expected_ids == {None}:
            return None
        if not expected_ids:
            return f"node {node_id} {NOT_A_VOTER_TEXT}"
        names = " or ".join(
            sorted(
                uuid_text(expected_id) for expected_id in expected_ids if expected_id is not None
            )
        )
        return (
            f"voter {node_id} has directory {uuid_text(directory_id)}, {WRONG_DIRECTORY_ID_TEXT} "
            f"{names}: start it with its own disk, or follow the steps in its /health/ready"
        )

    def is_known(self, node_id: int) -> bool:
        return node_id in self._directories

    def peers(self) -> dict[int, tuple[Address, ...]]:
        """Return the nodes to dial, each with all its known addresses."""
        return {
            node_id: tuple(
                dict.fromkeys(
                    node.raft
                    for node in (*self._known_nodes_with_id(node_id), self._configured.get(node_id))
                    if node is not None and node.raft is not None
                )
            )
            for node_id in sorted(
                {known_id for voters in self._known_voter_sets() for known_id in voters.ids}
            )
            if node_id != self._node_id
        }

    def _known_voter_sets(self) -> list[VoterSet]:
        """Return all sets of nodes whose messages are accepted, as the module's docstring lists
        them.
        """
        learner, reported = self.learner, self._reported_voters
        sets = [current := self.voters]
        if self._commit_index < self.index:
            committed = self.voters_at(self._commit_index)[1].voters
            sets.append(
                VoterSet(
                    {
                        voter_id: committed[voter_id]
                        for voter_id in committed
                        if voter_id not in current
                    }
                )
            )
        if learner is not None:
            sets.append(VoterSet(dict([learner])))
        if reported is not None:
            sets.append(reported[1])
        if not self._has_heard_leader:
            sets.append(self._configured)
        return sets

    def _known_nodes_with_id(self, node_id: int) -> list[VoterNode]:
        nodes = (voters.get(node_id) for voters in self._known_voter_sets())
        return [node for node in nodes if node is not None]

    def set_learner(self, learner: tuple[int, VoterNode] | None) -> None:
        self.learner = learner
        self._on_change()

    def note_leader(self, leader_id: int) -> None:
        """Record that this voter has heard from the leader `leader_id`."""
        if not self._has_heard_leader and leader_id in self.voters:
            self._has_heard_leader = True
            self._on_change()

    def note_reported_voters(self, index: int, encoded: bytes) -> None:
        """Record a committed set of voters that another voter has sent.

        The set only affects whose messages are accepted. It is never used to count a majority.
        """
        if index <= max(self.index, self._reported_voters[0] if self._reported_voters else 0):
            return
        try:
            voters = VoterSet.decode(encoded)
        except DecodeError as error:
            _log.error("another voter sent a set of voters that cannot be read: %s", error)
            return
        self._reported_voters = (index, voters)
        self._on_change()
        if self.may_lead() and self._node_id not in voters:
            _log.warning(
                "this node was removed from the quorum, whose voters are %s: add it again, or "
                "remove the role controller from its settings",
                ", ".join(map(str, voters.ids)),
            )


def voter_set_in_entry(command: bytes) -> VoterSet | None:
    """Return the set of voters in a log entry, or None if the entry contains something else."""
    if command[:1] != library.REGULAR:
        return None
    try:
        return decode_voters(command[1:])
    except DecodeError as error:
        _log.critical("a set of voters in the log cannot be read and is ignored: %s", error)
        return None
