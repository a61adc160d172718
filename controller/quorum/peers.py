"""Answers questions about the other controllers (*voters*) of the Raft quorum.

It reports their addresses, software releases and clocks, and whether they are running and have
caught up. It also tracks the leaders that this voter ignores because their log contradicts its
committed entries, which happens if a controller runs on a copied metadata folder.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Set
from dataclasses import replace

from controller.decisions.upgrades import THIS_RELEASE, NodeRelease
from controller.quorum import library
from controller.quorum.engine import RaftEngine
from controller.quorum.metadata_log import Leadership
from controller.quorum.status_calls import ControllerStatusClient
from controller.quorum.transport import Transport
from controller.quorum.voter_set import VoterSet
from ottla.core.addresses import Address
from ottla.core.health.definitions import is_voter_absent
from ottla.core.health.ok_to_stop import VoterState
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step

SILENT_SECONDS = 10.0  # longer than the longest time between two elections
IGNORE_LEADER_SECONDS = 10.0  # how long a leader is ignored after it has contradicted this voter


class PeerVoterTracker:
    """Tracks when each other voter was last heard, and which voters are ignored.

    Any thread may query it. Before `attach`, it knows no other voter. `voters` and `internal` are
    the addresses in this node's settings. `published` returns the current leadership.
    """

    def __init__(
        self,
        node_id: int,
        voters: Mapping[int, Address],
        internal: Address | None,
        published: Callable[[], Leadership],
    ) -> None:
        self._node_id = node_id
        self._voters = voters
        self._internal = internal
        self._current_leadership = published
        self._engine: RaftEngine | None = None
        self._transport: Transport | None = None
        self._status_calls: ControllerStatusClient
        self.own_disk_problems = ""
        """What this voter reports to the others as `disk_problems` of its status."""
        self._last_message_at: dict[int, float] = {}
        self._ignored_until: dict[int, float] = {}

    def attach(
        self, engine: RaftEngine, transport: Transport, status_calls: ControllerStatusClient
    ) -> None:
        """Connect this object to the voter's engine and transport. Call this once, when the voter
        starts.
        """
        self._status_calls = status_calls
        self._engine, self._transport = engine, transport

    def note_message_from(self, peer_id: int) -> None:
        self._last_message_at[peer_id] = library.now()

    def ignore(self, peer_id: int) -> None:
        """Ignore a leader whose log or term contradicts this voter's, for IGNORE_LEADER_SECONDS."""
        self._ignored_until[peer_id] = library.now() + IGNORE_LEADER_SECONDS

    def problems(self) -> Iterator[Problem]:
        """Report the leaders that are ignored."""
        for peer_id in [*self._ignored_until]:
            if self.is_ignored(peer_id):
                yield Problem.with_steps(
                    ProblemKind.FOREIGN_CONTROLLER,
                    f"a leader that calls as voter {peer_id} has another metadata log than voter "
                    f"{self._node_id}",
                    manual_step(
                        Action.INVESTIGATE,
                        "stop the controllers that run on copied metadata folders, or correct "
                        "their controller.quorum.voters",
                    ),
                )

    def controllers(self) -> list[Address]:
        """Return the internal listeners of the committed voters that have one in the stored set."""
        engine = self._engine
        if engine is None:
            return []
        _, voters = engine.committed_voter_set()
        current = self.with_current_addresses(voters).voters
        return [
            current[voter_id].internal or node.internal
            for voter_id, node in voters.voters.items()
            if node.internal is not None
        ]

    def with_current_addresses(self, voters: VoterSet) -> VoterSet:
        """Return `voters` with their current addresses, which may differ from the stored ones."""
        for voter_id, node in voters.voters.items():
            if voter_id == self._node_id or self._transport is None:
                raft, internal = self._voters.get(voter_id), self._internal
            else:
                raft, internal = self._transport.addresses_of(voter_id)
            node = replace(node, raft=raft or node.raft, internal=internal or node.internal)
            voters = voters.with_voter(voter_id, node)
        return voters

    def is_ignored(self, peer_id: int) -> bool:
        until = self._ignored_until.get(peer_id)
        return until is not None and library.now() < until

    def other_voter_clocks(self) -> dict[int, int | None]:
        """Return the wall time of each other voter, or None for a voter that has reported none
        lately.
        """
        engine, transport = self._engine, self._transport
        if engine is None or transport is None:
            return {}
        others = (voter_id for voter_id in engine.voter_set().ids if voter_id != self._node_id)
        return {voter_id: transport.wall_time_of(voter_id) for voter_id in others}

    def voter_releases(self) -> dict[int, NodeRelease | None]:
        """Return the release of each voter, or None if it has not connected to this voter."""
        engine, transport = self._engine, self._transport
        if engine is None or transport is None:
            return {self._node_id: None}
        return {
            voter_id: THIS_RELEASE if voter_id == self._node_id else transport.software_of(voter_id)
            for voter_id in engine.voter_set().ids
        }

    def silent_voters(self) -> dict[int, str]:
        """Return the other voters that have sent nothing lately, each with the reason or ""."""
        engine, transport = self._engine, self._transport
        if engine is None or transport is None:
            return {}
        since = library.now() - SILENT_SECONDS
        return {
            voter_id: transport.last_refusal_reason_of(voter_id)
            for voter_id in engine.voter_set().ids
            if voter_id != self._node_id and self._last_message_at.get(voter_id, since) <= since
        }

    def voter_absences(self) -> dict[int, bool]:
        """Return for each voter whether it is absent.

        The result is empty on a follower, which hears only from its leader.
        """
        engine, published = self._engine, self._current_leadership()
        if engine is None or not engine.members.may_lead():
            return {}
        voters = engine.voter_set().ids
        if published.leader_id is None:
            # Without a leader, voters send messages only at elections, so the long time limit
            # applies.
            silent = self.silent_voters()
            return {voter_id: voter_id in silent for voter_id in voters}
        if not published.is_self:
            return {}
        now = library.now()
        silent_ms = {
            peer_id: int(1000 * (now - heard_at))
            for peer_id, heard_at in self._last_message_at.copy().items()
        }
        silent_ms[self._node_id] = 0
        return {voter_id: is_voter_absent(silent_ms.get(voter_id)) for voter_id in voters}

    def voter_states(self) -> list[VoterState]:
        """Ask the other voters whether they have caught up. Blocks for a few seconds at most.

        Returns an empty list if stopping this node cannot harm the quorum, because the node is not
        a voter or no majority is running.
        """
        engine = self._engine
        if engine is None or not engine.members.may_lead():
            return []
        voters = engine.voter_set()
        peers = {
            peer_id: addresses
            for peer_id, addresses in engine.members.peers().items()
            if peer_id in voters
        }
        # Has an entry for each running voter: 0 if it has caught up, and None if it has not.
        lags: dict[int, int | None] = {self._node_id: 0}
        for peer_id, status in self._status_calls.ask(peers).items():
            # A string is the reason why the voter has reported no status.
            if isinstance(status, str):
                continue
            if voters.voters[peer_id].directory_id in (None, status.directory_id):
                lags[peer_id] = 0 if status.has_caught_up else None
        if self._current_leadership().leader_id is None and not voters.is_majority(lags):
            return []
        return [
            VoterState(voter_id, 0 if voter_id in lags else None, lags.get(voter_id))
            for voter_id in voters.ids
        ]

    def disk_problems(self, broker_ids: Set[int]) -> list[str]:
        """Return the other voters' reports about their disks, if this voter is the leader.

        Voters that are among `broker_ids` are not asked. Blocks for a few seconds at most.
        """
        engine = self._engine
        if engine is None or not self._current_leadership().is_self:
            return []
        asked_ids = {*engine.voter_set().ids} - broker_ids
        peers = {
            node_id: addresses
            for node_id, addresses in engine.members.peers().items()
            if node_id in asked_ids
        }
        statuses = self._status_calls.ask(peers).values()
        return [status.disk_problems for status in statuses if not isinstance(status, str)]

    def supports_level(self, peer_id: int, level: int) -> bool:
        """Return whether a voter's release supports this `metadata.version`, or is unknown."""
        software = None if self._transport is None else self._transport.software_of(peer_id)
        return software is None or software.level_max >= level
