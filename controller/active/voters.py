"""Serves the requests of brokers that describe or change the voters of the quorum.

Kafka retires a controller in two steps: it removes the voter, and then its registration. Here the
set of voters is the only stored record of a controller, so the first step does all the work. The
active controller remembers the voters that it removed, so that the second step succeeds once for
each of them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Final

from controller.active.active_controller import ActiveController
from controller.active.sessions import Sessions
from controller.decisions.upgrades import NodeRelease
from controller.generated import control_pb2 as pb
from controller.image import MetadataImage
from controller.quorum.metadata_log import (
    NotLeader,
    ProposalOutcomeUnknown,
    QuorumAdmin,
    QuorumDescription,
    QuorumReplica,
)
from controller.quorum.voter_set import HOST_NAME_BYTES_MAX, VoterNode
from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID

VOTER_CHANGE_TIMEOUT_MS_MAX: Final = 120_000
REMOVED_VOTERS_MAX: Final = 64


class VoterRpcHandlers:
    """The part of the service `Control` for voters. `admin` is None if the quorum does not support
    these requests."""

    def __init__(
        self,
        admin: QuorumAdmin | None,
        cluster_id: str,
        active: ActiveController,
        image: MetadataImage,
        sessions: Sessions,
    ) -> None:
        self._admin = admin
        self._cluster_id = cluster_id
        self._active = active
        self._image = image
        self._sessions = sessions
        self._removed: deque[int] = deque(maxlen=REMOVED_VOTERS_MAX)

    def controllers(self) -> list[str]:
        """Return the internal listeners of the voters, as host:port.

        A voter that was added without the address of its internal listener is omitted.
        """
        return (
            [] if self._admin is None else [str(address) for address in self._admin.controllers()]
        )

    async def describe(self, request: pb.DescribeQuorumRequest) -> pb.DescribeQuorumResponse:
        try:
            admin = self._check_caller(request.cluster_id)
            description = await admin.describe(bounded_timeout_ms(request.timeout_ms))
            if description.leader_id is None or self._active.controller_epoch is None:
                raise self._active.not_controller_error()
        except (ProtocolError, TimeoutError) as error:
            code, message, _ = self._classify_error(error)
            return pb.DescribeQuorumResponse(error_code=code, message=message)
        return self._describe_response(description, description.leader_id, admin.voter_releases())

    async def add(self, request: pb.AddVoterRequest) -> pb.ChangeVotersResponse:
        try:
            admin = self._check_caller(request.cluster_id)
            node = VoterNode(
                request.directory_id,
                _address_from_message(request.node.raft),
                _address_from_message(request.node.internal),
            )
            _validate_voter_fields(request.node.node_id, node)
            await admin.add_voter(
                request.node.node_id, node, bounded_timeout_ms(request.timeout_ms)
            )
        except (ProtocolError, NotLeader, ProposalOutcomeUnknown) as error:
            return self._error_response(error)
        return pb.ChangeVotersResponse()

    async def remove(self, request: pb.RemoveVoterRequest) -> pb.ChangeVotersResponse:
        try:
            admin = self._check_caller(request.cluster_id)
            await admin.remove_voter(
                request.node_id,
                request.directory_id or None,
                bounded_timeout_ms(request.timeout_ms),
            )
        except (ProtocolError, NotLeader, ProposalOutcomeUnknown) as error:
            return self._error_response(error)
        if request.node_id not in self._removed:
            self._removed.append(request.node_id)
        return pb.ChangeVotersResponse()

    async def unregister(self, request: pb.UnregisterControllerRequest) -> pb.ChangeVotersResponse:
        """Forget a removed voter. Like Kafka's request, this never changes the set of voters."""
        node_id = request.node_id
        try:
            admin = self._check_caller(request.cluster_id)
            description = await admin.describe(bounded_timeout_ms(request.timeout_ms))
            if node_id in description.voter_set:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST,
                    f"controller {node_id} is a voter: remove it from the quorum with "
                    f"'ottla quorum remove-voter {node_id}'",
                )
            if node_id not in self._removed:
                raise ProtocolError(
                    ErrorCode.CONTROLLER_ID_NOT_REGISTERED,
                    f"the cluster has no record of a controller {node_id}",
                )
        except (ProtocolError, TimeoutError) as error:
            return self._error_response(error)
        self._removed.remove(node_id)
        return pb.ChangeVotersResponse()

    def _check_caller(self, cluster_id: str) -> QuorumAdmin:
        """Return the interface that administers the quorum.

        Raises NOT_CONTROLLER or INCONSISTENT_CLUSTER_ID.
        """
        if self._admin is None or self._active.controller_epoch is None:
            raise self._active.not_controller_error()
        if cluster_id != self._cluster_id:
            raise ProtocolError(
                ErrorCode.INCONSISTENT_CLUSTER_ID,
                f"this is a controller of cluster {self._cluster_id}, not {cluster_id}",
            )
        return self._admin

    def _error_response(self, error: Exception) -> pb.ChangeVotersResponse:
        code, message, unknown = self._classify_error(error)
        return pb.ChangeVotersResponse(error_code=code, message=message, outcome_unknown=unknown)

    def _classify_error(self, error: Exception) -> tuple[ErrorCode, str, bool]:
        """Return the error code, the message, and whether the outcome of the request is unknown."""
        match error:
            case ProtocolError():
                return error.code, error.message or "", False
            case NotLeader():
                return ErrorCode.NOT_CONTROLLER, str(error), False
            case _:
                return ErrorCode.REQUEST_TIMED_OUT, f"the outcome is unknown: {error}", True

    def _describe_response(
        self,
        description: QuorumDescription,
        leader_id: int,
        software: Mapping[int, NodeRelease | None],
    ) -> pb.DescribeQuorumResponse:
        voters = description.voter_set
        return pb.DescribeQuorumResponse(
            leader_id=leader_id,
            leader_epoch=description.term,
            high_watermark=description.high_watermark,
            voters=[
                _replica_message(voter, software.get(voter.node_id)) for voter in description.voters
            ],
            observers=[
                *(_replica_message(observer) for observer in description.observers),
                *self._broker_observers(description),
            ],
            nodes=[
                pb.QuorumNode(
                    node_id=voter_id,
                    raft=_address_message(voters.voters[voter_id].raft),
                    internal=_address_message(voters.voters[voter_id].internal),
                )
                for voter_id in voters.ids
            ],
        )

    def _broker_observers(self, description: QuorumDescription) -> list[pb.QuorumReplica]:
        """Return the brokers that are not voters, each with the offset that it has applied.

        Brokers do not receive Raft entries that change nothing, so even an up-to-date broker can
        have a lower offset than the quorum. A broker that has applied all changes is therefore
        reported at the quorum's high watermark.
        """
        quorum_node_ids = {
            *description.voter_set.ids,
            *(observer.node_id for observer in description.observers),
        }
        lagging_ids = {session.broker_id for session in self._sessions.behind(self._image.offset)}
        return [
            pb.QuorumReplica(
                node_id=session.broker_id,
                directory_id=NIL_UUID,
                log_end_offset=session.applied_offset + 1
                if session.broker_id in lagging_ids
                else description.high_watermark,
                silent_ms=0,
            )
            for session in sorted(self._sessions.all(), key=lambda session: session.broker_id)
            if session.broker_id not in quorum_node_ids
        ]


