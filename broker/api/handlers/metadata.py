"""Metadata (key 3), versions 0–13.

    0   an empty list of topics means all; from version 1 on, null means all, an empty list none.
        Replicas on brokers that are not alive are left out, with REPLICA_NOT_AVAILABLE
    1   controller id, racks, internal topics
    2   cluster id
    4   whether unknown topics may be created (older versions always allow it)
    5   offline replicas: their broker is not alive, or their log directory has failed
    7   leader epochs
    8   the operations that the client may carry out on topics and, up to version 10, on the cluster
    10  topic ids in the response
    12  requests by topic id
    13  an error for the whole request

The response contains the endpoints of the listener that received the request. It is based on
committed metadata. Only the clients that need it see brokers that left a moment ago differently
(discovery/departures.py). The encoded response is cached, unless it refuses a topic or a topic has
to be created first. With ACLs, only clients that may see the same (`_ClientView`) share a response.

The active controller normally *confirms* that no other broker has taken over this broker's
partitions. Without that confirmation, this broker asks the other brokers, and their responses are
the `Verdict`. If its metadata may be out of date, it sends the client to another broker
(discovery/referral.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Awaitable, Coroutine, Hashable, Iterable, Set
from dataclasses import dataclass
from typing import Final, cast

from broker.api.discovery.endpoints import (
    advertised_controller_id,
    live_endpoint,
    registered_endpoint,
)
from broker.api.discovery.referral import (
    close_after_response,
    disconnect_stuck_client,
    refer_client_to_other_brokers,
)
from broker.api.handlers.librdkafka import is_librdkafka
from broker.api.handlers.spec import (
    CloseConnection,
    EncodedResponse,
    HandlerSpec,
    Reply,
    RequestContext,
)
from broker.api.security.access import (
    CLUSTER_NAME,
    DESCRIBE_CLUSTER_OPERATIONS_ACCESS,
    Operation,
    RequiredAccess,
    ResourceType,
)
from broker.api.security.authorizer import authorized_operations
from broker.api.security.forwarded import ON_DEMAND_CATCH_UP_MS
from broker.api.security.permissions import PermissionChecker
from broker.control.topic_creation import CONCURRENT_CREATIONS_MAX
from controller.metadata.state import INTERNAL_TOPICS
from controller.metadata.topic_policy import replication_factor_min
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC, NIL_UUID, Uuid, topic_name_fault
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import (
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from ottla.protocol.stepwise import Stepwise
from storage.process.slicing import paced, pause, sorted_with_pauses
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session
lazy from broker.confirmation.verdict import Verdict, VerdictSummary
lazy from controller.metadata.state import ClusterState, PartitionMetadata, TopicMetadata
lazy from ottla.protocol.messages.describe_topic_partitions_response import (
    DescribeTopicPartitionsResponseTopic,
)

_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="A list of all topics omits the others.",
)
_CREATE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.CREATE,
    ResourceType.TOPIC,
    or_cluster_operation=Operation.CREATE,
    checked_by_handler=True,
    note="Requests that create the topic.",
)


@dataclass(frozen=True, slots=True)
class _ResponseCacheKey:
    """The fields of a request on which its response depends."""

    topics: tuple[str | Uuid, ...] | None
    """The names and topic ids in the order of the request, each once, or None for all topics."""
    includes_topic_operations: bool
    """Whether the client asks for its authorized operations on each topic."""
    includes_cluster_operations: bool
    omits_nameless_topics: bool
    """Whether the client is Java's, so that entries without a topic name must be omitted.

    On such an entry, Java's consumer throws in a background thread, and never asks for metadata
    again. Omitting the entry is harmless for Java's admin client, which reports an omitted topic id
    as unknown.
    """


@dataclass(frozen=True, slots=True)
class _ClientView:
    """Everything that a client's rights contribute to one response.

    A shared response is built from a view, and never asks the authorizer. Otherwise a right that
    one client gains during a pause could show a topic to the other clients that wait.
    """

    topic_operations: dict[str, int]
    """The topics that the client may describe, with its operations on each, or 0 if not requested.
    """
    cluster_operations: int
    digest: bytes
    """Identifies the other fields."""


def handle(
    services: BrokerServices, context: RequestContext, request: MetadataRequest
) -> Reply[MetadataResponse | EncodedResponse]:
    requested = _ResponseCacheKey(
        _requested_topics(request, context.api_version),
        request.include_topic_authorized_operations,
        request.include_cluster_authorized_operations,
        omits_nameless_topics=context.session.client_software.startswith("apache-kafka-java/"),
    )
    verdict, confirmation = context.verdict, services.confirmation
    # If no controller confirms this broker, close the connection of a client that keeps asking.
    if requested.topics and confirmation and (isolation_verdict := confirmation.current_verdict):
        state = services.metadata.state
        topics = filter(
            None, (_find_topic(state, name_or_id) for name_or_id in paced(requested.topics))
        )
        disconnect_stuck_client(
            context.session, topics, state, isolation_verdict, services.clock.now_ms()
        )
    # `confirms_absence` is whether this broker may report that a topic does not exist.
    if verdict and confirmation and (confirmation.is_refusing or not verdict.confirms_absence):
        return _ask_another_broker_response(
            services, context, requested, verdict, confirmation.survey
        )
    if requested.topics is not None:
        missing = _topics_to_create(services, request, context.api_version, requested.topics)
        if missing:
            return _create_topics_and_respond(services, context, requested, missing)
    # Check that the leaders accept connections, so that the response can name a new leader.
    if services.peers is not None:
        check = services.peers.check(
            _possible_leader_ids(services.metadata.state, requested.topics)
        )
        if check is not None:
            return _probe_leaders_and_respond(services, context, requested, check)
    return _cached_response(services, context, requested)


def _ask_another_broker_response(
    services: BrokerServices,
    context: RequestContext,
    requested: _ResponseCacheKey,
    verdict: Verdict,
    survey: VerdictSummary,
) -> MetadataResponse:
    """Return the response of a broker whose metadata may be out of date (discovery/referral.py)."""
    reason = "this broker's metadata may be old, so the client has to ask another broker"
    if requested.topics is None and not verdict.confirms_absence:
        raise CloseConnection(reason)  # the response cannot mark a list of all topics as incomplete
    response = _response(services, context, requested, {})
    state = services.metadata.state
    if refer_client_to_other_brokers(
        response, state, verdict, serves_partition=survey.serves_partition
    ):
        close_after_response(context.session, reason)
        for topic in paced(response.topics):
            for entry in paced(topic.partitions):
                subject = (topic.topic_id, entry.partition_index)
                services.errors.on_error(ApiKey.METADATA, entry.error_code, subject)
    return response


def _cached_response(
    services: BrokerServices, context: RequestContext, requested: _ResponseCacheKey
) -> Reply[MetadataResponse | EncodedResponse]:
    """Return the response, which is encoded once for all clients that may see the same."""
    cache, authorizer = services.metadata_response_cache, services.authorizer
    session, view = context.session, None

    def key(view_digest: bytes | None) -> Hashable:
        return (
            context.api_version,
            session.listener_name,
            requested,
            _lingering_brokers(services, session, requested),
            _dead_brokers(services, session),
            view_digest,
        )

    if not authorizer.allows_all:
        offset, rights = services.metadata.offset, authorizer.rights_fingerprint(session)
        # Only the view of all topics is remembered. Any other costs less than decoding its request.
        digest = cache.get(offset, (rights, requested)) if requested.topics is None else None
        if digest is not None and (cached := cache.get(offset, key(digest))) is not None:
            return EncodedResponse(cached)
        view = _client_view(services, session, requested)
        if view is None:
            return _response(services, context, requested, {})
        # The metadata or the rights may have changed during a pause.
        is_current = offset == services.metadata.offset and rights == authorizer.rights_fingerprint(
            session
        )
        if requested.topics is None and digest is None and is_current:
            cache.put(offset, (rights, requested), view.digest)

    def make() -> bytes:
        # This codec lets other tasks run while it encodes.
        codec = Stepwise(pause)
        (body,) = codec.encode(
            _response(services, context, requested, {}, view), context.api_version
        )
        codec.release()
        return bytes(cast(bytearray, body))

    encoded = cache.shared(services.metadata.offset, key(view.digest if view else None), make)
    return EncodedResponse(encoded) if isinstance(encoded, bytes) else _await_encoded(encoded)


def _client_view(
    services: BrokerServices, session: Session, requested: _ResponseCacheKey
) -> _ClientView | None:
    """Authorize the requested topics, and return what the client may see of them.

    Returns None if the request names a refused topic, because each refusal is counted and audited.
    Also returns None for an unknown topic id, whose name cannot be authorized yet.
    """
    state, authorizer = services.metadata.state, services.authorizer
    may_describe = PermissionChecker(authorizer, session, _DESCRIBE_TOPIC_ACCESS)
    is_for_all = requested.topics is None
    topic_operations, digest = {}, hashlib.sha256()
    for name_or_id in (
        sorted_with_pauses(state.topic_ids) if requested.topics is None else paced(requested.topics)
    ):
        if isinstance(name_or_id, str):
            name = name_or_id
        elif (topic := state.topics.get(name_or_id)) is not None:
            name = topic.name
        else:
            return None
        if not may_describe.covers(name):
            if is_for_all:
                continue
            return None
        operations = 0
        if requested.includes_topic_operations:
            operations = authorized_operations(authorizer, session, ResourceType.TOPIC, name)
        topic_operations[name] = operations
        digest.update(f"{name!r}{operations}".encode())
    operations = 0
    if requested.includes_cluster_operations:
        operations = authorized_operations(authorizer, session, ResourceType.CLUSTER, CLUSTER_NAME)
    digest.update(f" {operations}".encode())
    return _ClientView(topic_operations, operations, digest.digest())


async def _await_encoded(encoded: Awaitable[bytes]) -> EncodedResponse:
    return EncodedResponse(await encoded)


def fail(
    request: MetadataRequest, version: int, code: ErrorCode, message: str | None
) -> MetadataResponse:
    """Return the error for every topic and, from version 13 on, for the whole request."""
    return MetadataResponse(
        topics=[
            MetadataResponseTopic(error_code=int(code), name=t.name, topic_id=t.topic_id)
            for t in paced(request.topics or ())
            if t.name is not None or version >= 12
        ],
        error_code=int(code),
    )


async def _probe_leaders_and_respond(
    services: BrokerServices,
    context: RequestContext,
    requested: _ResponseCacheKey,
    check: Coroutine[object, object, None],
) -> MetadataResponse | EncodedResponse:
    await check
    # Many requests resume after the same check. Spread them over several iterations of the event
    # loop.
    await services.metadata_request_pacer.wait(services.clock)
    reply = _cached_response(services, context, requested)
    return await reply if isinstance(reply, Awaitable) else reply


def _possible_leader_ids(
    state: ClusterState, requested: tuple[str | Uuid, ...] | None
) -> Iterable[int]:
    """Return the brokers that the response may name as leaders."""
    if requested is None:
        return tuple(state.brokers)
    topics = [
        topic
        for name_or_id in paced(requested)
        if (topic := _find_topic(state, name_or_id)) is not None
    ]
    partitions = (partition for topic in topics for partition in topic.partitions)
    return {p.leader_id for p in partitions if p.leader_id is not None}


async def _create_topics_and_respond(
    services: BrokerServices,
    context: RequestContext,
    requested: _ResponseCacheKey,
    missing: list[str],
) -> MetadataResponse:
    """Create the `missing` topics that the client may create, and return the response."""
    creatable = _topics_authorized_to_create(services, context, missing)
    has_current_acls = True
    if creatable and not services.authorizer.allows_all:
        try:
            # Check the rights again with the controller's latest ACLs.
            await services.controller.catch_up.wait(ON_DEMAND_CATCH_UP_MS)
        except ProtocolError:
            has_current_acls = False
        creatable = _topics_authorized_to_create(services, context, creatable)
    codes = dict.fromkeys(paced(missing), ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    # A topic that is being created is not in this broker's metadata yet. LEADER_NOT_AVAILABLE makes
    # the client retry.
    codes.update((name, ErrorCode.LEADER_NOT_AVAILABLE) for name in paced(creatable))
    if has_current_acls:
        names_to_create = creatable[
            :CONCURRENT_CREATIONS_MAX
        ]  # the others are created when the client retries
        ordinary = [name for name in names_to_create if name not in INTERNAL_TOPICS]
        internal = sorted(INTERNAL_TOPICS.intersection(names_to_create))
        if ordinary:
            codes |= await services.topic_creation.create(
                services.controller,
                ordinary,
                context.client(),
                replication_factor_min(services.metadata.state),
            )
        await asyncio.gather(*(_create_internal_topic(services, name) for name in internal))
        # As in Kafka, an internal topic that could not be created is unknown.
        codes |= dict.fromkeys(internal, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    return _response(services, context, requested, codes)


async def _create_internal_topic(services: BrokerServices, name: str) -> None:
    """Create a coordinator's topic with that coordinator's settings, as FindCoordinator does."""
    for coordinator in (services.groups, services.transactions, services.share_coordinator):
        if coordinator.topic.name == name:
            with contextlib.suppress(ProtocolError):  # the topic logs and reports the cause
                await coordinator.topic.ensure()


def _topics_authorized_to_create(
    services: BrokerServices, context: RequestContext, names: list[str]
) -> list[str]:
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    may_create = PermissionChecker(services.authorizer, context.session, _CREATE_TOPIC_ACCESS)
    return [name for name in paced(names) if may_describe.covers(name) and may_create.covers(name)]


def _requested_topics(request: MetadataRequest, version: int) -> tuple[str | Uuid, ...] | None:
    topics = request.topics
    if topics is None or (version == 0 and not topics):
        return None
    return tuple(dict.fromkeys(_name_or_id(topic, version) for topic in paced(topics)))


def _name_or_id(topic: MetadataRequestTopic, version: int) -> str | Uuid:
    """Return the topic's name or id.

    As in Kafka, the id is used if the request has both, because Java sends "" as the name of a
    topic that it requests by id.
    """
    if topic.name is None or (version >= 12 and topic.topic_id != NIL_UUID):
        return topic.topic_id
    return topic.name


def _topics_to_create(
    services: BrokerServices,
    request: MetadataRequest,
    version: int,
    requested: tuple[str | Uuid, ...],
) -> list[str]:
    """Return the requested topics that do not exist and may be created automatically."""
    if not services.settings.control.auto_create_topics:
        return []
    if version >= 4 and not request.allow_auto_topic_creation:
        return []
    existing_names = services.metadata.state.topic_ids
    return [
        name
        for name in paced(requested)
        if isinstance(name, str) and name not in existing_names and topic_name_fault(name) is None
    ]


def _lingering_brokers(
    services: BrokerServices, session: Session, requested: _ResponseCacheKey
) -> frozenset[int]:
    """Return the fenced brokers that this response still lists.

    Only librdkafka's producers and consumers need them, and these ask for topics. Admin clients,
    also librdkafka's, connect to every listed broker, and fail at one that has stopped.
    """
    lingering = services.departures.lingering(services.clock.now_ms())
    if not lingering or (requested.topics != () and is_librdkafka(session)):
        return lingering
    # All brokers can be fenced for a moment. This one evidently runs, so clients can ask it again.
    is_any_alive = advertised_controller_id(services.metadata.state, session.listener_name) >= 0
    return frozenset() if is_any_alive else lingering & {services.node_id}


def _dead_brokers(services: BrokerServices, session: Session) -> frozenset[int]:
    """Return the dead brokers that are not fenced yet, if this client must not see them lead.

    Only librdkafka and Ottla's client gain from that. Others see the dead leader, as in Kafka:
    kafka-go retries a refused connection, but fails a write to a partition without a leader.
    """
    if not (is_librdkafka(session) or session.client_software.startswith("ottla-python")):
        return frozenset()
    return services.departures.dead(services.metadata.state, services.clock.now_ms())


def _response(
    services: BrokerServices,
    context: RequestContext,
    requested: _ResponseCacheKey,
    codes: dict[str, ErrorCode],
    view: _ClientView | None = None,
) -> MetadataResponse:
    """Create the response. `codes` has the errors of topics that do not exist.

    The client's rights come from `view` if there is one, and otherwise from the authorizer.
    """
    state = services.metadata.state
    listener = context.session.listener_name
    lingering = _lingering_brokers(services, context.session, requested)
    dead = _dead_brokers(services, context.session)
    brokers = []
    live = set()
    for broker_id in sorted(state.brokers):
        endpoint = live_endpoint(state, broker_id, listener)
        if endpoint is not None:
            live.add(broker_id)
        elif broker_id in lingering:
            endpoint = registered_endpoint(state, broker_id, listener)
        if endpoint is not None:
            rack = state.brokers[broker_id].rack
            brokers.append(MetadataResponseBroker(broker_id, endpoint.host, endpoint.port, rack))
    live -= dead
    topics = []
    checker = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    may_describe = view.topic_operations.__contains__ if view else checker.covers
    if requested.topics is None:
        names = paced(view.topic_operations) if view else sorted_with_pauses(state.topic_ids)
        for name in filter(may_describe, names):
            if (topic := state.topic_named(name)) is not None:  # None if deleted meanwhile
                topics.append(_topic_entry(topic, live, dead, context.api_version))
    else:
        for name_or_id in paced(requested.topics):
            existing_topic = _find_topic(state, name_or_id)
            known_name = existing_topic.name if existing_topic is not None else name_or_id
            if isinstance(known_name, str) and not may_describe(known_name):
                services.errors.note(ApiKey.METADATA, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
                context.session.errors += 1
                topics.append(_unauthorized_topic_entry(name_or_id))
            elif existing_topic is not None:
                topics.append(_topic_entry(existing_topic, live, dead, context.api_version))
            else:
                topics.append(_unknown_topic_entry(name_or_id, codes))
    if requested.omits_nameless_topics:
        topics = [topic for topic in paced(topics) if topic.name is not None]
    response = MetadataResponse(
        brokers=brokers,
        cluster_id=services.cluster_id,
        controller_id=_reported_controller_id(services, listener, lingering),
        topics=topics,
    )
    if requested.includes_topic_operations and view:
        for entry in paced(topics):
            if entry.name is not None:
                entry.topic_authorized_operations = view.topic_operations[entry.name]
    elif requested.includes_topic_operations:
        add_authorized_operations(services, context, topics)
    if requested.includes_cluster_operations and view:
        response.cluster_authorized_operations = view.cluster_operations
    elif requested.includes_cluster_operations:
        response.cluster_authorized_operations = authorized_operations(
            services.authorizer, context.session, ResourceType.CLUSTER, CLUSTER_NAME
        )
    return response


def add_authorized_operations(
    services: BrokerServices,
    context: RequestContext,
    topics: Iterable[MetadataResponseTopic | DescribeTopicPartitionsResponseTopic],
) -> None:
    """Add the client's authorized operations to each topic.

    Topics that the client may not describe, and unknown topic ids, are skipped.
    """
    for topic in paced(topics):
        if topic.name is not None and topic.error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            topic.topic_authorized_operations = authorized_operations(
                services.authorizer, context.session, ResourceType.TOPIC, topic.name
            )


def _reported_controller_id(
    services: BrokerServices, listener: str, lingering: frozenset[int]
) -> int:
    """Return the broker to which clients should send admin requests, normally this broker.

    Every broker forwards such requests to the active controller. This broker is certainly alive,
    while the active controller may have died a moment ago. librdkafka would wait for a dead
    controller, and request no other metadata for seconds. Kafka reports any live broker (KIP-590).
    """
    if live_endpoint(services.metadata.state, services.node_id, listener) is not None:
        return services.node_id
    other = advertised_controller_id(services.metadata.state, listener)
    # All brokers can be fenced for a moment. Without a controller, librdkafka waits until its
    # request times out.
    return services.node_id if other < 0 and services.node_id in lingering else other


def _find_topic(state: ClusterState, name_or_id: str | Uuid) -> TopicMetadata | None:
    return (
        state.topic_named(name_or_id)
        if isinstance(name_or_id, str)
        else state.topics.get(name_or_id)
    )


def _unauthorized_topic_entry(name_or_id: str | Uuid) -> MetadataResponseTopic:
    """Return the entry for a topic that the client may not describe.

    The entry contains only what the client sent. It does not reveal whether the topic exists, nor
    the name of a topic id or the id of a name.
    """
    code = int(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    if isinstance(name_or_id, str):
        return MetadataResponseTopic(error_code=code, name=name_or_id, topic_id=NIL_UUID)
    return MetadataResponseTopic(error_code=code, name=None, topic_id=name_or_id)


def _unknown_topic_entry(
    name_or_id: str | Uuid, codes: dict[str, ErrorCode]
) -> MetadataResponseTopic:
    if not isinstance(name_or_id, str):
        return MetadataResponseTopic(
            error_code=int(ErrorCode.UNKNOWN_TOPIC_ID), name=None, topic_id=name_or_id
        )
    if topic_name_fault(name_or_id) is not None:
        code = ErrorCode.INVALID_TOPIC_EXCEPTION
    else:
        code = codes.get(name_or_id, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    return MetadataResponseTopic(error_code=int(code), name=name_or_id, topic_id=NIL_UUID)


def _topic_entry(
    topic: TopicMetadata, live: Set[int], dead: Set[int], version: int
) -> MetadataResponseTopic:
    return MetadataResponseTopic(
        name=topic.name,
        topic_id=topic.topic_id,
        is_internal=topic.internal or topic.name == AUDIT_TOPIC,
        partitions=[partition_entry(p, live, dead, version) for p in paced(topic.partitions)],
    )


def reachable_brokers(
    services: BrokerServices, session: Session
) -> tuple[set[int], frozenset[int]]:
    """Return the brokers that the client can reach, and those that it sees as dead."""
    state = services.metadata.state
    dead = _dead_brokers(services, session)
    live = {
        broker_id
        for broker_id in state.brokers
        if live_endpoint(state, broker_id, session.listener_name) is not None
    }
    return live - dead, dead


def partition_entry(
    partition: PartitionMetadata, live: Set[int], dead: Set[int], version: int
) -> MetadataResponsePartition:
    """Describe a partition for a client. `live` and `dead` come from `reachable_brokers`."""
    leader_id = partition.leader_id
    code = ErrorCode.NONE
    if leader_id is None or leader_id in dead:
        leader_id, code = -1, ErrorCode.LEADER_NOT_AVAILABLE
    elif leader_id not in live:
        # The leader has no such listener (KIP-302), or is fenced and about to be replaced.
        leader_id = -1
        code = ErrorCode.LISTENER_NOT_FOUND if version >= 6 else ErrorCode.LEADER_NOT_AVAILABLE
    replicas, isr = list(partition.replicas), list(partition.isr)
    # Version 0 clients look up each replica's address.
    if version == 0 and not live >= set(replicas):
        replicas = [r for r in replicas if r in live]
        isr = [r for r in isr if r in live]
        code = code or ErrorCode.REPLICA_NOT_AVAILABLE
    return MetadataResponsePartition(
        int(code),
        partition.index,
        leader_id,
        partition.leader_epoch,
        replicas,
        isr,
        [r for r in partition.replicas if r not in live or r in partition.offline_replicas],
    )


HANDLER = HandlerSpec(
    ApiKey.METADATA,
    0,
    13,
    handle,
    fail,
    access=(_DESCRIBE_TOPIC_ACCESS, _CREATE_TOPIC_ACCESS, DESCRIBE_CLUSTER_OPERATIONS_ACCESS),
    always_runs_in_time_slices=True,
)
