"""The *history*: the audit log of a broker without audit settings. It records only changes.

Every broker has one, so it must cost nothing until it is used. It wraps only the handlers that can
change something. A start does not import audit.py, and the topic is created for the first entry.

Nothing is recorded below `metadata.version` 33, because a broker of an earlier release would let
clients read and write the topic.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import Any, Final

from broker.api.audit.audit_queue import AuditQueue, LineWriter
from broker.api.audit.entry import AuditEntry, change_may_have_applied
from broker.api.handlers.spec import (
    Handler,
    HandlerSpec,
    LazyHandler,
    Reply,
    RequestContext,
    Response,
)
from ottla.core.identifiers import AUDIT_TOPIC, START_CLIENT_ID
from ottla.core.levels import Level
from ottla.protocol.api import ApiKey
from storage.process.slicing import paced
lazy from broker.api.audit.audit import Audit
lazy from broker.api.audit.unwritten import UnwrittenCountFile
lazy from broker.api.handlers.services import BrokerServices
lazy from ottla.core.clock import Clock

CHANGING_APIS: Final = frozenset(
    {
        ApiKey.ADD_RAFT_VOTER,
        ApiKey.ALTER_CLIENT_QUOTAS,
        ApiKey.ALTER_CONFIGS,
        ApiKey.ALTER_PARTITION_REASSIGNMENTS,
        ApiKey.ALTER_REPLICA_LOG_DIRS,
        ApiKey.ALTER_SHARE_GROUP_OFFSETS,
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
        ApiKey.CREATE_ACLS,
        ApiKey.CREATE_DELEGATION_TOKEN,
        ApiKey.CREATE_PARTITIONS,
        ApiKey.CREATE_TOPICS,
        ApiKey.DELETE_ACLS,
        ApiKey.DELETE_GROUPS,
        ApiKey.DELETE_RECORDS,
        ApiKey.DELETE_SHARE_GROUP_OFFSETS,
        ApiKey.DELETE_TOPICS,
        ApiKey.ELECT_LEADERS,
        ApiKey.EXPIRE_DELEGATION_TOKEN,
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        ApiKey.LEAVE_GROUP,
        ApiKey.OFFSET_COMMIT,
        ApiKey.OFFSET_DELETE,
        ApiKey.OTTLA_CALL,
        ApiKey.REMOVE_RAFT_VOTER,
        ApiKey.RENEW_DELEGATION_TOKEN,
        ApiKey.UNREGISTER_BROKER,
        ApiKey.UNREGISTER_CONTROLLER,
        ApiKey.UPDATE_FEATURES,
        ApiKey.WRITE_TXN_MARKERS,
    }
)
"""The keys of `CHANGE_SPECS`. They are repeated here so that a start need not import changes.py."""
_TOPIC_CREATING_APIS: Final = (ApiKey.METADATA, ApiKey.STREAMS_GROUP_HEARTBEAT)
COMMITTERS_MAX: Final = 10_000
"""How many pairs of a connection and a group are remembered. A forgotten pair gets one more entry.
"""
_JAVA_CONSUMER_PREFIX: Final = "consumer-"
_TOOL_CLIENT_IDS: Final = ("ottla-console", "ottla-http", "rpk")
_OTTLA_SOFTWARE_PREFIX: Final = "ottla-python/"
_REPARTITION_TOPIC_SUFFIX: Final = "-repartition"


class ChangeHistory:
    """Records the changes that clients make. `level` returns the finalized `metadata.version`."""

    def __init__(
        self,
        write: LineWriter,
        level: Callable[[], int],
        clock: Clock,
        node_id: int,
        count_file: UnwrittenCountFile,
    ) -> None:
        self.queue = _ChangeQueue(write, level, clock, node_id, count_file)
        self._resets = ResetDetector()

    @cached_property
    def audit(self) -> Audit:
        """The object that creates the entries."""
        return Audit(self.queue)

    def wrap_handlers(self, handlers: Sequence[Handler]) -> tuple[Handler, ...]:
        """Return the handlers, with recording added to those that can change something."""
        return tuple(
            _RecordedHandler(handler, self._wrap)
            if handler.api_key in CHANGING_APIS or handler.api_key in _TOPIC_CREATING_APIS
            else handler
            for handler in handlers
        )

    def _wrap(self, spec: HandlerSpec) -> HandlerSpec:
        # Ordinary clients send these two APIs all the time, and rarely change anything with them.
        if spec.api_key is ApiKey.OFFSET_COMMIT:
            return replace(spec, handle=partial(self._handle_commit, spec))
        if spec.api_key is ApiKey.METADATA:
            return replace(spec, handle=partial(self._handle_metadata, spec))
        return self._recorded(spec)

    def _recorded(self, spec: HandlerSpec) -> HandlerSpec:
        return self.audit.wrap(spec, has_authorizer=False)  # an authorizer only adds refusals

    def _handle_commit(
        self, spec: HandlerSpec, services: BrokerServices, context: RequestContext, request: Any
    ) -> Reply[Response]:
        is_member = request.generation_id_or_member_epoch >= 0
        if not is_member and (
            self._resets.may_be_reset(context, request.group_id)
            or _overrides_position(services, request)
        ):
            spec = self._recorded(spec)
        return spec.handle(services, context, request)

    def _handle_metadata(
        self, spec: HandlerSpec, services: BrokerServices, context: RequestContext, request: Any
    ) -> Reply[Response]:
        reply = spec.handle(services, context, request)
        if not isinstance(reply, Coroutine):  # a response that is ready has created no topic
            return reply
        started = replace(spec, handle=lambda *_: reply)
        return self._recorded(started).handle(services, context, request)


class ResetDetector:
    """Distinguishes offset resets from the commits of consumers that use `assign`.

    Both are commits from outside a group, so only the client's name and habits differ. A consumer
    commits again and again on one connection, and a tool connects anew for each run. So the first
    commit of an unknown client's connection counts as a reset. For its later commits, see
    `_overrides_position`.
    """

    def __init__(self) -> None:
        self._committers: OrderedDict[tuple[int, int], None] = OrderedDict()
        """Session numbers with the hashes of group ids, the most recently used last."""

    def may_be_reset(self, context: RequestContext, group_id: str) -> bool:
        """Return whether this commit from outside the group is to be recorded."""
        client_id = context.client_id or ""
        if context.session.client_software.startswith(_OTTLA_SOFTWARE_PREFIX):
            return True  # Ottla's consumer commits only as a member
        if client_id.startswith(_JAVA_CONSUMER_PREFIX):
            return False
        if client_id in _TOOL_CLIENT_IDS or "admin" in client_id.lower():
            return True
        key = context.session.number, hash(group_id)
        if key in self._committers:
            self._committers.move_to_end(key)
            return False
        self._committers[key] = None
        if len(self._committers) > COMMITTERS_MAX:
            self._committers.popitem(last=False)
        return True


def _overrides_position(services: BrokerServices, request: Any) -> bool:
    """Return whether a commit does what reading on never does, whoever sends it.

    It moves an offset backwards, or replaces a consumer's offset with one that lacks a leader
    epoch. A consumer takes that epoch from its last record, and an admin client has none.
    """
    topics = services.metadata.state.topics
    commits = {}
    for topic in request.topics:
        name = topics[topic.topic_id].name if topic.topic_id in topics else topic.name
        for partition in paced(topic.partitions):
            commits[name, partition.partition_index] = partition
    stored = services.groups.peek_offsets(request.group_id, commits) or {}
    return any(
        commits[key].committed_offset < old.offset
        or (
            commits[key].committed_offset > old.offset
            and commits[key].committed_leader_epoch < 0 <= old.leader_epoch
        )
        for key, old in paced(stored.items())
    )


class _ChangeQueue(AuditQueue):
    """A queue that accepts only changes, and that reports its losses in an entry."""

    def __init__(
        self,
        write: LineWriter,
        level: Callable[[], int],
        clock: Clock,
        node_id: int,
        count_file: UnwrittenCountFile,
    ) -> None:
        super().__init__(f"topic {AUDIT_TOPIC}", write, clock, node_id, count_file=count_file)
        self._level = level

    def note(self, entry: AuditEntry) -> None:
        if (
            self._level() >= Level.AUDIT_TOPIC
            and change_may_have_applied(entry.error)
            and not _is_streams_purge(entry)
            and not _is_election_at_start(entry)
        ):
            super().note(entry)


def _is_streams_purge(entry: AuditEntry) -> bool:
    """Return whether Kafka Streams deletes processed records, as it does every 30 seconds."""
    topic = entry.resource_name or ""
    return entry.api == ApiKey.DELETE_RECORDS.name and topic.endswith(_REPARTITION_TOPIC_SUFFIX)


def _is_election_at_start(entry: AuditEntry) -> bool:
    """Return whether `ottla up` restores the preferred leaders, as the controller soon would."""
    election_type = (entry.change or {}).get("election_type")
    return entry.client_id == START_CLIENT_ID and election_type == "PREFERRED"


class _RecordedHandler(LazyHandler):
    """A handler that is wrapped when its first request arrives."""

    __slots__ = ("_handler", "_wrap")

    def __init__(self, handler: Handler, wrap: Callable[[HandlerSpec], HandlerSpec]) -> None:
        super().__init__(handler.api_key)
        self.min_version, self.max_version = handler.min_version, handler.max_version
        self._handler = handler
        self._wrap = wrap

    def load(self) -> HandlerSpec:
        return self._wrap(self._handler.load())
