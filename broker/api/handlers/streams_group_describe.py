"""StreamsGroupDescribe (key 89), versions 0–1: the topology, members and tasks of streams groups.

1   the description of the topology (KIP-1331); the name of the assignor (KIP-1357)

A group that is named twice is described once, so that a small request cannot cause a huge response.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import authorized_operations
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.groups.streams.assignor import ASSIGNOR_NAME
from broker.coordinators.groups.streams.configuration import ConfiguredTopology
from broker.coordinators.groups.streams.description import unpack_description
from broker.coordinators.groups.streams.group import StreamsGroup
from broker.coordinators.groups.streams.requests import (
    DescribeStreamsGroupRequest,
)
from broker.coordinators.groups.streams.topology import (
    ACTIVE_ROLE,
    NO_TASKS,
    STANDBY_ROLE,
    StreamsInternalTopic,
    TaskOffsets,
    Tasks,
    task_ids_by_subtopology,
)
from broker.coordinators.runtime.responses import submit_each
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import streams_group_describe_response as wire
from ottla.protocol.messages import streams_group_topology_description_update_request as stored
from ottla.protocol.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

DESCRIPTION_NOT_STORED: Final = 1
DESCRIPTION_AVAILABLE: Final = 3
_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="All topics of the topology. Without this right, the group is not described.",
)


def handle(
    services: BrokerServices, context: RequestContext, request: StreamsGroupDescribeRequest
) -> Reply[wire.StreamsGroupDescribeResponse]:
    if not services.settings.groups.allows("streams"):
        return fail(request, context.api_version, ErrorCode.UNSUPPORTED_VERSION, None)
    group_ids = list(dict.fromkeys(paced(request.group_ids)))
    # Ask the coordinator about each group. `outcomes` yields each id with its result or error.
    outcomes = submit_each(group_ids, lambda i: services.groups.ask(DescribeStreamsGroupRequest(i)))
    return _respond(services, context, request, outcomes)


async def _respond(
    services: BrokerServices,
    context: RequestContext,
    request: StreamsGroupDescribeRequest,
    outcomes: AsyncIterator[tuple[str, tuple[StreamsGroup, ConfiguredTopology] | ProtocolError]],
) -> wire.StreamsGroupDescribeResponse:
    groups = []
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    async for group_id, outcome in outcomes:
        try:
            if isinstance(outcome, ProtocolError):
                raise outcome
            group, configuration = outcome
            for name in paced(group.topology.topics):
                may_describe.check(name)
        except ProtocolError as error:
            groups.append(_error_entry(group_id, error.code, error.message))
            continue
        described = _describe_group(group, configuration)
        if request.include_topology_description:
            described.topology_description_status = DESCRIPTION_NOT_STORED
            if group.description is not None:
                described.topology_description_status = DESCRIPTION_AVAILABLE
                described.topology_description = _topology_description(
                    unpack_description(group.description)
                )
        if request.include_authorized_operations:
            described.authorized_operations = authorized_operations(
                services.authorizer, context.session, ResourceType.GROUP, group_id
            )
        groups.append(described)
    return wire.StreamsGroupDescribeResponse(groups=groups)


def _describe_group(group: StreamsGroup, configuration: ConfiguredTopology) -> wire.DescribedGroup:
    parts = [
        wire.Subtopology(
            part.subtopology_id,
            list(part.sources),
            list(part.repartition_sinks),
            [_topic_info(topic, configuration) for topic in part.changelogs],
            [_topic_info(topic, configuration) for topic in part.repartition_sources],
        )
        for part in group.topology.subtopologies
    ]
    return wire.DescribedGroup(
        group_id=group.group_id,
        group_state=group.state.value,
        group_epoch=group.stored.group_epoch,
        assignment_epoch=group.assignment_epoch,
        topology=wire.Topology(group.topology.topology_epoch, parts),
        members=[_member(group, member_id) for member_id in paced(group.members)],
        assignor_name=ASSIGNOR_NAME,
    )


def _topic_info(topic: StreamsInternalTopic, configuration: ConfiguredTopology) -> wire.TopicInfo:
    """Describe a changelog or repartition topic, with its computed partition count if there is
    one.
    """
    count = configuration.partition_counts.get(topic.name, topic.partition_count)
    configs = [wire.KeyValue(*config) for config in topic.configs]
    return wire.TopicInfo(topic.name, count, topic.replication_factor, configs)


def _member(group: StreamsGroup, member_id: str) -> wire.Member:
    member, current = group.members[member_id], group.current(member_id)
    return wire.Member(
        member_id=member_id,
        member_epoch=current.member_epoch,
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        topology_epoch=member.topology_epoch,
        process_id=member.process_id,
        user_endpoint=None if member.endpoint is None else wire.Endpoint(*member.endpoint),
        client_tags=[wire.KeyValue(*tag) for tag in member.tags],
        task_offsets=_task_offsets(group.transient.task_offsets.get(member_id, {})),
        task_end_offsets=_task_offsets(group.transient.task_end_offsets.get(member_id, {})),
        assignment=_assignment(current.assigned),
        target_assignment=_assignment(group.targets.get(member_id, NO_TASKS)),
    )


def _task_offsets(offsets: TaskOffsets) -> list[wire.TaskOffset]:
    return [wire.TaskOffset(*task, offset) for task, offset in offsets.items()]


def _assignment(tasks: Tasks) -> wire.Assignment:
    return wire.Assignment(
        [wire.TaskIds(*ids) for ids in task_ids_by_subtopology(tasks, ACTIVE_ROLE)],
        [wire.TaskIds(*ids) for ids in task_ids_by_subtopology(tasks, STANDBY_ROLE)],
    )


def _topology_description(description: stored.TopologyDescription) -> wire.TopologyDescription:
    return wire.TopologyDescription(
        [
            wire.TopologyDescriptionSubtopology(
                part.subtopology_id, list(map(_topology_node, part.nodes))
            )
            for part in description.subtopologies
        ],
        [
            wire.TopologyDescriptionGlobalStore(
                _topology_node(store.source), _topology_node(store.processor)
            )
            for store in description.global_stores
        ],
    )


def _topology_node(node: stored.TopologyDescriptionNode) -> wire.TopologyDescriptionNode:
    return wire.TopologyDescriptionNode(
        node.name, node.node_type, node.source_topics, node.sink_topic, node.stores, node.successors
    )


def _error_entry(group_id: str, code: ErrorCode, message: str | None) -> wire.DescribedGroup:
    return wire.DescribedGroup(error_code=int(code), error_message=message, group_id=group_id)


def fail(
    request: StreamsGroupDescribeRequest, version: int, code: ErrorCode, message: str | None
) -> wire.StreamsGroupDescribeResponse:
    """Return a response with the same error for every group."""
    return wire.StreamsGroupDescribeResponse(
        groups=[_error_entry(group_id, code, message) for group_id in paced(request.group_ids)]
    )


HANDLER = HandlerSpec(
    ApiKey.STREAMS_GROUP_DESCRIBE,
    0,
    1,
    handle,
    fail,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.GROUP), _DESCRIBE_TOPIC_ACCESS),
    always_runs_in_time_slices=True,
)
