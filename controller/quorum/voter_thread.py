"""The thread that runs Raft for one controller (*voter*).

In a loop, it waits for events, passes them to the engine (engine.py), and runs a *turn*, in which
the engine does all work that is due. The *level* is the cluster's finalized `metadata.version`. The
voter records it in its identity file, the *mark* (bootstrap.py).

Events are handled before time-outs: a voter that was delayed reads the messages that arrived
meanwhile before it concludes that the leader is gone. Other threads only put events into the inbox.
They receive results through `published` and through the callbacks, which run on this thread.

A leader hands leadership over while its disk or its event loop is stuck (resignation.py).
"""

from __future__ import annotations

import contextlib
import logging
import os
import queue
import random
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace

from controller.generated import raft_pb2
from controller.quorum import library
from controller.quorum.applied import AppliedState
from controller.quorum.auto_join import AutoJoin, JoinPolicy
from controller.quorum.bootstrap import check_initial_voters, open_voter_files
from controller.quorum.contacts import MajorityContactTracker
from controller.quorum.description import describe_quorum
from controller.quorum.disk_probe import DiskProbe
from controller.quorum.engine import ConflictingLeader, RaftEngine
from controller.quorum.inbox import (
    AddVoter,
    CommandSubmitted,
    CreateQuorum,
    DescribeQuorum,
    Event,
    MessagesReceived,
    PeerConnected,
    PeerDisconnected,
    PeerProcessEnded,
    RemoveVoter,
    Resign,
    Stop,
    VoterJoinRequest,
    VotersReported,
)
from controller.quorum.messages import AppendEntries, InstallSnapshot, Message, TimeoutNow
from controller.quorum.metadata_log import Leadership, StateMachine, VoterActivityCounters
from controller.quorum.mounts import VoterMounts
from controller.quorum.non_voter import NonVoter
from controller.quorum.outcomes import NotAppended
from controller.quorum.peers import PeerVoterTracker
from controller.quorum.remedies import ControllerStatusesById
from controller.quorum.resignation import Resignation
from controller.quorum.search_reports import SearchingBrokerReports
from controller.quorum.snapshot_store import SnapshotStore
from controller.quorum.space_wait import DiskSpaceWaiter, StoppedOnFullDisk
from controller.quorum.status_calls import ControllerStatusClient
from controller.quorum.timings import Timings
from controller.quorum.tls import QuorumTls
from controller.quorum.transport import Transport, VoterIdentity
from controller.quorum.voter_files import VoterFiles
from controller.quorum.voter_set import RECOVERY_INDEX_JUMP, initial_voter_set
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError
from ottla.core.health.problems import Problem
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level
from ottla.core.system.operating_system import elapsed_ms
from storage.vfs import Vfs

_log = logging.getLogger(__name__)

# Above this many waiting events, the threads that receive messages from other voters block.
INBOX_EVENTS_MAX = 2048
EVENTS_PER_TURN_MAX = 512
LOCK_FILE_NAME = "voter.lock"


