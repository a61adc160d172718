"""`controller.quorum.auto.join.enable`: a controller joins the Raft quorum by itself.

A controller is *empty* if its metadata folder has never been part of a quorum. With this setting,
an empty folder gets a new directory id and is never formatted as one of the initial voters
(bootstrap.py). The controller therefore votes only once a set of voters contains that id. Until
such a set is committed, it polls the other controllers, with one of these results:

    a leader responds          the leader replaces the lost disk, or adds the node
    its disk is not mounted    this controller replaces no voter (mounts.py)
    every controller is empty  the one with the lowest id appends the first set of voters
    anything else              wait, and report why

A new cluster is created only if all controllers respond and are empty. A majority is not enough,
because a controller that does not respond may have the metadata of an existing cluster.
voter_changes.py implements the leader's side. A voter that was removed does not ask to join again.
It never receives the entry that removes it, so its own log still lists it as a voter. The exception
is a voter that crashed right after it joined, before its Raft log recorded that its addition was
committed.
"""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from controller.generated import raft_pb2
from controller.quorum import library, remedies
from controller.quorum.engine import RaftEngine
from controller.quorum.inbox import CreateQuorum, Event, VoterJoinRequest
from controller.quorum.mounts import VoterMounts
from controller.quorum.remedies import AUTO_JOIN_DISABLED_TEXT, ControllerStatusesById
from controller.quorum.status_calls import ControllerStatusClient
from controller.quorum.voter_changes import REPLACE_SILENT_SECONDS
from controller.quorum.voter_set import HOST_NAME_BYTES_MAX, VoterNode, initial_voter_set
from ottla.core.addresses import Address
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from ottla.core.identifiers import NIL_UUID

logger = logging.getLogger(__name__)

RETRY_SECONDS: Final = 0.5
REPORT_AFTER_SECONDS: Final = 5.0
"""An obstacle to joining is reported only after this time, because a short wait is normal."""


@dataclass(frozen=True, slots=True)
class JoinPolicy:
    """The policy of a controller that joins the quorum by itself.

    `objection` is why no new cluster may be created, as a clause whose subject is this controller.
    It is empty if there is no objection.
    """

    objection: str = ""


def obstacle_to_new_cluster(
    voter_ids: tuple[int, ...], statuses: ControllerStatusesById
) -> Problem | None:
    """Return why these controllers must not create a cluster, or None if they may. Pure.

    `statuses` includes the status of this controller.

    A status is a string if that controller has not responded. The string gives the reason.
    """
    responding = remedies.responding_statuses(statuses)
    for node_id, status in responding.items():
        if status.is_leader:
            reason = status.waits_because or "this controller receives the metadata"
            text = "check node.id, controller.quorum.voters and the network"
            return Problem.with_steps(
                ProblemKind.NOT_A_VOTER,
                f"controller {node_id} leads the quorum, and has not added this controller yet: "
                f"{reason}",
                manual_step(Action.WAIT, "wait"),
                manual_step(Action.INVESTIGATE, text).only_if("if that lasts"),
            )
    silent = [node_id for node_id in voter_ids if node_id not in responding]
    causes = [
        f"controller {node_id} {statuses.get(node_id, 'does not respond')}" for node_id in silent
    ]
    if any(status.has_caught_up for status in responding.values()):
        text = "check the network and controller.quorum.voters, or finish the upgrade"
        return Problem.with_steps(
            ProblemKind.NOT_A_VOTER,
            ", and ".join(["the quorum has a leader that this controller cannot ask", *causes]),
            manual_step(Action.REPAIR_NETWORK, text, node_ids=silent),
        )
    if survivors := sorted(
        node_id for node_id, status in responding.items() if not status.is_empty
    ):
        causes.insert(0, f"controller {survivors[0]} has metadata, but its quorum has no leader")
        return Problem.with_steps(
            ProblemKind.NO_QUORUM,
            ", and ".join(causes),
            remedies.start_controllers_step(silent or set(voter_ids).difference(survivors)),
            *remedies.quorum_recovery_steps(survivors[0], remedies.DISKS_LOST_CONDITION),
        )
    for node_id, status in sorted(responding.items()):
        if status.objection:
            causes.append(f"controller {node_id} {status.objection}")
        elif tuple(status.voter_ids) != voter_ids:
            causes.append(f"controller {node_id} has other ids in controller.quorum.voters")
    if not causes:
        return None
    text = "start all controllers with their own disks, and with settings that agree"
    return Problem.with_steps(
        ProblemKind.NO_QUORUM,
        f"this controller has no metadata, and {', and '.join(causes)}",
        manual_step(Action.START_NODE, text, node_ids=silent or voter_ids),
        *remedies.quorum_recovery_steps(
            None, "if the cluster has existed and all controllers have lost their disks"
        ),
    )


