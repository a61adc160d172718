"""The messages that a node and its web process exchange. None of them is stored.

    frame = length (4 bytes, big-endian) + MessagePack of (request id, call id, message)

The *web process* is the node's child process that serves the console, the HTTP API and the schema
registry. It asks the node for all data through *calls*, the subclasses of `Call`.

The node sends `Settings` once, and then a `Request` for each HTTP request. The web process makes
calls for that request, and the node sends a `Reply` to each. The last call is a `Respond`. A call
contains no user name. The node has authenticated the request, and applies the rights (ACLs) of that
request's user to each call.
"""

from __future__ import annotations

from typing import Any, ClassVar, Final, TypeAlias

import msgspec
from msgspec import Raw, Struct, field

from broker.http.site.samples import ClusterTrafficSample
from ottla.core.addresses import SERVING_BROKER
from ottla.core.security.acls import Operation, ResourceType

PLACEHOLDER_BOOTSTRAP_ADDRESS: Final = f"{SERVING_BROKER.host}:{SERVING_BROKER.port}"
"""The bootstrap address of the web process's clients. It is never resolved."""
BODY_BYTES_MAX: Final = 2 * 1024 * 1024
FRAME_LENGTH_PREFIX_BYTES: Final = 4
SIGN_ON_CALLBACK_PATH: Final = "/login/callback"
"""The console path that is registered at an OpenID provider as the redirect URI."""


def encode_frame(request_id: int, call_id: int, message: Struct) -> bytearray:
    frame = bytearray(FRAME_LENGTH_PREFIX_BYTES)
    _ENCODER.encode_into((request_id, call_id, message), frame, FRAME_LENGTH_PREFIX_BYTES)
    frame[:FRAME_LENGTH_PREFIX_BYTES] = (len(frame) - FRAME_LENGTH_PREFIX_BYTES).to_bytes(
        FRAME_LENGTH_PREFIX_BYTES
    )
    return frame


_ENCODER: Final = msgspec.msgpack.Encoder()

# ---- from the node


class Settings(Struct, tag=True):
    """The node's settings that the web process needs."""

    node_id: int
    needs_login: bool
    accepts_passwords: bool
    accepts_tokens: bool
    schemas_topic: str
    audit_topic: str | None
    has_audit_file: bool
    read_only: bool
    base_path: str = ""
    has_sign_on: bool = False
    readers_bytes_max: int = 1 << 40
    """The limit on the memory of all requests that read records, together."""


class Request(Struct, tag=True):
    """An HTTP request that the node has checked and passes to the web process.

    `path` lacks the base path (`http.base.path`). It is still percent-encoded, because the name of
    a group may contain a slash.
    """

    method: str
    path: str
    query: bytes
    headers: dict[str, str]
    """The headers by lower-case name, without credentials."""
    body: bytes
    host: str
    """The address of the client, also behind a trusted proxy."""
    principal: str | None
    """The user, or None if the user has to log in. The node then serves only login calls."""
    has_session: bool
    form_token: str
    """The CSRF token that this user's forms must carry. A page of another site cannot read it."""
    timestamp_ms: int
    metadata_offset: int
    """The node's offset in the metadata log. Topics and rights stay the same until it changes."""
    groups: frozenset[str] = frozenset()
    """The groups that the user's token names."""
    has_all_rights: bool = False
    """Whether the user has every right, so that no `CheckRights` call is needed."""
    has_controller: bool = True
    """Whether the node reaches an active controller. If not, its metadata may be outdated."""
    schemas_end: tuple[bytes, int] | None = None
    """The log id and end offset of the schemas topic, if known. Only registry requests have it."""


class Failure(Struct):
    """A failed call, as the arguments of the `Problem` exception that the web process raises."""

    status: int
    detail: str
    code: str | None
    headers: dict[str, str]


class Reply(Struct, tag=True):
    """The node's reply to a call. `result` is the MessagePack of the call's `returns` type."""

    metadata_offset: int
    result: Raw
    failure: Failure | None = None


class Cancel(Struct, tag=True):
    """Cancels a request whose response nobody awaits. The web process echoes this to confirm."""


NodeMessage: TypeAlias = Settings | Request | Reply | Cancel

# ---- results of calls