def _validate_voter_fields(node_id: int, node: VoterNode) -> None:
    """Raise INVALID_REQUEST for values that no voter can have."""
    fault = ""
    if node_id < 0:
        fault = f"{node_id} is not a node id"
    elif node.directory_id is None or len(node.directory_id) != 16 or node.directory_id == NIL_UUID:
        fault = "the directory id of a voter is needed: its node logs it when it starts with --join"
    elif node.raft is None:
        fault = "the address of the voter's raft.listener is needed"
    for host, port in (address for address in (node.raft, node.internal) if address):
        if len(host.encode()) > HOST_NAME_BYTES_MAX or not 1 <= port <= 65535:
            fault = f"{host[:40]}:{port} is not an address"
    if fault:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, fault)


def bounded_timeout_ms(timeout_ms: int) -> int:
    """Return how long a caller may wait, in ms. A `timeout_ms` of 0 means the maximum."""
    return min(timeout_ms or VOTER_CHANGE_TIMEOUT_MS_MAX, VOTER_CHANGE_TIMEOUT_MS_MAX)


def _replica_message(
    replica: QuorumReplica, software: NodeRelease | None = None
) -> pb.QuorumReplica:
    return pb.QuorumReplica(
        node_id=replica.node_id,
        directory_id=replica.directory_id or NIL_UUID,
        log_end_offset=replica.log_end_offset,
        silent_ms=replica.silent_ms,
        software=None if software is None else software.message(),
    )


def _address_from_message(message: pb.QuorumAddress) -> Address | None:
    return Address(message.host, message.port) if message.host else None


def _address_message(address: Address | None) -> pb.QuorumAddress:
    host, port = address or ("", 0)
    return pb.QuorumAddress(host=host, port=port)
