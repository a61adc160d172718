"""The Raft messages between controllers (*voters*), their protobuf encoding, and the handshake.

The messages travel on calls (proto/raft.proto). A *directory id* identifies a voter's metadata
folder, so that a node with a new disk is not mistaken for the old voter.

The names are those of the Raft paper, and of the Raft thesis for PreVote (9.6) and TimeoutNow
(3.10). In each message except PreVote, `term` is the sender's current term.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol, TypeAlias, assert_never

from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import raft_pb2
from ottla.core.addresses import Address
from ottla.core.errors import DecodeError
from ottla.core.identifiers import NIL_UUID, Uuid
lazy from controller.quorum.raft_log import Entry

PROTOCOL_VERSION = 1
HELLO_METADATA_KEY = "ottla-hello-bin"  # metadata of the call: raft_pb2.Hello
VOTERS_METADATA_KEY = "ottla-voters-bin"  # trailing metadata of a refusal: raft_pb2.CommittedVoters
WELCOME_METADATA_KEY = "ottla-welcome-bin"  # initial metadata of the response: raft_pb2.Welcome
# Every release begins its refusal of another cluster's caller with these words. The caller matches
# them.
OTHER_CLUSTER_TEXT = "the caller belongs to another cluster"


@dataclass(frozen=True, slots=True)
class PreVote:
    """Asks whether the receiver would vote for the sender in `term`. It changes no voter's term."""

    term: int
    last_log_index: int
    last_log_term: int
    voters_index: int
    """The index of the entry with the sender's set of voters."""
    directory_id: Uuid = NIL_UUID
    """The directory id by which the sender knows the receiver, or NIL_UUID if it knows none."""


@dataclass(frozen=True, slots=True)
class PreVoteResponse:
    """Grants or denies a pre-vote for `requested_term`."""

    term: int
    requested_term: int
    granted: bool
    voters_index: int = 0
    voters: bytes = b""
    """The encoded, committed set of voters at `voters_index`, if it is later than the candidate's
    set. Otherwise it is empty."""


@dataclass(frozen=True, slots=True)
class RequestVote:
    """A candidate's request for a vote."""

    term: int
    last_log_index: int
    last_log_term: int
    directory_id: Uuid = NIL_UUID
    """The directory id by which the sender knows the receiver, or NIL_UUID if it knows none."""


@dataclass(frozen=True, slots=True)
class RequestVoteResponse:
    """Grants a vote. A voter that denies its vote sends nothing."""

    term: int


@dataclass(frozen=True, slots=True)
class AppendEntries:
    """The leader's entries after `prev_log_index`. Without entries, it is a heartbeat."""

    term: int
    prev_log_index: int
    prev_log_term: int
    entries: tuple[Entry, ...]
    leader_commit: int
    sent_ms: int = 0
    """When the leader sent the message, by its own clock (contacts.py), or 0 if that is unknown."""


@dataclass(frozen=True, slots=True)
class InstallSnapshot:
    """One piece of the leader's snapshot. On the wire it is a form of AppendEntries."""

    term: int
    piece: bytes
    """The layout is in snapshot.py. An empty piece only shows that the leader is alive."""
    leader_commit: int
    sent_ms: int = 0
    """When the leader sent the message, by its own clock (contacts.py), or 0 if that is unknown."""


@dataclass(frozen=True, slots=True)
class AppendEntriesResponse:
    """A follower's response to AppendEntries or InstallSnapshot.

    If neither `success` nor `reset` is set, it only reports the follower's term.
    """

    term: int
    next_index: int
    success: bool = False
    """Whether the follower's log equals the leader's below `next_index`."""
    reset: bool = False
    """Whether the follower could not append, so that the leader must continue at `next_index`."""
    sent_ms: int = 0
    """The `sent_ms` of the leader's latest message in this term, or 0 if that is unknown."""
    searching_broker_ids: frozenset[int] = frozenset()
    """The brokers that are asking this follower where the active controller is (search_reports.py).
    """


@dataclass(frozen=True, slots=True)
class TimeoutNow:
    """The leader's request to begin an election at once, which transfers its leadership."""

    term: int


Message: TypeAlias = (
    PreVote
    | PreVoteResponse
    | RequestVote
    | RequestVoteResponse
    | AppendEntries
    | InstallSnapshot
    | AppendEntriesResponse
    | TimeoutNow
)

MESSAGE_TYPES_SENT_AFTER_SYNC = (RequestVote, RequestVoteResponse, AppendEntriesResponse)
"""The kinds of messages that may be sent only after the Raft log is synced, because the receiver
relies on the sender's disk.
"""


def encode_message(message: Message) -> raft_pb2.Message:
    match message:
        case AppendEntries() | InstallSnapshot():
            return raft_pb2.Message(append_entries=_encode_append(message))
        case AppendEntriesResponse():
            return raft_pb2.Message(
                append_entries_response=raft_pb2.AppendEntriesResponse(
                    term=message.term,
                    next_index=message.next_index,
                    reset=message.reset,
                    success=message.success,
                    sent_ms=message.sent_ms,
                    searching_broker_ids=message.searching_broker_ids,
                )
            )
        case PreVote():
            return raft_pb2.Message(
                pre_vote=raft_pb2.PreVote(
                    term=message.term,
                    last_log_index=message.last_log_index,
                    last_log_term=message.last_log_term,
                    directory_id=message.directory_id,
                    voters_index=message.voters_index,
                )
            )
        case PreVoteResponse():
            return raft_pb2.Message(
                pre_vote_response=raft_pb2.PreVoteResponse(
                    term=message.term,
                    requested_term=message.requested_term,
                    granted=message.granted,
                    voters_index=message.voters_index,
                    voters=message.voters,
                )
            )
        case RequestVote():
            return raft_pb2.Message(
                request_vote=raft_pb2.RequestVote(
                    term=message.term,
                    last_log_index=message.last_log_index,
                    last_log_term=message.last_log_term,
                    directory_id=message.directory_id,
                )
            )
        case RequestVoteResponse():
            return raft_pb2.Message(
                request_vote_response=raft_pb2.RequestVoteResponse(term=message.term)
            )
        case TimeoutNow():
            return raft_pb2.Message(timeout_now=raft_pb2.TimeoutNow(term=message.term))
        case _:
            assert_never(message)


