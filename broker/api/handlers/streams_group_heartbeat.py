"""StreamsGroupHeartbeat (key 88), versions 0–1: the protocol of Kafka Streams (KIP-1071).

1   the broker may ask for the description of the topology (KIP-1331); MISSING_CLIENT_TAGS

If repartition or changelog topics are missing, the handler creates them before it responds. It uses
the rights and the quota of the member's client, and reports a failure in the status.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from broker.api.configs.topic_policy import TopicPolicy
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.quotas.client_quotas import MutationQuota
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.forwarded import ON_DEMAND_CATCH_UP_MS
from broker.api.security.permissions import PermissionChecker
from broker.control.requests import NewTopic
from broker.coordinators.groups.modern.reconciliation import FAST_HEARTBEAT_INTERVAL_MS_MIN
from broker.coordinators.groups.streams.configuration import Status, abbreviated_list
from broker.coordinators.groups.streams.endpoints import MemberEndpointPartitions
from broker.coordinators.groups.streams.requests import (
    StreamsHeartbeat,
    StreamsHeartbeatResult,
)
from broker.coordinators.groups.streams.topology import (
    ACTIVE_ROLE,
    STANDBY_ROLE,
    TASKS_MAX,
    StreamsInternalTopic,
    TaskOffsets,
    Tasks,
    task_ids_by_subtopology,
    tasks_of,
)
from broker.coordinators.groups.streams.validation import checked_topology
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import streams_group_heartbeat_response as wire
from ottla.protocol.messages.streams_group_heartbeat_request import (
    StreamsGroupHeartbeatRequest,
    TaskOffset,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

CLIENT_TAGS_MAX: Final = 100
CREATED_PARTITIONS_MAX: Final = 1_000
"""The most partitions that one heartbeat creates, unless a single topic is larger."""
_TASK_OFFSET_INTERVAL_MS: Final = 60_000
_ACCEPTABLE_RECOVERY_LAG: Final = 10_000
"""The acceptable recovery lag. This and the task offset interval are Kafka's defaults.

Clients of version 0 use neither value. Later clients use the lag only for warm-up tasks, which
Ottla never assigns.
"""
_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="All topics of the topology.",
)
_CREATE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.CREATE,
    ResourceType.TOPIC,
    or_cluster_operation=Operation.CREATE,
    checked_by_handler=True,
    omits_unauthorized=True,
    note="Missing repartition and changelog topics. Without this right, the group waits for them.",
)


def handle(
    services: BrokerServices, context: RequestContext, request: StreamsGroupHeartbeatRequest
) -> Reply[wire.StreamsGroupHeartbeatResponse]:
    if not services.settings.groups.allows("streams"):
        return fail(request, context.api_version, ErrorCode.UNSUPPORTED_VERSION, None)
    heartbeat = _parse_heartbeat(context, request)
    if heartbeat.topology is not None:
        may_describe = PermissionChecker(
            services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS
        )
        for name in paced(heartbeat.topology.topics):
            may_describe.check(name)
    return _respond(services, context, request, services.groups.ask(heartbeat))


def _parse_heartbeat(
    context: RequestContext, request: StreamsGroupHeartbeatRequest
) -> StreamsHeartbeat:
    endpoint, tags = request.user_endpoint, request.client_tags
    timeout_ms = request.rebalance_timeout_ms
    _check_member_item_limit(len(tags or ()), CLIENT_TAGS_MAX, "client tags")
    return StreamsHeartbeat(
        group_id=request.group_id,
        member_id=request.member_id,
        member_epoch=request.member_epoch,
        client_id=context.client_id or "",
        client_host=f"/{context.session.host}",
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        rebalance_timeout_ms=None if timeout_ms < 0 else timeout_ms,
        topology=None if request.topology is None else checked_topology(request.topology),
        owned=_owned_tasks(request),
        process_id=request.process_id,
        endpoint=None if endpoint is None else (endpoint.host, endpoint.port),
        endpoint_epoch=request.endpoint_information_epoch,
        tags=None if tags is None else tuple(sorted({t.key: t.value for t in tags}.items())),
        task_offsets=_task_offsets(request.task_offsets),
        task_end_offsets=_task_offsets(request.task_end_offsets),
        wants_shutdown=request.shutdown_application,
        can_send_topology_description=context.api_version >= 1,
    )


def _owned_tasks(request: StreamsGroupHeartbeatRequest) -> Tasks | None:
    """Return the tasks that the member reports, or None if it sent none.

    Warm-up tasks count as standby.
    """
    active, standby, warmup = request.active_tasks, request.standby_tasks, request.warmup_tasks
    if active is None and standby is None and warmup is None:
        return None
    if active is None or standby is None or warmup is None:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, "send the active, standby and warm-up tasks together"
        )
    count = sum(len(ids.partitions) for ids in (*active, *standby, *warmup))
    _check_member_item_limit(count, TASKS_MAX, "tasks")
    return tasks_of(active, standby + warmup)


def _task_offsets(offsets: list[TaskOffset] | None) -> TaskOffsets | None:
    if offsets is None:
        return None
    _check_member_item_limit(len(offsets), TASKS_MAX, "task offsets")
    return {(task.subtopology_id, task.partition): task.offset for task in offsets}


def _check_member_item_limit(count: int, count_max: int, what: str) -> None:
    if count > count_max:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"a member may have at most {count_max} {what}"
        )


async def _respond(
    services: BrokerServices,
    context: RequestContext,
    request: StreamsGroupHeartbeatRequest,
    decided: asyncio.Future[StreamsHeartbeatResult],
) -> wire.StreamsGroupHeartbeatResponse:
    """Await the coordinator's decision, create the missing topics, and return the response."""
    try:
        result = await decided
    except ProtocolError as error:
        return fail(request, context.api_version, error.code, error.message)
    if result.missing_topics:
        if failure := await _create_missing_topics(services, context, result.missing_topics):
            statuses = dict(result.statuses)
            statuses[Status.MISSING_INTERNAL_TOPICS] += f"; {failure}"
            result = replace(result, statuses=statuses)
        else:
            # The topics were created, so ask for the next heartbeat soon.
            interval_ms = min(result.heartbeat_interval_ms, FAST_HEARTBEAT_INTERVAL_MS_MIN)
            result = replace(result, heartbeat_interval_ms=interval_ms)
    return _response(request.member_id, context.api_version, result)


