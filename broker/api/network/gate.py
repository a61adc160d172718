"""Keeps a broker that has lost contact with the controller from returning stale responses.

Other brokers may have taken over its partitions without its knowledge. A *confirmation* is the
promise of the active controller, or of the other brokers, that this has not happened. A *verdict*
is the result of asking the other brokers. It *covers* a partition if this broker may still serve
that partition.

A request that needs a confirmation (needs.py) waits here while the broker asks for one. If only
other brokers respond, their verdict may leave a part of the request unconfirmed. The outcome
depends on that part:

    a partition            the handler finds NOT_LEADER_OR_FOLLOWER in its place
    a coordinator          the request fails with NOT_COORDINATOR
    the topics of Metadata the handler withholds their leaders (discovery/referral.py)
    anything else          the connection is closed, after which every client asks another broker.
                           The first requests of a client get a retriable error before that

The wait runs in a `Work`, a greenlet in which ordinary functions can wait for the event loop.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Set
from typing import Any, Final, TypeAlias, assert_never, cast

from broker.api.configs.resources import TOPIC_TYPE
from broker.api.discovery.referral import close_after_response
from broker.api.handlers.spec import CloseConnection, RequestContext
from broker.api.network.needs import (
    NON_BLOCKING_CONFIRMATIONS,
    WRITE_CONFIRMATIONS,
    AnyRequest,
    RequiredConfirmation,
    need_of,
)
from broker.confirmation.verdict import UNCONFIRMED_BROKER_MESSAGE
from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.entities import EntityType, entities
from storage.process.slicing import paced, wait
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.confirmation.verdict import Verdict
lazy from broker.replication.partition import Partition
lazy from controller.metadata.state import ClusterState, PartitionMetadata
lazy from ottla.core.identifiers import Uuid
lazy from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
lazy from ottla.protocol.messages.list_offsets_request import ListOffsetsRequest
lazy from ottla.protocol.messages.write_txn_markers_request import WriteTxnMarkersRequest

_TopicPartition: TypeAlias = tuple[str, int]

_EARLIEST_TIMESTAMP: Final = -2
_GROUP_KEY, _TRANSACTION_KEY = 0, 1
_ERRORS_BEFORE_CLOSING: Final = {
    ApiKey.FIND_COORDINATOR: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ApiKey.INIT_PRODUCER_ID: ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
}
"""The retriable errors for requests that clients send to any broker, often on a new connection. If
that connection closes without a response, franz-go assumes a missing login, and reports an error to
the application instead of retrying.
"""


def must_wait(services: BrokerServices, context: RequestContext, request: AnyRequest) -> bool:
    """Return whether the request has to pass `admit`."""
    if (confirmation := services.confirmation) is None or confirmation.is_confirmed():
        return False
    need = _confirmation_need_of_request(services, context, request)
    return need is not RequiredConfirmation.NOTHING and (
        confirmation.is_refusing or need not in NON_BLOCKING_CONFIRMATIONS
    )


def admit(services: BrokerServices, context: RequestContext, request: AnyRequest) -> BrokerServices:
    """Wait for a confirmation inside a `Work`. Return the services for the request's handler.

    If the verdict covers only some partitions, the result is a copy of `services` whose replica
    manager rejects the others. Raises ProtocolError with a retriable code, or CloseConnection.
    """
    confirmation = services.confirmation
    if confirmation is None or not must_wait(services, context, request):
        return services
    need = _confirmation_need_of_request(services, context, request)
    is_read = need not in WRITE_CONFIRMATIONS
    if need in NON_BLOCKING_CONFIRMATIONS:
        verdict = confirmation.current_verdict
    else:
        verdict = wait(confirmation.wait(is_read=is_read))
    # Drop the request if its client has disconnected meanwhile, because it would take effect late.
    # Writes to a leader are exempt: a producer with acks=0 may disconnect right after sending.
    if need is not RequiredConfirmation.LEADER_WRITE and context.session.has_client_disconnected():
        raise CloseConnection("the client left while this broker was in doubt of its role")
    if verdict is None:
        return services
    state = services.metadata.state

    def covers(partition: PartitionMetadata | None) -> bool:
        return partition is not None and verdict.covers(state, partition, is_read=is_read)

    match need:
        case (
            RequiredConfirmation.COMMITTED
            | RequiredConfirmation.LEADER_READ
            | RequiredConfirmation.LEADER_WRITE
        ):
            # These requests have an error code for each partition, so each is checked separately.
            earliest_only = (
                _partitions_asking_only_earliest_offset(request)
                if context.api_key is ApiKey.LIST_OFFSETS
                else set()
            )
            restricted_services = copy.copy(services)
            restricted_services.replicas = cast(
                Any, _ConfirmedLeaderReplicas(services, verdict, need, earliest_only)
            )
            return restricted_services
        case RequiredConfirmation.COORDINATOR_READ | RequiredConfirmation.COORDINATOR_WRITE:
            partitions = list(_coordinator_partitions_of(services, context, request))
            if not all(map(covers, partitions)):
                raise ProtocolError(ErrorCode.NOT_COORDINATOR, UNCONFIRMED_BROKER_MESSAGE)
            # Cut off: another broker reports this one as fenced, or most brokers are silent.
            is_confirmed = bool(partitions) or not verdict.is_cut_off
            if not is_confirmed and context.api_key is ApiKey.INIT_PRODUCER_ID:
                # An idempotent producer needs no coordinator, only an id from the range of producer
                # ids that this broker has already reserved.
                is_confirmed = (
                    confirmation.survey.serves_partition and services.producer_ids.has_unused_id
                )
        case RequiredConfirmation.COORDINATOR_ROUTES:
            is_confirmed = verdict.is_metadata_current or all(
                covers(partition) or (partition and verdict.is_up_to_date_with(partition.leader_id))
                for partition in _find_coordinator_partitions(services, context, request)
            )
        case RequiredConfirmation.ALL_COORDINATORS:
            is_confirmed = verdict.is_metadata_current and all(
                covers(partition)
                for topic in filter(None, map(state.topic_named, INTERNAL_TOPICS))
                for partition in paced(topic.partitions)
                if partition.leader_id == services.node_id
            )
        case RequiredConfirmation.MARKERS:
            is_confirmed = all(
                covers(partition)
                if partition and partition.leader_id == services.node_id
                else verdict.is_metadata_current
                for partition in _marker_partitions(state, request)
            )
        case RequiredConfirmation.METADATA:
            # `confirms_absence`: a topic that this broker does not know really does not exist.
            is_confirmed = verdict.confirms_absence or (
                verdict.is_metadata_current
                and not _may_report_unknown_topic(state, context, request)
            )
        case RequiredConfirmation.COMMAND:
            is_confirmed = not verdict.is_cut_off
        case (
            RequiredConfirmation.NOTHING
            | RequiredConfirmation.ROUTES
            | RequiredConfirmation.ABSENCE
            | RequiredConfirmation.SHARES
        ):
            # The handlers of these requests apply the verdict themselves.
            context.verdict, is_confirmed = verdict, True
        case _:
            assert_never(need)
    if is_confirmed:
        return services
    if (code := _ERRORS_BEFORE_CLOSING.get(context.api_key)) is None:
        raise CloseConnection(UNCONFIRMED_BROKER_MESSAGE)
    close_after_response(context.session, UNCONFIRMED_BROKER_MESSAGE)
    raise ProtocolError(code, UNCONFIRMED_BROKER_MESSAGE)


def _confirmation_need_of_request(
    services: BrokerServices, context: RequestContext, request: AnyRequest
) -> RequiredConfirmation:
    return need_of(context.api_key, context.api_version, request, services.metadata.state)


def _may_report_unknown_topic(
    state: ClusterState, context: RequestContext, request: AnyRequest
) -> bool:
    """Return whether a description of topics or of their settings may report that a topic does not
    exist.
    """
    if context.api_key is ApiKey.DESCRIBE_TOPIC_PARTITIONS:
        return not request.topics or any(
            topic.name not in state.topic_ids for topic in paced(request.topics)
        )
    return context.api_key is ApiKey.DESCRIBE_CONFIGS and any(
        resource.resource_type == TOPIC_TYPE and resource.resource_name not in state.topic_ids
        for resource in paced(request.resources)
    )


def _coordinator_partitions_of(
    services: BrokerServices, context: RequestContext, request: AnyRequest
) -> Iterator[PartitionMetadata | None]:
    """Yield the partition that coordinates each group or transaction of the request.

    Yields None for the partition of an internal topic that this broker does not know.
    """
    names_by_type = entities(request, context.api_version)
    if (
        EntityType.TRANSACTIONAL_ID in names_by_type
        and context.api_key is not ApiKey.TXN_OFFSET_COMMIT
    ):
        for key in paced(names_by_type[EntityType.TRANSACTIONAL_ID]):
            yield services.transactions.partition_of(cast(str, key))
    else:
        for key in paced(names_by_type.get(EntityType.GROUP_ID, ())):
            yield services.groups.partition_of(cast(str, key))


def _find_coordinator_partitions(
    services: BrokerServices, context: RequestContext, request: FindCoordinatorRequest
) -> Iterator[PartitionMetadata | None]:
    """Yield the partition behind each key of a FindCoordinator request, or None if it is
    unknown.
    """
    for key in paced(request.coordinator_keys if context.api_version >= 4 else [request.key]):
        if request.key_type == _GROUP_KEY:
            yield services.groups.partition_of(key)
        elif request.key_type == _TRANSACTION_KEY:
            yield services.transactions.partition_of(key)
        else:
            yield None


def _marker_partitions(
    state: ClusterState, request: WriteTxnMarkersRequest
) -> Iterator[PartitionMetadata | None]:
    """Yield the partition of each transaction marker, or None if it is unknown."""
    for marker in paced(request.markers):
        for topic in paced(marker.topics):
            topic_id = state.topic_ids.get(topic.name)
            for index in paced(topic.partition_indexes):
                yield None if topic_id is None else state.partition(topic_id, index)


def _partitions_asking_only_earliest_offset(request: ListOffsetsRequest) -> set[_TopicPartition]:
    """Return the partitions for which a ListOffsets request asks only for the earliest offset."""
    earliest: set[_TopicPartition] = set()
    others: set[_TopicPartition] = set()
    for topic in paced(request.topics):
        for requested in paced(topic.partitions):
            keys = earliest if requested.timestamp == _EARLIEST_TIMESTAMP else others
            keys.add((topic.name, requested.partition_index))
    return earliest - others


class _ConfirmedLeaderReplicas:
    """A view of the ReplicaManager that raises NOT_LEADER_OR_FOLLOWER for partitions that the
    verdict does not cover.

    `starts` has the partitions for which ListOffsets asks only for the earliest offset. They get
    the weaker check that applies to reading committed records.
    """

    def __init__(
        self,
        services: BrokerServices,
        verdict: Verdict,
        need: RequiredConfirmation,
        starts: Set[_TopicPartition],
    ) -> None:
        self._replicas = services.replicas
        self._metadata = services.metadata
        self._verdict = verdict
        self._need = need
        self._earliest_only = starts

    def __getattr__(self, name: str) -> Any:
        return getattr(self._replicas, name)

    def partition(self, topic: str, index: int) -> Partition:
        need = (
            RequiredConfirmation.COMMITTED if (topic, index) in self._earliest_only else self._need
        )
        self._check(self._metadata.state.topic_ids.get(topic), index, need)
        return self._replicas.partition(topic, index)

    def partition_by_id(self, topic_id: Uuid, index: int) -> Partition:
        self._check(topic_id, index, self._need)
        return self._replicas.partition_by_id(topic_id, index)

    def _check(self, topic_id: Uuid | None, index: int, need: RequiredConfirmation) -> None:
        state = self._metadata.state
        partition = None if topic_id is None else state.partition(topic_id, index)
        if partition is None:
            is_confirmed = self._verdict.confirms_absence
        elif need is RequiredConfirmation.COMMITTED:
            is_confirmed = self._verdict.allows_committed_access(state, partition)
        else:
            is_confirmed = self._verdict.covers(
                state, partition, is_read=need not in WRITE_CONFIRMATIONS
            )
        if not is_confirmed:
            raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER, UNCONFIRMED_BROKER_MESSAGE)