def _encode_append(message: AppendEntries | InstallSnapshot) -> raft_pb2.AppendEntries:
    append = raft_pb2.AppendEntries(
        term=message.term, commit_index=message.leader_commit, sent_ms=message.sent_ms
    )
    if isinstance(message, InstallSnapshot):
        append.snapshot.data = message.piece
        return append
    append.suffix.previous_index = message.prev_log_index
    append.suffix.previous_term = message.prev_log_term
    for command, index, term in message.entries:
        append.suffix.entries.add(index=index, term=term, command=command)
    return append


def decode_message(message: raft_pb2.Message) -> Message:
    """Convert a protobuf message to a typed one.

    Raises DecodeError if it is malformed, or of a kind that this release does not know.
    """
    match message.WhichOneof("body"):
        case "append_entries":
            return _decode_append(message.append_entries)
        case "append_entries_response":
            response = message.append_entries_response
            return AppendEntriesResponse(
                term=response.term,
                next_index=response.next_index,
                success=response.success,
                reset=response.reset,
                sent_ms=response.sent_ms,
                searching_broker_ids=frozenset(response.searching_broker_ids),
            )
        case "pre_vote":
            return PreVote(
                term=message.pre_vote.term,
                last_log_index=message.pre_vote.last_log_index,
                last_log_term=message.pre_vote.last_log_term,
                voters_index=message.pre_vote.voters_index,
                directory_id=message.pre_vote.directory_id,
            )
        case "pre_vote_response":
            return PreVoteResponse(
                term=message.pre_vote_response.term,
                requested_term=message.pre_vote_response.requested_term,
                granted=message.pre_vote_response.granted,
                voters_index=message.pre_vote_response.voters_index,
                voters=message.pre_vote_response.voters,
            )
        case "request_vote":
            return RequestVote(
                term=message.request_vote.term,
                last_log_index=message.request_vote.last_log_index,
                last_log_term=message.request_vote.last_log_term,
                directory_id=message.request_vote.directory_id,
            )
        case "request_vote_response":
            return RequestVoteResponse(message.request_vote_response.term)
        case "timeout_now":
            return TimeoutNow(message.timeout_now.term)
        case _:
            raise DecodeError("a voter sent a message of an unknown kind")


def _decode_append(append: raft_pb2.AppendEntries) -> AppendEntries | InstallSnapshot:
    match append.WhichOneof("content"):
        case "suffix":
            suffix = append.suffix
            return AppendEntries(
                term=append.term,
                prev_log_index=suffix.previous_index,
                prev_log_term=suffix.previous_term,
                entries=_decode_entries(suffix),
                leader_commit=append.commit_index,
                sent_ms=append.sent_ms,
            )
        case "snapshot":
            return InstallSnapshot(
                term=append.term,
                piece=append.snapshot.data,
                leader_commit=append.commit_index,
                sent_ms=append.sent_ms,
            )
        case _:
            raise DecodeError("an append_entries message contains neither entries nor a snapshot")


def _decode_entries(suffix: raft_pb2.LogSuffix) -> tuple[Entry, ...]:
    entries = [(entry.command, entry.index, entry.term) for entry in suffix.entries]
    for expected_index, (command, index, _) in enumerate(entries, suffix.previous_index + 1):
        if index != expected_index or not command:
            raise DecodeError("the entries of a message are not consecutive, or one is empty")
    return tuple(entries)


# The handshake between voters: how both sides identify themselves, and which events a connection
# reports.


@dataclass(frozen=True, slots=True)
class VoterIdentity:
    """How this voter identifies itself in the handshake.

    `incarnation` counts the starts of a process on this metadata folder.
    """

    cluster_id: str
    node_id: int
    directory_id: Uuid
    incarnation: int
    process: int = 0
    """A random number that distinguishes two processes which run on copies of one metadata folder.
    """
    internal: Address | None = None
    """Where brokers reach this voter."""
    folder: str = ""
    """The path of the metadata folder."""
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


class TransportEvents(Protocol):
    """Receives what the transport reports. Any thread may call these methods. The listener never
    calls them while it holds its lock.
    """

    def fault_of(self, peer_id: int, directory_id: Uuid) -> str | None:
        """Return why the quorum rejects this node with this directory id, or None if it may
        connect.
        """
        ...

    @property
    def level(self) -> int:
        """The `metadata.version` that the cluster has finalized. Every voter must support it."""
        ...

    def committed_voters(self) -> tuple[int, bytes]:
        """Return the index of the committed set of voters, and the encoded set."""
        ...

    def status(
        self, hello: raft_pb2.Hello, request: raft_pb2.StatusRequest
    ) -> raft_pb2.VoterStatus:
        """Respond to a controller of this cluster, voter or not. May block for some seconds."""
        ...

    def voters_reported(self, index: int, voters: bytes) -> None:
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