class AutoJoin:
    """Runs the thread that asks to join, and responds to other controllers that ask.

    `policy` is None if the setting is off. The controller then only reports its status. This class
    only reads `engine`, and changes it by sending events to the Raft thread with `post`.
    """

    def __init__(
        self,
        node_id: int,
        voters: Mapping[int, Address],
        policy: JoinPolicy | None,
        engine: RaftEngine,
        calls: ControllerStatusClient,
        post: Callable[[Event], None],
        mounts: VoterMounts,
    ) -> None:
        self._mounts = mounts
        self._node_id = node_id
        self._voters = voters
        self._policy = policy
        self._engine = engine
        self._status_calls = calls
        self._post = post
        self._stopping = threading.Event()
        self._call_back_lock = threading.Lock()
        self._obstacle: Problem | None = None

    def start(self) -> None:
        if self._policy is not None and not self._has_joined():
            threading.Thread(target=self._run, name="quorum-join", daemon=True).start()

    def stop(self) -> None:
        self._stopping.set()

    def problems(self) -> Iterator[Problem]:
        if (obstacle := self._obstacle) is not None and not self._engine.members.may_lead():
            yield obstacle

    # The controller that joins

    def _has_joined(self) -> bool:
        """Return whether a committed set of voters contains this node.

        An uncommitted set does not count, because the next leader may lack it.
        """
        return self._engine.members.is_member_of(self._engine.committed_voter_set()[1])

    def _run(self) -> None:
        logger.info("this controller is no voter yet, and looks for the other controllers")
        report_at = time.monotonic() + REPORT_AFTER_SECONDS
        obstacle = None
        while not self._has_joined():
            previous_obstacle, obstacle = obstacle, self._try_join()
            # An obstacle must last for two attempts, or it may be just an election in progress.
            if obstacle == previous_obstacle and time.monotonic() >= report_at:
                self._obstacle = obstacle
            if self._stopping.wait(RETRY_SECONDS):
                return
        self._obstacle = None
        logger.info("this controller is a voter of the quorum")

    def query_other_controllers(self, join_at: Address | None = None) -> ControllerStatusesById:
        """Ask every other controller that the settings or the log name. Blocks.

        With `join_at`, the address of this node's Raft listener, the request also asks the leader
        to make this node a voter.
        """
        peers = {node_id: (address,) for node_id, address in self._voters.items()}
        peers.pop(self._node_id, None)
        return self._status_calls.ask({**peers, **self._engine.members.peers()}, join_at)

    def _try_join(self) -> Problem | None:
        """Ask to join, or create the quorum if all controllers are empty.

        Returns the obstacle to creating one, if any.
        """
        configured = initial_voter_set(self._voters)
        statuses = {
            **self.query_other_controllers(self._voters[self._node_id]),
            self._node_id: self._own_status(),
        }
        obstacle = obstacle_to_new_cluster(configured.ids, statuses)
        if obstacle is None and self._node_id == configured.ids[0]:
            directories = {
                node_id: status.directory_id
                for node_id, status in statuses.items()
                if not isinstance(status, str)
            }
            self._post(CreateQuorum(configured.with_directory_ids(directories)))
        return obstacle

    # The controller that is asked

    def handle_status_request(
        self, hello: raft_pb2.Hello, request: raft_pb2.StatusRequest
    ) -> raft_pb2.VoterStatus:
        """Return this controller's status. A leader also begins to admit a caller that asks to
        join.

        The listener calls this on one of its threads, after it has checked the caller. It may
        block.
        """
        status = self._own_status()
        self._describe_voter(hello, status)
        if status.missing_mount_point:
            status.waits_because = f"no disk is mounted at {status.missing_mount_point}"
        elif status.is_leader and request.HasField("join_at"):
            status.waits_because = self._advance_voter_admission(
                hello, Address(request.join_at.host, request.join_at.port)
            )
        return status

    def _describe_voter(self, hello: raft_pb2.Hello, status: raft_pb2.VoterStatus) -> None:
        """Add to `status` what this controller knows about the voter with the caller's node id."""
        engine, node_id = self._engine, hello.sender_id
        if (voter := engine.voter_set().get(node_id)) is None:
            status.voter_directory_id = b""
            return
        status.voter_directory_id = voter.directory_id or NIL_UUID
        status.missing_mount_point = self._mounts.missing(hello, voter.directory_id)
        if not status.is_leader:
            return
        voters, since = engine.voter_set(), library.now() - REPLACE_SILENT_SECONDS
        responding_ids = {self._node_id}
        for voter_id in voters.ids:
            with contextlib.suppress(KeyError):  # this leader, or a voter that was just removed
                if engine.last_response_at(voter_id) > since:
                    responding_ids.add(voter_id)
        connected_directory_id = engine.connected_directories().get(node_id, hello.directory_id)
        status.voter_responds = (
            node_id in responding_ids and connected_directory_id != hello.directory_id
        )
        # Whether the responding voters lack a majority without the caller's node id.
        status.needs_voter = not voters.is_majority(responding_ids - {node_id})

    def _own_status(self) -> raft_pb2.VoterStatus:
        engine = self._engine
        return raft_pb2.VoterStatus(
            directory_id=engine.members.directory_id,
            is_empty=engine.is_empty(),
            voter_ids=sorted(self._voters),
            objection=AUTO_JOIN_DISABLED_TEXT if self._policy is None else self._policy.objection,
            has_caught_up=engine.has_caught_up(),
            is_leader=engine.is_leading(),
            has_joined=self._has_joined(),
        )

    def _advance_voter_admission(self, hello: raft_pb2.Hello, raft: Address) -> str:
        """Begin the next step of making the caller a voter.

        Returns a text that explains what the caller must wait for, or an empty string.
        """
        node_id, directory_id = hello.sender_id, hello.directory_id
        internal = Address(hello.internal.host, hello.internal.port)
        if self._policy is None:
            return f"the leader {AUTO_JOIN_DISABLED_TEXT}"
        if (
            node_id < 0
            or len(directory_id) != 16
            or directory_id == NIL_UUID
            or not _is_valid_address(raft)
        ):
            return "the request is not valid"
        voters_index = self._engine.members.index
        current_voter = self._engine.voter_set().get(node_id)
        if current_voter is not None and current_voter.directory_id == directory_id:
            return ""
        # Check that the caller is reachable at its Raft address before the old voter is removed.
        # The caller could be a process on another machine with a copy of that voter's settings,
        # which could never take the voter's place.
        if not self._call_back_lock.acquire(blocking=False):
            return "another controller is joining"
        try:
            caller_status = self._status_calls.ask({node_id: (raft,)})[node_id]
        finally:
            self._call_back_lock.release()
        if isinstance(caller_status, str):
            return f"when the leader calls back, controller {node_id} {caller_status}"
        if caller_status.directory_id != directory_id:
            return f"{raft} leads to another process with node.id {node_id}"
        if caller_status.has_joined:  # the request was delayed
            return "it has joined before, and was removed"
        node = VoterNode(directory_id, raft, internal if _is_valid_address(internal) else None)
        self._post(VoterJoinRequest(node_id, node, voters_index))
        return "" if current_voter is None else f"voter {node_id} with another disk must stop first"


def _is_valid_address(address: Address) -> bool:
    """Return whether a set of voters can contain the address, and other nodes can dial it."""
    host, port = address
    is_wildcard = host in ("", "0.0.0.0", "::")
    return not is_wildcard and len(host.encode()) <= HOST_NAME_BYTES_MAX and 1 <= port <= 65535
