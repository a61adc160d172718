"""The parsing and the checks that the handlers of ShareFetch and ShareAcknowledge share.

The `ShareLeader` delivers records to share groups from the partitions that this broker leads. A
request has a `Verdict` only while no controller confirms that this broker still leads them. The
verdict holds the other brokers' responses, which show for each partition whether another broker may
have taken over.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from broker.api.discovery.endpoints import LeaderHint, leader_hint
from broker.api.handlers.spec import RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.confirmation.verdict import UNCONFIRMED_BROKER_MESSAGE, Verdict
from broker.ports.fair_share import fair_share_owner
from broker.shares.delivery.acknowledgements import AcknowledgementBatch
from broker.shares.delivery.leader import ShareLeader
from broker.shares.delivery.sessions import SESSION_PARTITIONS_MAX, Member, ShareRequest
from broker.shares.state.interfaces import SharePartitionKey
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.process.slicing import pause
lazy from broker.api.handlers.services import BrokerServices
lazy from ottla.protocol.messages.share_acknowledge_request import ShareAcknowledgeRequest
lazy from ottla.protocol.messages.share_fetch_request import ShareFetchRequest

MEMBER_ID_CHARACTERS_MAX: Final = 36
"""The maximum length of a member id, which is that of a UUID, as in Kafka."""

_READ_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.READ, ResourceType.TOPIC, checked_by_handler=True
)
ACCESS: Final = (RequiredAccess(Operation.READ, ResourceType.GROUP), _READ_TOPIC_ACCESS)


def share_leader(services: BrokerServices, context: RequestContext) -> ShareLeader:
    """Return this broker's `ShareLeader`, and have it notified when the connection closes."""
    leader = services.shares.open()
    context.session.on_close = leader.connection_lost
    return leader


def parse_share_request(
    services: BrokerServices,
    context: RequestContext,
    request: ShareFetchRequest | ShareAcknowledgeRequest,
) -> ShareRequest:
    """Convert the fields that both APIs have. Raises INVALID_REQUEST."""
    group_id, member_id, session = request.group_id, request.member_id, context.session
    if not group_id:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "the request needs a group id")
    if not member_id or len(member_id) > MEMBER_ID_CHARACTERS_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"the member id must have 1 to {MEMBER_ID_CHARACTERS_MAX} characters",
        )
    check_partition_count(sum(len(topic.partitions) for topic in request.topics))
    partitions: dict[SharePartitionKey, list[AcknowledgementBatch]] = {}
    for topic in request.topics:
        for partition in topic.partitions:
            pause()
            key = SharePartitionKey(group_id, topic.topic_id, partition.partition_index)
            partitions.setdefault(key, []).extend(partition.acknowledgement_batches)
    converted = ShareRequest(
        Member(group_id, member_id, session.principal),
        session.connection_id,
        request.share_session_epoch,
        partitions,
        request.is_renew_ack,
        owner=fair_share_owner(session.principal, session.host),
        identity=(session.host, session.groups),
    )
    if not services.authorizer.allows_all:
        may_read = PermissionChecker(services.authorizer, session, _READ_TOPIC_ACCESS)
        converted.check_topic = partial(_check_topic, services, may_read)
    if (verdict := context.verdict) is not None:
        converted.check_leader = partial(_check_leader, services, verdict)
        converted.identity = (converted.identity, verdict.leadership_change_key)
    return converted


def check_partition_count(count: int) -> None:
    if count > SESSION_PARTITIONS_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"the request names {count} partitions, and the limit is {SESSION_PARTITIONS_MAX}",
        )


def _check_topic(services: BrokerServices, may_read: PermissionChecker, topic_id: Uuid) -> None:
    """Raise an error if the topic id is unknown, or the client may not read the topic."""
    topic = services.metadata.state.topics.get(topic_id)
    if topic is None:
        raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_ID)
    may_read.check(topic.name)


def _check_leader(services: BrokerServices, verdict: Verdict, key: SharePartitionKey) -> None:
    """Raise NOT_LEADER_OR_FOLLOWER if another broker may have taken over the partition."""
    state = services.metadata.state
    partition = state.partition(key.topic_id, key.index)
    if partition is None and verdict.confirms_absence:
        return
    if partition is None or not verdict.covers(state, partition, is_read=False):
        raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER, UNCONFIRMED_BROKER_MESSAGE)


def count_error_and_find_leader(
    services: BrokerServices, context: RequestContext, key: SharePartitionKey, error: ProtocolError
) -> LeaderHint | None:
    """Count a partition's error.

    For NOT_LEADER_OR_FOLLOWER, return the leader to report, if any.
    """
    services.errors.note(context.api_key, error.code, (key.topic_id, key.index))
    context.session.errors += 1
    if error.code is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
        return None
    state = services.metadata.state
    hint = leader_hint(state, context.session.listener_name, key.topic_id, key.index)
    if context.verdict is not None and hint is not None and hint.leader_id == services.node_id:
        return None  # a hint that names this broker would keep the client from asking for metadata
    return hint
