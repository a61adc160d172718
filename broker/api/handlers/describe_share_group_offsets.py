"""DescribeShareGroupOffsets (key 90), versions 0–1: the start offsets of share groups.

1   the lag (KIP-1226): the unfinished offsets below the high watermark

A partition without a start offset has -1 and no error, even if the group or the topic is unknown.
The lag is also -1 if the partition's leader does not respond. A group that the request names twice
is described once.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.replication.remote_ends import OffsetReport, TopicPartition, report_of
from broker.shares.state.interfaces import ShareState
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from ottla.protocol.messages.describe_share_group_offsets_response import (
    DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_FIRST_VERSION_WITH_LAG: Final = 1
_UNKNOWN_OFFSET: Final = -1
_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="A list of all topics omits the others.",
)


async def handle(
    services: BrokerServices, context: RequestContext, request: DescribeShareGroupOffsetsRequest
) -> DescribeShareGroupOffsetsResponse:
    groups = []
    for group_id, group in {
        requested.group_id: requested for requested in paced(request.groups)
    }.items():
        try:
            topics = await _describe_topics(services, context, group)
            groups.append(DescribeShareGroupOffsetsResponseGroup(group_id, topics))
        except ProtocolError as error:
            groups.append(_error_entry(group_id, error.code, error.message))
    return DescribeShareGroupOffsetsResponse(groups=groups)


async def _describe_topics(
    services: BrokerServices, context: RequestContext, group: DescribeShareGroupOffsetsRequestGroup
) -> list[DescribeShareGroupOffsetsResponseTopic]:
    """Return one group's offsets in the requested topics, or in all its topics if none are
    named.
    """
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    indexes_by_topic: dict[str, set[int]] = {}
    for requested in paced(group.topics or ()):
        indexes_by_topic.setdefault(requested.topic_name, set()).update(requested.partitions)

    def is_wanted(name: str, index: int) -> bool:
        return group.topics is None or index in indexes_by_topic.get(name, ())

    by_key = await services.share_groups.open().read_states(group.group_id, is_wanted)
    # `view.names` maps topic ids to names. `view.topics` maps names to (id, partition count).
    view = services.groups.topics_view()
    states = {
        (view.names[key.topic_id], key.index): state
        for key, state in paced(by_key.items())
        if key.topic_id in view.names
    }
    for name, index in states:
        indexes_by_topic.setdefault(name, set()).add(index)
    bounds = (
        await _start_offsets_and_watermarks(services, states)
        if context.api_version >= _FIRST_VERSION_WITH_LAG
        else {}
    )
    topics = []
    for name, indexes in indexes_by_topic.items():
        topic = DescribeShareGroupOffsetsResponseTopic(name, NIL_UUID, [])
        if may_describe.covers(name):
            topic.topic_id = view.topics[name][0] if name in view.topics else NIL_UUID
            topic.partitions = [
                _describe_partition(i, states.get((name, i)), bounds.get((name, i)))
                for i in paced(sorted(indexes))
            ]
        elif group.topics is not None:
            topic.partitions = [_unauthorized_partition(index) for index in paced(sorted(indexes))]
        else:
            continue
        topics.append(topic)
    return topics


async def _start_offsets_and_watermarks(
    services: BrokerServices, partitions: Iterable[TopicPartition]
) -> Mapping[TopicPartition, OffsetReport]:
    """Return each partition's log start offset and high watermark, as its leader reports them."""
    bounds, remote_partitions = {}, []
    for partition in paced(partitions):
        replica = services.replicas.maybe_partition(*partition)
        if replica is not None and replica.is_leader:
            bounds[partition] = report_of(replica)
        else:
            remote_partitions.append(partition)
    if services.remote_ends is not None:
        bounds.update(await services.remote_ends.ask(remote_partitions))
    return bounds


def _describe_partition(
    index: int, state: ShareState | None, bounds: OffsetReport | None
) -> DescribeShareGroupOffsetsResponsePartition:
    partition = DescribeShareGroupOffsetsResponsePartition(index, _UNKNOWN_OFFSET)
    if state is not None and state.start_offset is not None:
        partition.start_offset = state.start_offset
        partition.leader_epoch = state.leader_epoch or 0  # Kafka's value before the first read
        if bounds is not None:
            partition.lag = state.lag(bounds.start_offset, bounds.high_watermark, bounds.gaps)
    return partition


def _unauthorized_partition(index: int) -> DescribeShareGroupOffsetsResponsePartition:
    code = int(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    return DescribeShareGroupOffsetsResponsePartition(index, _UNKNOWN_OFFSET, error_code=code)


def _error_entry(
    group_id: str, code: ErrorCode, message: str | None
) -> DescribeShareGroupOffsetsResponseGroup:
    return DescribeShareGroupOffsetsResponseGroup(group_id, [], int(code), message)


def fail(
    request: DescribeShareGroupOffsetsRequest, version: int, code: ErrorCode, message: str | None
) -> DescribeShareGroupOffsetsResponse:
    """Return a response with the same error for every group."""
    return DescribeShareGroupOffsetsResponse(
        groups=[_error_entry(group.group_id, code, message) for group in paced(request.groups)]
    )


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
    0,
    1,
    handle,
    fail,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.GROUP), _DESCRIBE_TOPIC_ACCESS),
    always_runs_in_time_slices=True,
)
