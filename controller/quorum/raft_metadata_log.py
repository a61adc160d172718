"""`RaftMetadataLog`: the asyncio interface to the controllers' replicated metadata log.

The log uses the Raft library pysyncobj. A *voter* is a controller's part in Raft, its *Raft log* is
the file with its entries, and a *command* is a change of the metadata.

The voter runs on its own thread (voter_thread.py), so that it keeps sending heartbeats while the
event loop stalls. That thread reports results and changes of leadership with
`loop.call_soon_threadsafe`. If the Raft log fails or an invariant breaks, the voter stops for good
and `run()` raises the reason.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Iterator, Mapping, Set

from controller.decisions.upgrades import NodeRelease
from controller.quorum.auto_join import JoinPolicy
from controller.quorum.commands import COMMAND_BYTES_MAX, encode_command
from controller.quorum.inbox import (
    AddVoter,
    CommandSubmitted,
    DescribeQuorum,
    Event,
    RemoveVoter,
    Resign,
    Stop,
)
from controller.quorum.metadata_log import (
    AppliedProposal,
    CommandTooLarge,
    Leadership,
    NotLeader,
    ProposalOutcomeUnknown,
    QuorumBusy,
    QuorumDescription,
    StateMachine,
    VoterActivityCounters,
)
from controller.quorum.non_voter import NonVoter
from controller.quorum.outcomes import (
    Applied,
    NotAppended,
    Outcome,
    OutcomeUnknown,
    VoterChangeRejected,
)
from controller.quorum.remedies import ControllerStatusesById
from controller.quorum.timings import Timings
from controller.quorum.tls import QuorumTls
from controller.quorum.voter_files import VoterFiles
from controller.quorum.voter_set import VoterNode
from controller.quorum.voter_thread import VoterThread
from ottla.core.addresses import Address
from ottla.core.checks import check
from ottla.core.errors import ErrorCode, InvariantError, OttlaError, ProtocolError
from ottla.core.health.ok_to_stop import VoterState
from ottla.core.health.problems import Problem
from ottla.core.identifiers import Uuid
from ottla.core.system.operating_system import elapsed_ms
from storage.vfs import Vfs

_log = logging.getLogger(__name__)

WAITING_COMMANDS_MAX = 4096
WAITING_BYTES_MAX = 64 << 20
STOP_SECONDS_MAX = 5.0
VOTER_CHANGE_EXTRA_WAIT_MS = 500
"""How much longer the caller waits for a change of voters than the leader does. The leader can then
report why the change is late, which says more than a missing response."""


class RaftMetadataLog:
    """The metadata log on top of pysyncobj.

    It implements `MetadataLog`, `MonitoredVoter`, `ResigningVoter` and `QuorumAdmin` of
    metadata_log.py. `listen` and `voters` are addresses of Raft listeners. `voters` applies until
    the log contains a set of voters. `internal` is where brokers reach this node. With `auto_join`,
    the node becomes a voter by itself.
    """

    def __init__(
        self,
        node_id: int,
        voters: Mapping[int, Address],
        listen: Address,
        directory: str,
        state_machine: StateMachine,
        loop: asyncio.AbstractEventLoop,
        vfs: Vfs,
        tls: QuorumTls | None = None,
        timings: Timings | None = None,
        *,
        internal: Address | None = None,
        auto_join: JoinPolicy | None = None,
    ) -> None:
        self._node_id = node_id
        self._voters = dict(voters)
        self._listen_address = listen
        self._directory = directory
        self._loop = loop
        self._vfs = vfs
        self._tls = tls
        self._timings = timings or Timings()
        self._voter = VoterThread(
            node_id,
            self._voters,
            state_machine,
            publish=lambda leadership: self._call_on_loop(
                lambda: self._announce_leadership(leadership)
            ),
            ended=lambda failure: self._call_on_loop(lambda: self._on_voter_ended(failure)),
            internal=internal,
            auto_join=auto_join,
        )
        self._started = False
        self._ended: asyncio.Future[None] = loop.create_future()
        self._listeners: list[Callable[[Leadership], None]] = []
        self._announced_leadership: Leadership | None = None
        self._waiting_commands = 0
        self._waiting_bytes = 0
        self.proposals = 0
        """Number of successful proposals. `proposal_ns` is the total time that they took."""
        self.proposal_ns = 0
        self.proposal_failures = 0
        self.elections = 0
        """Number of times that this voter learned of a leader, itself included."""
        self.port = 0

    @property
    def leader_id(self) -> int | None:
        return self._voter.published.leader_id

    @property
    def term(self) -> int:
        return self._voter.published.term

    @property
    def last_applied(self) -> int:
        return self._voter.last_applied

    @property
    def is_voter(self) -> bool:
        """Whether the current set of voters contains this node with this directory."""
        return self._voter.is_voter

    @property
    def is_alone(self) -> bool:
        return self._voter.is_alone

    @property
    def files(self) -> VoterFiles:
        """The voter's files. They are available only after `start`."""
        return self._voter.files

    def majority_silence_ms(self, term: int) -> int | None:
        """Return the time since a majority last confirmed this voter as the leader of `term`, or
        None.
        """
        return self._voter.majority_silence_ms(term)

    def progress(self) -> VoterActivityCounters:
        return self._voter.progress()

    def problems(self) -> Iterator[Problem]:
        return self._voter.problems()

    def as_non_voter(self) -> NonVoter | None:
        """Return the state of this controller if it is not a voter of the quorum, or else None."""
        return self._voter.as_non_voter()

    async def query_other_controllers(self) -> ControllerStatusesById:
        """Ask the other controllers for their status. That takes a few seconds at most."""
        return await asyncio.to_thread(self._voter.query_other_controllers)

    def save_voter_mount_points(self) -> None:
        """Store the mount points of the other voters. Blocks. Raises the OSError of the disk."""
        self._voter.mounts.save()

    def exchange_disk_problems(self, own_problems: str, broker_ids: Set[int]) -> list[str]:
        """Store the report about this voter's disk. On the leader, return the other voters'
        reports.

        Voters that are among `broker_ids` are not asked. Blocks for a few seconds at most.
        """
        self._voter.peers.own_disk_problems = own_problems
        return self._voter.peers.disk_problems(broker_ids)

    def silent_voters(self) -> dict[int, str]:
        return self._voter.peers.silent_voters()

    def voter_absences(self) -> dict[int, bool]:
        """Return for each voter whether it is absent, as `PeerVoterTracker.voter_absences` does."""
        return self._voter.peers.voter_absences()

    @property
    def has_caught_up(self) -> bool:
        """Whether a leader is known and this node has applied everything that was committed when
        the leader last sent a message."""
        return self._voter.has_caught_up

    @property
    def waiting_commands(self) -> int:
        return self._waiting_commands

    @property
    def unapplied(self) -> int:
        """Number of entries that are known to be committed but are not applied here."""
        return self._voter.unapplied

    def start(self) -> None:
        """Open the Raft log, listen, and start the thread. Blocks while it reads the files. Raises
        ConfigError if this voter may not join; the message names the remedy."""
        check(not self._started, "the metadata log is started twice")
        self.port = self._voter.start(
            self._listen_address, self._directory, self._vfs, tls=self._tls, timings=self._timings
        )
        self._started = True

    async def run(self) -> None:
        """Run until `stop`. If the voter fails before that, raise the reason."""
        await asyncio.shield(self._ended)

    async def stop(self) -> None:
        """Hand leadership over if this voter leads, then end all threads and close the Raft log.

        A voter whose disk hangs is abandoned after STOP_SECONDS_MAX. Its files are then as after a
        crash.
        """
        if not self._started:
            return
        await self.resign(2 * self._timings.election_min_ms)
        self._voter.post(Stop())
        if not await asyncio.to_thread(self._voter.join, STOP_SECONDS_MAX):
            _log.error(
                "this voter stops without closing its Raft log, because it is stuck: check the "
                "disk of %s",
                self._directory,
            )
            self._on_voter_ended(None)

    def report_searching_brokers(self, broker_ids: frozenset[int]) -> None:
        """Report to the leader which brokers ask this controller for the active controller."""
        self._voter.search_reports.report(broker_ids, elapsed_ms())

    def brokers_searching_at_followers(self) -> dict[int, frozenset[int]]:
        """Return, for each follower, the brokers that ask it for the active controller."""
        return self._voter.search_reports.follower_reports(elapsed_ms())

    def was_leadership_transferred(self, term: int) -> bool:
        return self._voter.transferred_term == term

    async def resign(self, timeout_ms: int, successor_id: int | None = None) -> bool:
        """Hand leadership over, as `ResigningVoter.resign` specifies."""
        if not self._voter.is_leading:
            return True
        if self._voter.is_alone:
            return False
        self._voter.post(Resign(True, successor_id))
        changed = asyncio.Event()

        def listener(_: Leadership) -> None:
            changed.set()

        self._listeners.append(listener)
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                while self._voter.is_leading:
                    changed.clear()
                    await changed.wait()
        except TimeoutError:
            self._voter.post(Resign(False))
            return False
        finally:
            self._listeners.remove(listener)
        return True

    async def propose(self, command: bytes, timeout_ms: int) -> AppliedProposal:
        """Replicate and apply a command, as `MetadataLog.propose` specifies."""
        if len(command) > COMMAND_BYTES_MAX:
            raise CommandTooLarge(
                f"a command of {len(command)} bytes exceeds the limit of {COMMAND_BYTES_MAX}: "
                "divide the request"
            )
        return await self._submit(encode_command(command), timeout_ms)

    async def voter_states(self) -> list[VoterState]:
        """Ask the other voters whether they have caught up, as
        `PeerVoterTracker.voter_states` does.
        """
        return await asyncio.to_thread(self._voter.peers.voter_states)

    def other_voter_clocks(self) -> dict[int, int | None]:
        """Return the wall time of each other voter, as `QuorumAdmin.other_voter_clocks`
        specifies.
        """
        return self._voter.peers.other_voter_clocks()

    def voter_releases(self) -> dict[int, NodeRelease | None]:
        """Return the release of each voter, as `QuorumAdmin.voter_releases` specifies."""
        return self._voter.peers.voter_releases()

    def controllers(self) -> list[Address]:
        """Return the voters' internal listeners, as `QuorumAdmin.controllers` specifies."""
        return self._voter.peers.controllers()

    async def describe(self, timeout_ms: int) -> QuorumDescription:
        """Return the quorum as this voter sees it. Raises TimeoutError."""
        future: asyncio.Future[QuorumDescription] = self._loop.create_future()

        def done(description: QuorumDescription) -> None:
            self._call_on_loop(lambda: None if future.done() else future.set_result(description))

        self._voter.post(DescribeQuorum(done))
        async with asyncio.timeout(timeout_ms / 1000):
            return await future

    async def add_voter(self, node_id: int, node: VoterNode, timeout_ms: int) -> None:
        """Add a voter, as `QuorumAdmin.add_voter` specifies."""
        await self._change_voters(
            lambda done: AddVoter(node_id, node, timeout_ms / 1000, done), timeout_ms
        )

    async def remove_voter(self, node_id: int, directory_id: Uuid | None, timeout_ms: int) -> None:
        """Remove a voter, as `QuorumAdmin.remove_voter` specifies."""
        try:
            await self._change_voters(
                lambda done: RemoveVoter(node_id, directory_id, timeout_ms / 1000, done), timeout_ms
            )
        except ProtocolError as error:
            if error.code != ErrorCode.NOT_CONTROLLER:
                raise
            # A leader does not remove itself. It resigns, so that its successor can remove it.
            if not await self.resign(timeout_ms):
                raise ProtocolError(
                    ErrorCode.REQUEST_TIMED_OUT,
                    f"voter {node_id} leads the quorum, and no other voter could take over: try "
                    "again when another voter is running and has caught up",
                ) from None
            raise NotLeader(self._leader_hint()) from None

    async def _change_voters(
        self, event: Callable[[Callable[[Outcome], None]], Event], timeout_ms: int
    ) -> None:
        if not self._voter.is_leading:
            raise NotLeader(self._leader_hint())
        await self._post_and_await_outcome(event, timeout_ms + VOTER_CHANGE_EXTRA_WAIT_MS)

    def add_leadership_listener(self, listener: Callable[[Leadership], None]) -> None:
        """Call `listener` at each change of leadership, and at once if the leadership is known."""
        self._listeners.append(listener)
        if self._announced_leadership is not None:
            listener(self._announced_leadership)

    async def _submit(self, entries: list[bytes], timeout_ms: int) -> AppliedProposal:
        size = sum(len(entry) for entry in entries)
        if not self._voter.is_leading:
            raise NotLeader(self._leader_hint())
        if (
            self._waiting_commands >= WAITING_COMMANDS_MAX
            or self._waiting_bytes + size > WAITING_BYTES_MAX
        ):
            raise QuorumBusy(
                f"{self._waiting_commands} commands of {self._waiting_bytes} bytes are waiting for "
                "the quorum: try again later"
            )
        self._waiting_commands += 1
        self._waiting_bytes += size
        began_ns = time.monotonic_ns()
        try:
            proposal = await self._post_and_await_outcome(
                lambda done: CommandSubmitted(entries, done), timeout_ms
            )
            self.proposals += 1
            self.proposal_ns += time.monotonic_ns() - began_ns
            return proposal
        except OttlaError:
            self.proposal_failures += 1
            raise
        finally:
            self._waiting_commands -= 1
            self._waiting_bytes -= size

    async def _post_and_await_outcome(
        self, event: Callable[[Callable[[Outcome], None]], Event], timeout_ms: int
    ) -> AppliedProposal:
        """Send an event to the voter's thread, and return its outcome or raise the matching error.

        `event` builds the event from the callback that receives the outcome.
        """
        future: asyncio.Future[Outcome] = self._loop.create_future()

        def done(outcome: Outcome) -> None:
            self._call_on_loop(lambda: _resolve(future, outcome))

        self._voter.post(event(done))
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                outcome = await future
        except TimeoutError as error:
            raise ProposalOutcomeUnknown(
                f"the quorum did not respond in {timeout_ms} ms; the command may still be applied"
            ) from error
        match outcome:
            case Applied(index, term, result):
                if isinstance(result, Exception):
                    raise InvariantError(f"the state machine failed at entry {index}") from result
                return AppliedProposal(index, term, result)
            case NotAppended(leader_id):
                raise NotLeader(None if leader_id == self._node_id else leader_id)
            case VoterChangeRejected(code, message):
                raise ProtocolError(code, message)
            case OutcomeUnknown():
                raise ProposalOutcomeUnknown(
                    "the outcome of the command is unknown; it may be applied"
                )

    def _leader_hint(self) -> int | None:
        """Return the leader that a refused caller should try, which is never this node."""
        leader_id = self._voter.published.leader_id
        return None if leader_id == self._node_id else leader_id

    def _announce_leadership(self, leadership: Leadership) -> None:
        self._announced_leadership = leadership
        self.elections += leadership.leader_id is not None
        for listener in list(self._listeners):
            try:
                listener(leadership)
            except Exception:
                _log.exception("a listener for the quorum's leader failed")

    def _call_on_loop(self, callback: Callable[[], object]) -> None:
        """Run `callback` on the loop, from the engine's thread. If the loop is closed, nobody waits
        for it."""
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(callback)

    def _on_voter_ended(self, failure: BaseException | None) -> None:
        if self._ended.done():
            return
        if failure is None:
            self._ended.set_result(None)
        else:
            self._ended.set_exception(failure)
            # marks the exception as retrieved, in case nothing awaits `run`
            self._ended.exception()


def _resolve(future: asyncio.Future[Outcome], outcome: Outcome) -> None:
    if not future.done():
        future.set_result(outcome)
