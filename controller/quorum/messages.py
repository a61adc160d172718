"""Messages between voters: the handshake, and pysyncobj's dictionaries as protobuf.

Voters send these kinds: request_vote, response_vote, append_entries (with entries or a piece of a
snapshot), next_node_idx, timeout_now, and our own pre_vote and pre_vote_response. Proposals are
never forwarded, and entries are never sent in pieces, so the library's other kinds have no
encoding.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import raft_pb2
from ottla.core.addresses import Address
from ottla.core.errors import DecodeError, InvariantError
from ottla.core.identifiers import Uuid

Message: TypeAlias = dict[str, Any]

PROMISES = frozenset({"request_vote", "response_vote", "next_node_idx"})
"""The kinds of messages that may be sent only after the journal is synced, because the receiver
relies on the sender's disk.
"""
PROTOCOL_VERSION = 1
HELLO = "ottla-hello-bin"  # metadata of the call: raft_pb2.Hello
VOTERS = "ottla-voters-bin"  # trailing metadata of a refusal: raft_pb2.CommittedVoters
WELCOME = "ottla-welcome-bin"  # initial metadata of the response: raft_pb2.Welcome
# every release begins this refusal with these words
OTHER_CLUSTER = "the caller belongs to another cluster"


def encode_message(message: Message) -> raft_pb2.Message:
    kind = message["type"]
    match kind:
        case "append_entries":
            return raft_pb2.Message(append_entries=_encode_append(message))
        case "next_node_idx":
            return raft_pb2.Message(
                append_result=raft_pb2.AppendResult(
                    term=message["term"],
                    next_index=message["next_node_idx"],
                    reset=message["reset"],
                    success=message["success"],
                    sent_ms=message.get("sent_ms", 0),
                    searching_broker_ids=message.get("searching", ()),
                )
            )
        case "request_vote":
            return raft_pb2.Message(
                request_vote=raft_pb2.RequestVote(
                    term=message["term"],
                    last_log_index=message["last_log_index"],
                    last_log_term=message["last_log_term"],
                    directory_id=message["directory_id"],
                )
            )
        case "response_vote":
            return raft_pb2.Message(vote=raft_pb2.Vote(term=message["term"]))
        case "timeout_now":
            return raft_pb2.Message(timeout_now=raft_pb2.TimeoutNow(term=message["term"]))
        case "pre_vote":
            return raft_pb2.Message(
                pre_vote_request=raft_pb2.PreVoteRequest(
                    term=message["term"],
                    last_log_index=message["last_log_index"],
                    last_log_term=message["last_log_term"],
                    directory_id=message["directory_id"],
                    voters_index=message["voters_index"],
                )
            )
        case "pre_vote_response":
            return raft_pb2.Message(
                pre_vote=raft_pb2.PreVote(
                    term=message["term"],
                    requested_term=message["requested_term"],
                    granted=message["granted"],
                    voters_index=message["voters_index"],
                    voters=message["voters"],
                )
            )
        case _:
            raise InvariantError(f"a message of kind {kind!r} cannot be sent to a voter")


def _encode_append(message: Message) -> raft_pb2.AppendEntries:
    if "transmission" in message:
        raise InvariantError("the log contains an entry that is too large for one message")
    append = raft_pb2.AppendEntries(
        term=message["term"],
        commit_index=message["commit_index"],
        sent_ms=message.get("sent_ms", 0),
    )
    if "prevLogIdx" not in message:
        piece = message["serialized"]
        append.snapshot.data = piece[0] if piece else b""
        return append
    append.suffix.previous_index = message["prevLogIdx"]
    append.suffix.previous_term = message["prevLogTerm"]
    for command, index, term in message["entries"]:
        append.suffix.entries.add(index=index, term=term, command=command)
    return append


def decode_message(message: raft_pb2.Message) -> Message:
    """Convert a message to the library's dictionary. Raises DecodeError for a kind that this
    release does not know.
    """
    kind = message.WhichOneof("body")
    match kind:
        case "append_entries":
            return _decode_append(message.append_entries)
        case "append_result":
            result = message.append_result
            searching = result.searching_broker_ids
            return {
                "type": "next_node_idx",
                "term": result.term,
                "next_node_idx": result.next_index,
                "reset": result.reset,
                "success": result.success,
                **_stamp(result.sent_ms),
                **({"searching": frozenset(searching)} if searching else {}),
            }
        case "request_vote":
            return _decode_request("request_vote", message.request_vote)
        case "vote":
            return {"type": "response_vote", "term": message.vote.term}
        case "timeout_now":
            return {"type": "timeout_now", "term": message.timeout_now.term}
        case "pre_vote_request":
            asked = message.pre_vote_request
            return {**_decode_request("pre_vote", asked), "voters_index": asked.voters_index}
        case "pre_vote":
            vote = message.pre_vote
            return {
                "type": "pre_vote_response",
                "term": vote.term,
                "requested_term": vote.requested_term,
                "granted": vote.granted,
                "voters_index": vote.voters_index,
                "voters": vote.voters,
            }
        case _:
            raise DecodeError("a voter sent a message of an unknown kind")


def _stamp(sent_ms: int) -> Message:
    return {"sent_ms": sent_ms} if sent_ms else {}


def _decode_request(kind: str, request: raft_pb2.RequestVote | raft_pb2.PreVoteRequest) -> Message:
    return {
        "type": kind,
        "term": request.term,
        "last_log_index": request.last_log_index,
        "last_log_term": request.last_log_term,
        "directory_id": request.directory_id,
    }


def _decode_append(append: raft_pb2.AppendEntries) -> Message:
    message: Message = {
        "type": "append_entries",
        "term": append.term,
        "commit_index": append.commit_index,
        **_stamp(append.sent_ms),
    }
    match append.WhichOneof("content"):
        case "suffix":
            suffix = append.suffix
            entries = [(entry.command, entry.index, entry.term) for entry in suffix.entries]
            expected = suffix.previous_index + 1
            for command, index, _ in entries:
                if index != expected or not command:
                    raise DecodeError(
                        "the entries of a message are not consecutive, or one is empty"
                    )
                expected += 1
            message["prevLogIdx"] = suffix.previous_index
            message["prevLogTerm"] = suffix.previous_term
            message["entries"] = entries
        case "snapshot":
            message["serialized"] = append.snapshot.data
        case _:
            raise DecodeError("an append_entries message contains neither entries nor a snapshot")
    return message


# The handshake between voters: how both sides identify themselves, and which events a connection
# reports.


@dataclass(frozen=True, slots=True)
class Identity:
    """How this voter identifies itself in the handshake."""

    cluster_id: str
    node_id: int
    directory_id: Uuid
    incarnation: int
    process: int = 0
    """A random number that distinguishes processes with copies of one folder."""
    internal: Address | None = None
    """Where brokers reach this voter."""
    folder: str = ""
    mount_point: str = ""
    """Where the file system that contains `folder` is mounted."""

    def hello(self, receiver_id: int, call_number: int = 0) -> raft_pb2.Hello:
        hello = raft_pb2.Hello(
            protocol_version=PROTOCOL_VERSION,
            cluster_id=self.cluster_id,
            sender_id=self.node_id,
            receiver_id=receiver_id,
            directory_id=self.directory_id,
            incarnation=self.incarnation,
            connection=call_number,
            software=THIS_RELEASE.message(),
            process=self.process,
            # Protobuf refuses names of files that are not UTF-8.
            folder=self.folder.encode(errors="replace").decode(),
            mount_point=self.mount_point.encode(errors="replace").decode(),
        )
        if self.internal is not None:
            hello.internal.host, hello.internal.port = self.internal
        return hello


class Events(Protocol):
    """Receives what the transport reports. Any thread may call these methods. No call holds the
    listener's lock."""

    def fault_of(self, peer_id: int, directory_id: Uuid) -> str | None:
        """Return why the quorum rejects this node with this log directory, or None if it may
        connect.
        """
        ...

    @property
    def level(self) -> int:
        """The finalized level of metadata.version. Every voter must support it."""
        ...

    def committed_voters(self) -> tuple[int, bytes]:
        """Return the index of the committed set of voters, and the encoded set."""
        ...

    def status(
        self, hello: raft_pb2.Hello, request: raft_pb2.StatusRequest
    ) -> raft_pb2.VoterStatus:
        """Respond to a controller of this cluster, voter or not. May block for some seconds."""
        ...

    def told_voters(self, index: int, voters: bytes) -> None:
        """Handle the committed set of voters that another voter sent when it rejected this node."""
        ...

    def connected(self, peer_id: int, directory_id: Uuid) -> None:
        """Handle an open connection to a voter. Messages to that voter may arrive from now on."""
        ...

    def disconnected(self, peer_id: int) -> None: ...

    def gone(self, peer_id: int) -> None:
        """Handle a voter at whose address no process listens. This follows `disconnected`."""
        ...

    def received(self, peer_id: int, directory_id: Uuid, messages: list[Message]) -> None:
        """Handle the messages that arrived. This method may block for a while, which slows down the
        sender.
        """
        ...