class TopicRow(Struct, gc=False, array_like=True):
    name: str
    internal: bool
    partitions: int
    replication_factor: int
    offline: int
    """Partitions without a leader."""
    behind: int
    """Partitions with a replica that is not in sync."""
    moving: int = 0
    """Partitions that are being reassigned."""


class LogOffsetsAndSizes(Struct):
    """Offsets and sizes of logs, without those of brokers that do not respond.

    Sizes need the right to describe the cluster.
    """

    records: dict[str, int] = field(default_factory=dict)
    """The number of offsets in the logs below the high watermarks, without gaps, by topic."""
    leader_bytes: dict[str, int] = field(default_factory=dict)
    """The total size of the leaders' logs, by topic."""
    bounds: dict[str, dict[int, tuple[int, int]]] = field(default_factory=dict)
    """The leader's (log start offset, high watermark), by topic and partition."""
    sizes: dict[int, dict[tuple[str, int], int]] = field(default_factory=dict)
    """The size of each replica in bytes, by broker and partition."""
    moving: dict[tuple[str, int], tuple[int, ...]] = field(default_factory=dict)
    """The replicas that are being added, for each partition that moves."""
    counted_partitions: dict[str, int] = field(default_factory=dict)
    """How many partitions the totals in `records` and `leader_bytes` include, by topic."""

    def offset_range_of(self, topic: str, index: int) -> tuple[int, int] | None:
        return self.bounds.get(topic, {}).get(index)


class BrokerRow(Struct):
    """One broker. The counts include only the partitions that the user may describe."""

    broker_id: int
    address: str
    rack: str | None
    state: str
    """The broker's state: up, silent (unfenced but not responding), stopping or fenced."""
    leads: int = 0
    """The number of partitions that the broker leads."""
    replicas: int = 0
    behind: int = 0
    """The number of the broker's replicas that are not in sync."""


class Disk(Struct):
    """The disk of one log directory. Both sizes are -1 if they are not known."""

    broker_id: int
    path: str
    offline: bool
    total_bytes: int
    free_bytes: int


class Health(Struct):
    """The cluster's health. The last three fields are None unless the user may describe the
    cluster.
    """

    cluster_id: str
    controller_id: int | None
    is_checked: bool
    """Whether the brokers have had time to respond."""
    brokers: list[BrokerRow]
    findings: list[tuple[str, str]]
    """(problem, remedy), as `ottla doctor` reports them."""
    disks: list[Disk] | None = None
    samples: list[ClusterTrafficSample] | None = None
    restore_point: str | None = None
    """The age of the latest restore point, as text. It is also None without an archive."""


class ConsumerGroupLags(Struct):
    by_group: dict[str, dict[str, int]] = field(default_factory=dict)
    """The lag of each group in each topic, by group id and topic name."""
    incomplete: set[str] = field(default_factory=set)
    """Groups whose lag leaves out some partitions."""
    with_hidden_topics: set[str] = field(default_factory=set)
    """Groups whose lag leaves out topics that the user may not describe."""
    may_lack_groups: bool = False
    """Whether a broker has not reported the lags of all its groups."""


class MoveRow(Struct):
    """A partition that is being reassigned, with the ids of its brokers."""

    topic: str
    index: int
    original: tuple[int, ...]
    target: tuple[int, ...]
    adding: tuple[int, ...]
    throttle: int | None
    """The lowest limit on the brokers that copy the partition, in bytes per second."""


class AccessRules(Struct):
    allows_all: bool
    super_principals: list[str] | None
    """The super users, or None without the right to describe the cluster's settings."""
    allows_if_no_acl: bool = False
    """Whether a resource without ACLs is open to everyone. False without that same right."""


class AuditFilePart(Struct):
    """Whole lines of the audit log file, from the byte position `start`."""

    inode: str
    start: int
    data: bytes


class SchemaRecords(Struct):
    """Committed records of the schemas topic."""

    log_id: bytes
    """The id of the log, or empty if there is no topic.

    If it differs from the `log_id` in the call, the records begin at the start of the log, and the
    caller has to discard its state.
    """
    records: list[tuple[int, bytes | None, bytes | None]]
    """The records, each as (offset, key, value)."""
    next_offset: int
    has_more: bool = False
    is_appended: bool = False
    """Whether the records of an `AppendSchemas` were appended. Other calls leave it false."""


