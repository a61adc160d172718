"""A raft listener without a socket, and the messages of its handshake."""

from __future__ import annotations

from typing import Any

import grpc

from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import raft_pb2
from controller.quorum.listening import RaftListener
from controller.quorum.messages import Message, RequestVoteResponse, VoterIdentity, encode_message
from controller.quorum.tls import QuorumTls

IDENTITY = VoterIdentity("cluster", 1, b"a" * 16, 1)
VOTE: Message = RequestVoteResponse(3)


class Recorder:
    """Where the transport reports."""

    level = 25

    def __init__(self) -> None:
        self.messages: list[tuple[int, Message]] = []
        self.fault: str | None = None

    def fault_of(self, peer_id: int, directory_id: bytes) -> str | None:
        return self.fault if peer_id in (2, 3) else f"node {peer_id} is not a voter"

    def committed_voters(self) -> tuple[int, bytes]:
        return 7, b"set"

    def voters_reported(self, index: int, voters: bytes) -> None: ...

    def connected(self, peer_id: int, directory_id: bytes) -> None: ...

    def disconnected(self, peer_id: int) -> None: ...

    def gone(self, peer_id: int) -> None: ...

    def received(self, peer_id: int, directory_id: bytes, messages: list[Message]) -> None:
        self.messages += [(peer_id, message) for message in messages]


class Aborted(Exception):
    pass


class Context:
    """The server's side of a call."""

    def __init__(self, hello: raft_pb2.Hello | bytes | None, name: bytes = b"node-2") -> None:
        data = hello.SerializeToString() if isinstance(hello, raft_pb2.Hello) else hello
        self._metadata = () if data is None else (("ottla-hello-bin", data),)
        self._name = name
        self.refusal: tuple[grpc.StatusCode, str] | None = None
        self.welcome: raft_pb2.Welcome | None = None
        self.cancelled = False
        self.voters: raft_pb2.CommittedVoters | None = None

    def invocation_metadata(self) -> tuple[Any, ...]:
        return self._metadata

    def send_initial_metadata(self, metadata: tuple[tuple[str, bytes]]) -> None:
        self.welcome = raft_pb2.Welcome.FromString(metadata[0][1])

    def set_trailing_metadata(self, metadata: tuple[tuple[str, bytes]]) -> None:
        self.voters = raft_pb2.CommittedVoters.FromString(metadata[0][1])

    def auth_context(self) -> dict[str, list[bytes]]:
        return {"x509_subject_alternative_name": [self._name]}

    def peer(self) -> str:
        return "ipv4:127.0.0.1:1"

    def is_active(self) -> bool:
        return not self.cancelled

    def cancel(self) -> None:
        self.cancelled = True

    def abort(self, code: grpc.StatusCode, details: str) -> None:
        self.refusal = (code, details)
        raise Aborted


def hello_message(connection: int = 1, incarnation: int = 1, **changes: Any) -> raft_pb2.Hello:
    fields: dict[str, Any] = {
        "protocol_version": 1,
        "cluster_id": "cluster",
        "sender_id": 2,
        "receiver_id": 1,
        "directory_id": b"b" * 16,
        "incarnation": incarnation,
        "connection": connection,
        "software": THIS_RELEASE.message(),
    }
    return raft_pb2.Hello(**(fields | changes))


def batch_message(message: Message = VOTE) -> raft_pb2.Batch:
    return raft_pb2.Batch(messages=[encode_message(message)])


def raft_listener(events: Recorder, tls: QuorumTls | None = None) -> RaftListener:
    return RaftListener(IDENTITY, events, tls)
