"""Asks other controllers for their status (`Raft/Status` in proto/raft.proto)."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from typing import Final

import grpc

from controller.generated import raft_pb2, raft_pb2_grpc
from controller.quorum.dialing import open_channel
from controller.quorum.messages import HELLO_METADATA_KEY, VoterIdentity
from controller.quorum.remedies import ControllerStatusesById
from controller.quorum.tls import QuorumTls
from ottla.core.addresses import Address

STATUS_CALL_TIMEOUT_SECONDS: Final = 3.0


class ControllerStatusClient:
    """Calls other controllers for their status.

    Each call has its own connection, so a name whose address has changed is looked up again.
    """

    def __init__(self, identity: VoterIdentity, tls: QuorumTls | None) -> None:
        self._identity = identity
        self._tls = tls

    def ask(
        self, peers: Mapping[int, Sequence[Address]], join_at: Address | None = None
    ) -> ControllerStatusesById:
        """Ask all peers at all their addresses at once. Blocks. Any thread may call this.

        With `join_at`, its own Raft listener, this node asks the leader to make it a voter.
        """
        request, seconds = raft_pb2.StatusRequest(), STATUS_CALL_TIMEOUT_SECONDS
        if join_at is not None:
            request.join_at.host, request.join_at.port = join_at
            seconds *= 2  # the leader calls back before it responds
        statuses: dict[int, raft_pb2.VoterStatus | str] = {}
        with contextlib.ExitStack() as channels:
            calls = []
            for peer_id, addresses in peers.items():
                hello = ((HELLO_METADATA_KEY, self._identity.hello(peer_id).SerializeToString()),)
                for address in addresses:
                    channel = channels.enter_context(open_channel(address, peer_id, self._tls))
                    stub = raft_pb2_grpc.RaftStub(channel)
                    call = stub.Status.future(iter([request]), seconds, hello)
                    calls.append((peer_id, address, call))
            for peer_id, address, call in calls:
                if isinstance(statuses.get(peer_id), raft_pb2.VoterStatus):
                    continue
                try:
                    statuses[peer_id] = call.result(2 * seconds)
                except (grpc.RpcError, grpc.FutureTimeoutError) as error:
                    statuses.setdefault(peer_id, _describe_failure(error, address))
        return statuses


def _describe_failure(error: Exception, address: Address) -> str:
    if isinstance(error, grpc.RpcError):
        if error.code() == grpc.StatusCode.PERMISSION_DENIED:
            return f"refuses the call ({error.details()})"
        if "handshake failed" in (error.details() or "").lower():
            return f"fails the TLS handshake at {address}"
    return f"does not respond at {address}"