class VoterThread:
    """One voter. The thread calls `publish` at each change of leadership. It calls `ended` once
    with the reason for its end, which is None after a normal stop."""

    def __init__(
        self,
        node_id: int,
        voters: Mapping[int, Address],
        state_machine: StateMachine,
        *,
        publish: Callable[[Leadership], None],
        ended: Callable[[BaseException | None], None],
        internal: Address | None = None,
        auto_join: JoinPolicy | None = None,
    ) -> None:
        self._join_policy = auto_join
        self._auto_join: AutoJoin
        self._status_calls: ControllerStatusClient
        self._node_id = node_id
        self._internal = internal
        self._voters = voters
        self._publish_change = publish
        self._on_ended = ended
        self._inbox: queue.SimpleQueue[Event] = queue.SimpleQueue()
        self._inbox_drained = threading.Event()
        self._has_ended = False
        self._engine: RaftEngine | None = None
        self._thread: threading.Thread | None = None
        self._transport: Transport | None = None
        self._level_in_mark = Level.FIRST
        """The level for which this voter has written its mark, or tried to."""
        self.files: VoterFiles
        """The voter's files. `start` sets this attribute."""
        self.mounts: VoterMounts
        """The mount points of the other voters. `start` sets this attribute."""
        self._resignation = Resignation()
        self._space_wait = DiskSpaceWaiter(node_id)
        self._turn_count = 0
        self._has_successor = False
        self.peers = PeerVoterTracker(node_id, voters, internal, lambda: self.published)
        self._contacts = MajorityContactTracker(node_id)
        self.search_reports = SearchingBrokerReports()
        self.transferred_term = 0
        """The term for which a leader last asked this voter to take over."""
        self.state = AppliedState(state_machine)
        # The leadership that this thread reported last. Any thread may read it.
        self.published = Leadership(None, 0, False)

    # For other threads

    @property
    def is_leading(self) -> bool:
        """Whether this voter is elected and its thread is still running."""
        return not self._has_ended and self._engine is not None and self._engine.is_leading()

    @property
    def is_voter(self) -> bool:
        return self._engine is not None and self._engine.members.may_lead()

    @property
    def is_alone(self) -> bool:
        """Whether there is no other voter."""
        return self._engine is not None and len(self._engine.voter_set()) == 1

    def as_non_voter(self) -> NonVoter | None:
        """Return the state of this controller if it is not a voter of the quorum, or else None."""
        if self._engine is None:
            return None
        members = self._engine.members
        was_voter, reported = members.may_lead(), members.reported_voters
        if reported is None:
            return None if was_voter else NonVoter(members.directory_id)
        reported_index, voters = reported
        if was_voter and members.is_member_of(voters):
            return None
        # `reported` is a later set that another voter has sent. A huge gap in the index means that
        # `ottla recover` has built a new quorum.
        is_of_other_quorum = (
            members.index == 0 or reported_index >= members.index + RECOVERY_INDEX_JUMP
        )
        return NonVoter(members.directory_id, was_voter, was_voter and is_of_other_quorum)

    def query_other_controllers(self) -> ControllerStatusesById:
        return self._auto_join.query_other_controllers()

    def majority_silence_ms(self, term: int) -> int | None:
        """Return the time since a majority last confirmed this voter as the leader of `term`, or
        None if that is unknown.
        """
        if self._engine is None or self.published != Leadership(self._node_id, term, True):
            return None
        now_ms = elapsed_ms()
        contact_ms = self._contacts.last_majority_contact_ms(term, self._engine.voter_set(), now_ms)
        return None if contact_ms is None else max(now_ms - contact_ms, 0)

    def problems(self) -> Iterator[Problem]:
        """Yield this voter's problems: a full disk, or a mistake that separates it from a peer."""
        if self._transport is not None:
            yield from dict.fromkeys(self._transport.problems())
            yield from self._auto_join.problems()
        yield from self.peers.problems()
        yield from self._space_wait.problems()

    @property
    def level(self) -> int:
        """The finalized level of metadata.version, as in `StateMachine.level`."""
        return self.state.level

    @property
    def last_applied(self) -> int:
        return 0 if self._engine is None else self._engine.raft.last_applied

    @property
    def has_caught_up(self) -> bool:
        return not self._has_ended and self._engine is not None and self._engine.has_caught_up()

    @property
    def unapplied(self) -> int:
        return 0 if self._engine is None else self._engine.unapplied_count()

    def post(self, event: Event) -> None:
        """Send an event to this thread. Any thread may call this."""
        if isinstance(event, Stop):
            self._space_wait.cancel()
        self._inbox.put(event)

    def progress(self) -> VoterActivityCounters:
        """Return what the voter is doing, and record that the event loop is running.

        Only the event loop calls this.
        """
        self._resignation.record_event_loop_alive()
        return VoterActivityCounters(
            self._turn_count, self._resignation.disk_probe_write_number, self._has_successor
        )

    def join(self, timeout_seconds: float | None = None) -> bool:
        """Wait until the thread ends, and return whether it did. If it is stuck, close its
        connections, so that the other voters see this voter end.
        """
        if self._thread is None:
            return True
        self._thread.join(timeout_seconds)
        if not self._thread.is_alive():
            return True
        self._has_ended = True
        if self._transport is not None:
            self._transport.stop()
        return False

    # What the transport reports, from its threads

    def fault_of(self, peer_id: int, directory_id: Uuid) -> str | None:
        """Return why this voter rejects this node and directory id (SAFETY.md, rule 3), or None."""
        engine = self._engine
        return (
            "this voter is not ready"
            if engine is None
            else engine.members.fault_of(peer_id, directory_id)
        )

    def committed_voters(self) -> tuple[int, bytes]:
        engine = self._engine
        if engine is None:
            return 0, b""
        index, voters = engine.committed_voter_set()
        return index, voters.encode()

    def status(
        self, hello: raft_pb2.Hello, request: raft_pb2.StatusRequest
    ) -> raft_pb2.VoterStatus:
        status = self._auto_join.handle_status_request(hello, request)
        status.disk_problems = self.peers.own_disk_problems
        return status

    def voters_reported(self, index: int, voters: bytes) -> None:
        self._inbox.put(VotersReported(index, voters))

    def connected(self, peer_id: int, directory_id: Uuid) -> None:
        self._inbox.put(PeerConnected(peer_id, directory_id))

    def disconnected(self, peer_id: int) -> None:
        self._inbox.put(PeerDisconnected(peer_id))

    def gone(self, peer_id: int) -> None:
        self._inbox.put(PeerProcessEnded(peer_id))

    def received(self, peer_id: int, directory_id: Uuid, messages: list[Message]) -> None:
        self.peers.note_message_from(peer_id)
        published = self.published
        if published.is_self and any(
            isinstance(message, (AppendEntries, InstallSnapshot)) and message.term > published.term
            for message in messages
        ):
            self._has_successor = True
        while self._inbox.qsize() > INBOX_EVENTS_MAX and not self._has_ended:
            self._inbox_drained.clear()
            self._inbox_drained.wait(0.1)
        self._inbox.put(MessagesReceived(peer_id, directory_id, messages))

    # Start and end

    def start(
        self,
        listen: Address,
        directory: str,
        vfs: Vfs,
        *,
        tls: QuorumTls | None,
        timings: Timings,
    ) -> int:
        """Open everything and start the thread. Returns the port. Raises ConfigError if this voter
        may not join."""
        with contextlib.ExitStack() as undo:
            engine, transport = self._open(undo, listen, directory, vfs, tls, timings)
            self._engine, self._transport = engine, transport
            self.peers.attach(engine, transport, self._status_calls)
            self._update_peers(engine)
            if self._join_policy is not None:
                transport.listen()  # even a single voter listens, so that others can join it
            self._auto_join.start()
            undo.callback(self._auto_join.stop)
            probe = self._resignation.probe = DiskProbe(vfs, f"{directory}/{LOCK_FILE_NAME}")
            probe.start()
            undo.callback(probe.stop)
            self._thread = threading.Thread(
                target=self._run, args=(engine, undo.pop_all()), name="quorum", daemon=True
            )
            self._thread.start()
        return transport.port

    def _open(
        self,
        undo: contextlib.ExitStack,
        listen: Address,
        directory: str,
        vfs: Vfs,
        tls: QuorumTls | None,
        timings: Timings,
    ) -> tuple[RaftEngine, Transport]:
        """Lock the folder, and create the engine and the transport.

        `undo` collects the calls that close them.
        """
        try:
            vfs.mkdirs(directory)
            lock = vfs.lock(f"{directory}/{LOCK_FILE_NAME}")
        except BlockingIOError as error:
            raise ConfigError(
                f"{directory} is in use by another process: stop that process, or choose "
                "another metadata.log.dir"
            ) from error
        undo.callback(lock.release)
        mark, raft_log = open_voter_files(directory, self._node_id, vfs)
        undo.callback(raft_log.close)
        self._level_in_mark = mark.level
        identity = VoterIdentity(
            mark.cluster_id,
            self._node_id,
            mark.directory_id,
            raft_log.incarnation,
            process=random.SystemRandom().getrandbits(64),
            internal=self._internal,
            folder=os.path.abspath(directory),
            mount_point=vfs.mount_point(directory),
        )
        self.mounts = VoterMounts(vfs, directory)
        transport = Transport(
            identity, listen, self, timings=timings, tls=tls, on_hello=self.mounts.note
        )
        undo.callback(transport.stop)
        pool = ThreadPoolExecutor(1, thread_name_prefix="quorum-snapshot")
        undo.callback(pool.shutdown)

        def worker(task: Callable[[], None]) -> Future[None]:
            return pool.submit(task)

        snapshots = SnapshotStore(
            vfs, directory, timings, worker=worker, has_credit=transport.has_credit
        )
        self.files = VoterFiles(vfs, directory, mark, raft_log, snapshots)
        engine = RaftEngine(
            self._node_id,
            initial_voter_set(self._voters),
            raft_log,
            self.state,
            snapshots,
            lambda peer_id, message: transport.send(peer_id, self._add_stamp_and_report(message)),
            is_founder=mark.is_initial_voter,
            timings=timings,
            source=random.Random(),
        )
        index, voters = engine.committed_voter_set()
        if index == 0:
            check_initial_voters(directory, mark, self._voters)
        elif voters.ids != tuple(sorted(self._voters)):
            _log.info(
                "the voters are %s, because commands changed those of the settings",
                _format_ids(voters.ids),
            )
        self._status_calls = ControllerStatusClient(identity, tls)
        self._auto_join = AutoJoin(
            self._node_id,
            self._voters,
            self._join_policy,
            engine,
            self._status_calls,
            self.post,
            self.mounts,
        )
        raft_log.space_wait = self._space_wait
        return engine, transport

    def _add_stamp_and_report(self, message: Message) -> Message:
        """Add the leader's send time (contacts.py) and the brokers that look for the active
        controller (search_reports.py) to an outgoing message.
        """
        now_ms = elapsed_ms()
        return self.search_reports.attach_report(
            self._contacts.with_send_timestamp(message, now_ms), now_ms
        )

    def _run(self, engine: RaftEngine, resources: contextlib.ExitStack) -> None:
        failure: BaseException | None = None
        try:
            self._serve(engine)
            engine.shutdown()
        except StoppedOnFullDisk:
            _log.warning("this voter stops without closing its Raft log, because its disk is full")
        except BaseException as error:
            is_unexpected = not isinstance(error, ConfigError)
            _log.critical("this voter stops: %s", error, exc_info=is_unexpected)
            failure = error
        self._has_ended = True
        engine.abandon_pending_commands()
        self._publish(Leadership(None, self.published.term, False))
        try:
            resources.close()
        except Exception as error:
            _log.exception("the quorum's resources could not be closed")
            failure = failure or error
        self._refuse_queued_commands()
        self._on_ended(failure)

    def _refuse_queued_commands(self) -> None:
        with contextlib.suppress(queue.Empty):
            while True:
                event = self._inbox.get_nowait()
                if isinstance(event, CommandSubmitted):
                    event.done(NotAppended(None))

    # The thread

    def _serve(self, engine: RaftEngine) -> None:
        while True:
            seconds = engine.turn()
            if self.level > self._level_in_mark:
                self._write_level_to_mark()
            self._publish(self._current_leadership(engine))
            if engine.members.changed:
                self._try_update_peers(engine)
            self._turn_count += 1
            self._has_successor = False
            if self._resignation.is_due():
                seconds = min(seconds, self._resignation.try_transfer_leadership(engine))
            if not self._handle_events(engine, seconds):
                return

    def _write_level_to_mark(self) -> None:
        self._level_in_mark = self.level
        try:
            self.files.write_level_to_mark(self.level)
        except OSError as error:
            _log.warning(
                "the mark of this voter cannot be updated before its next start: %s", error
            )

    def _handle_events(self, engine: RaftEngine, seconds: float) -> bool:
        """Pass events to the engine until a turn is due. Returns False when the thread must end."""
        turn_at = library.now() + seconds
        for _ in range(EVENTS_PER_TURN_MAX):
            try:
                event = self._inbox.get(timeout=max(0.0, turn_at - library.now()))
            except queue.Empty:
                break
            if isinstance(event, MessagesReceived):
                if not self._receive(engine, event):
                    continue
            elif isinstance(event, Stop):
                return False
            else:
                self._handle_event(engine, event)
            # A turn is needed, so handle only the events that are already waiting.
            turn_at = float("-inf")
        if not self._inbox_drained.is_set():
            self._inbox_drained.set()
        return True

    def _handle_event(self, engine: RaftEngine, event: Event) -> None:
        match event:
            case VotersReported(index, voters):
                engine.members.note_reported_voters(index, voters)
            case CommandSubmitted(entries, done):
                if self._resignation.is_requested:
                    done(NotAppended(None))
                else:
                    engine.submit(entries, done)
            case PeerConnected(peer_id, directory_id):
                if engine.members.fault_of(peer_id, directory_id) is None:
                    engine.peer_connected(peer_id, directory_id)
            case PeerDisconnected(peer_id):
                engine.peer_disconnected(peer_id)
            case PeerProcessEnded(peer_id):
                engine.peer_process_ended(peer_id)
            case AddVoter(node_id, node, timeout_seconds, done):
                now = library.now()
                engine.changes.add(
                    node_id, node, now=now, deadline=now + timeout_seconds, done=done
                )
            case RemoveVoter(node_id, directory_id, timeout_seconds, done):
                now = library.now()
                engine.changes.remove(
                    node_id, directory_id, now=now, deadline=now + timeout_seconds, done=done
                )
            case VoterJoinRequest(node_id, node, voters_index):
                if voters_index == engine.members.index:
                    engine.changes.admit(node_id, node, library.now())
            case CreateQuorum(voters):
                engine.create_quorum(voters)
            case DescribeQuorum(describe):
                description = describe_quorum(engine)
                describe(
                    replace(
                        description,
                        voter_set=self.peers.with_current_addresses(description.voter_set),
                    )
                )
            case Resign(is_requested, successor_id):
                self._resignation.is_requested = is_requested
                self._resignation.successor_id = successor_id
            case MessagesReceived() | Stop():
                pass  # `_handle_events` handles them

    def _receive(self, engine: RaftEngine, event: MessagesReceived) -> bool:
        """Pass received messages to the engine, and return whether a turn must follow.

        A leader whose log or term contradicts this voter's may run on a copied folder. It is
        ignored for a while, and this voter keeps running (SAFETY.md, rule 23).
        """
        peer_id, needs_turn = event.peer_id, False
        # The set of voters or the level may have changed since that voter connected.
        if engine.members.fault_of(peer_id, event.directory_id):
            return True
        if not self.peers.supports_level(peer_id, self.level) or self.peers.is_ignored(peer_id):
            return True
        try:
            for message in event.messages:
                self._contacts.on_received(peer_id, message)
                self.search_reports.on_received(peer_id, message, elapsed_ms())
                if isinstance(message, TimeoutNow):
                    self.transferred_term = message.term + 1
                needs_turn |= engine.receive(peer_id, message)
        except ConflictingLeader as error:
            _log.error("the messages of voter %d are ignored: %s", peer_id, error)
            self.peers.ignore(peer_id)
            return True
        return needs_turn

    def _current_leadership(self, engine: RaftEngine) -> Leadership:
        leader_id, term = engine.leader_id(), engine.raft.current_term
        if not engine.is_leading():
            return Leadership(None if leader_id == self._node_id else leader_id, term, False)
        ready = engine.is_ready_leader()
        return Leadership(self._node_id if ready else None, term, ready)

    def _publish(self, leadership: Leadership) -> None:
        before = self.published
        if leadership == before:
            return
        if before.is_self and leadership.is_self:  # deposed and elected again within one turn
            self._publish(Leadership(None, leadership.term, False))
        self.published = leadership
        self._publish_change(leadership)

    def _try_update_peers(self, engine: RaftEngine) -> None:
        try:
            self._update_peers(engine)
        except ConfigError as error:  # a quorum of one that cannot open its port stays alone
            _log.error("no other voter can be reached: %s", error)

    def _update_peers(self, engine: RaftEngine) -> None:
        engine.members.changed = False
        if self._transport is not None:
            self._transport.update(engine.members.peers())


def _format_ids(voters: Sequence[int]) -> str:
    return ", ".join(str(voter) for voter in voters)