def _unauthorized_topics(
    services: BrokerServices, context: RequestContext, missing: Sequence[StreamsInternalTopic]
) -> list[str]:
    may_create = PermissionChecker(services.authorizer, context.session, _CREATE_TOPIC_ACCESS)
    return [topic.name for topic in missing if not may_create.covers(topic.name)]


async def _create_missing_topics(
    services: BrokerServices, context: RequestContext, missing: Sequence[StreamsInternalTopic]
) -> str | None:
    """Create the missing topics, up to `CREATED_PARTITIONS_MAX`.

    Return why that failed, or None.
    """
    refused = _unauthorized_topics(services, context, missing)
    if not refused and not services.authorizer.allows_all:
        try:
            # Check the rights again with the controller's latest ACLs.
            await services.controller.catch_up.wait(ON_DEMAND_CATCH_UP_MS)
        except ProtocolError as error:
            return error.message
        refused = _unauthorized_topics(services, context, missing)
    if refused:
        return f"Unauthorized to CREATE on topics {abbreviated_list(refused)}."
    quota = MutationQuota(services.quotas, context.quota_client(), is_strict=True)
    policy = TopicPolicy(services, context.session)
    failure = None
    topics: list[NewTopic] = []
    partitions = 0
    for topic in missing:
        partitions += topic.partition_count
        if topics and partitions > CREATED_PARTITIONS_MAX:
            break
        factor, configs = topic.replication_factor or -1, dict(topic.configs)
        new_topic = NewTopic(topic.name, topic.partition_count, factor, configs=configs)
        try:
            policy.check_new_topic(new_topic)
        except ProtocolError as error:
            failure = f"{topic.name} was not created: {error.message}"
            break
        try:
            quota.charge(topic.name, topic.partition_count)
        except ProtocolError as error:
            failure = error.message
            break
        topics.append(new_topic)
    errors = await services.topic_creation.create_topics(
        services.controller, topics, context.client()
    )
    context.created_topics = tuple(topic.name for topic in topics if topic.name not in errors)
    for name, refusal in errors.items():
        quota.refund(name)
        if refusal.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            failure = f"{name} was not created: {refusal.message or refusal.code.name}"
    return failure


def _response(
    member_id: str, version: int, result: StreamsHeartbeatResult
) -> wire.StreamsGroupHeartbeatResponse:
    response = wire.StreamsGroupHeartbeatResponse(
        member_id=member_id,
        member_epoch=result.member_epoch,
        heartbeat_interval_ms=result.heartbeat_interval_ms,
        task_offset_interval_ms=_TASK_OFFSET_INTERVAL_MS if version >= 1 else 0,
        acceptable_recovery_lag_long=_ACCEPTABLE_RECOVERY_LAG,
        status=[
            wire.Status(int(status), detail)
            for status, detail in result.statuses.items()
            if version >= 1 or status is not Status.MISSING_CLIENT_TAGS
        ],
        topology_description_required=result.requests_topology_description,
        endpoint_information_epoch=result.endpoint_epoch,
    )
    if (tasks := result.assignment) is not None:
        response.active_tasks = [
            wire.TaskIds(*ids) for ids in task_ids_by_subtopology(tasks, ACTIVE_ROLE)
        ]
        response.standby_tasks = [
            wire.TaskIds(*ids) for ids in task_ids_by_subtopology(tasks, STANDBY_ROLE)
        ]
        response.warmup_tasks = []
    if result.endpoints is not None:
        response.partitions_by_user_endpoint = [
            _endpoint_partitions(row) for row in paced(result.endpoints)
        ]
    return response


def _endpoint_partitions(row: MemberEndpointPartitions) -> wire.EndpointToPartitions:
    return wire.EndpointToPartitions(
        wire.Endpoint(*row.endpoint),
        [wire.TopicPartition(*topic) for topic in row.active],
        [wire.TopicPartition(*topic) for topic in row.standby],
    )


def fail(
    request: StreamsGroupHeartbeatRequest, version: int, code: ErrorCode, message: str | None
) -> wire.StreamsGroupHeartbeatResponse:
    return wire.StreamsGroupHeartbeatResponse(error_code=int(code), error_message=message)


HANDLER = HandlerSpec(
    ApiKey.STREAMS_GROUP_HEARTBEAT,
    0,
    1,
    handle,
    fail,
    access=(
        RequiredAccess(Operation.READ, ResourceType.GROUP),
        _DESCRIBE_TOPIC_ACCESS,
        _CREATE_TOPIC_ACCESS,
    ),
    always_runs_in_time_slices=True,
)