# ---- from the web process


class Call[T](Struct, tag=True):
    """A call from the web process to the node. `returns` is the type of its result."""

    returns: ClassVar[Any] = None


class Respond(Call[None]):
    """A part of the response. If `has_more` is set, the node replies once it has sent the part to
    the client. The last part gets no reply.

    A status of 0 makes the node abort the client's connection, so that half a response does not
    look complete.
    """

    status: int
    headers: dict[str, str]
    body: bytes
    has_more: bool


class Forward(Call[bytearray]):
    """A Kafka request to the broker that advertises `address`. Frames have no length prefix."""

    returns = bytearray
    address: str
    frame: bytes


class LogIn(Call[None]):
    """Begin a session of the console. The node adds its cookie to the response."""

    user: str
    password: str
    token: str


class BeginSignOn(Call[str]):
    """Returns the URL at which the user logs in.

    The provider sends the browser to `SIGN_ON_CALLBACK_PATH`.
    """

    returns = str
    target: str
    """The console page to open after the login."""


class FinishSignOn(Call[str]):
    """Begins a session from the OpenID provider's response, which is in the request's query.

    Returns the `target` of `BeginSignOn`, the page to open next. The node has not validated it.
    """

    returns = str


class LogOut(Call[None]):
    pass


class CheckRights(Call[list[bool]], tag="May"):
    """Returns, for each name, whether the user has the right.

    The name None asks whether the user has the right for any name. With http.read.only, nobody has
    a right that changes something.
    """

    returns = list[bool]
    operation: Operation
    resource: ResourceType
    names: list[str | None]


class RequireRight(Call[None], tag="Require"):
    """Fails with 403 unless the user has the right. A refusal is written to the audit log."""

    operation: Operation
    resource: ResourceType
    name: str


class ListTopics(Call[list[TopicRow]]):
    """Lists the topics. This is far cheaper than a Metadata response with all partitions."""

    returns = list[TopicRow]


class DescribeLogs(Call[LogOffsetsAndSizes]):
    """Returns offsets and sizes of logs. Unlike ListOffsets, it does not wait for a leader."""

    returns = LogOffsetsAndSizes
    ranges: dict[str, tuple[int, int]]
    """The partitions of each topic, as (first index, index after the last)."""
    details: bool = True
    """Whether single partitions are reported. Otherwise only the sums of each topic are."""


class DescribeHealth(Call[Health]):
    returns = Health


class DescribeLags(Call[ConsumerGroupLags]):
    returns = ConsumerGroupLags


class ListMoves(Call[list[MoveRow]]):
    returns = list[MoveRow]


class DescribeAccess(Call[AccessRules]):
    returns = AccessRules


class ReadAuditFile(Call[AuditFilePart]):
    """Returns the lines of this broker's audit log file before the byte position `end`.

    Without `end`, it returns the last lines. Fails with 409 if the file's inode is not `inode`,
    because the file was rotated.
    """

    returns = AuditFilePart
    inode: str | None = None
    end: int | None = None


class ReadSchemas(Call[SchemaRecords]):
    """Returns the records of the schemas topic from `offset` on.

    If the result's `has_more` is false, the records include every acknowledged write. They are not
    filtered by the user's rights, so the web process must show a user only what `CheckRights`
    allows.
    """

    returns = SchemaRecords
    log_id: bytes
    offset: int


class AppendSchemas(Call[SchemaRecords]):
    """Append (key, value) pairs if the log still ends at `offset`, and then do a `ReadSchemas`.

    If the result's `is_appended` is false, another write came first. The caller then applies the
    returned records to its state, and computes its write again. Failures: 403 without the right,
    409 while another registry writes the topic, 413, and 503 if the outcome is unknown.
    """

    returns = SchemaRecords
    log_id: bytes
    offset: int
    records: list[tuple[bytes | None, bytes | None]]


WebMessage: TypeAlias = (
    Cancel
    | Respond
    | Forward
    | LogIn
    | BeginSignOn
    | FinishSignOn
    | LogOut
    | CheckRights
    | RequireRight
    | ListTopics
    | DescribeLogs
    | DescribeHealth
    | DescribeLags
    | ListMoves
    | DescribeAccess
    | ReadAuditFile
    | ReadSchemas
    | AppendSchemas
)
