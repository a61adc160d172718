"""OffsetFetch (key 9), versions 1–10.

2   null topics: everything that the group has committed; an error for the whole group
5   leader epochs (KIP-320)
7   require_stable (KIP-447): UNSTABLE_OFFSET_COMMIT while an open transaction may change an offset
8   many groups at once (KIP-709)
9   member id and epoch (KIP-848), which only a group of the consumer protocol checks
10  topics by id

A partition without a committed offset has offset -1 and no error. The same holds if the offset was
committed for a deleted topic of the same name.

librdkafka does not retry after some errors of a group. Its response therefore also has an error for
each partition, which does make it retry (`_make_librdkafka_retry`).
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from typing import Final

from broker.api.handlers.librdkafka import OFFSET_STORED, is_librdkafka
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.groups.requests import FetchedOffset, FetchRequest
from broker.coordinators.runtime.responses import respond_when_done, submit_each
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID, Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.offset_fetch_request import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)
from ottla.protocol.messages.offset_fetch_response import (
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_MULTI_GROUP_VERSION: Final = 8
_TOPIC_ID_VERSION: Final = 10
_NO_OFFSET: Final = -1
_TRANSIENT_CODES: Final = (ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="A list of all topics omits the others.",
)


def handle(
    services: BrokerServices, context: RequestContext, request: OffsetFetchRequest
) -> Reply[OffsetFetchResponse]:
    version = context.api_version
    groups = _groups(request, version)
    require_stable = request.require_stable
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    for group in groups:
        _resolve_topic_names(services, version, group)
    if len(groups) == 1:
        group = groups[0]

        def respond(entry: OffsetFetchResponseGroup) -> OffsetFetchResponse:
            if entry.error_code:
                services.errors.on_error(ApiKey.OFFSET_FETCH, entry.error_code, group.group_id)
            if version >= 2 and is_librdkafka(context.session):
                _make_librdkafka_retry(group, entry)
            return _response(version, [entry])

        return respond_when_done(
            _fetch(services, group),
            lambda fetched: respond(
                _group_entry(services, version, group, fetched, require_stable, may_describe)
            ),
            lambda code, _: respond(_error_entry(group, version, code)),
        )
    # Ask the coordinator about each group. `outcomes` yields each with its result or error.
    outcomes = submit_each(groups, partial(_fetch, services))
    return _respond_for_all_groups(services, version, outcomes, require_stable, may_describe)


async def _respond_for_all_groups(
    services: BrokerServices,
    version: int,
    outcomes: AsyncIterator[tuple[OffsetFetchRequestGroup, list[FetchedOffset] | ProtocolError]],
    require_stable: bool,
    may_describe: PermissionChecker,
) -> OffsetFetchResponse:
    entries = []
    async for group, result in outcomes:
        if isinstance(result, ProtocolError):
            services.errors.on_error(ApiKey.OFFSET_FETCH, result.code, group.group_id)
            entries.append(_error_entry(group, version, result.code))
        else:
            entries.append(
                _group_entry(services, version, group, result, require_stable, may_describe)
            )
    return _response(version, entries)


def _groups(request: OffsetFetchRequest, version: int) -> list[OffsetFetchRequestGroup]:
    """Return the groups of the request, in the form of version 8 and later."""
    if version >= _MULTI_GROUP_VERSION:
        return request.groups
    topics = None
    if request.topics is not None:
        topics = [
            OffsetFetchRequestTopics(name=topic.name, partition_indexes=topic.partition_indexes)
            for topic in paced(request.topics)
        ]
    return [OffsetFetchRequestGroup(group_id=request.group_id, topics=topics)]


def _fetch(
    services: BrokerServices, group: OffsetFetchRequestGroup
) -> asyncio.Future[list[FetchedOffset]]:
    topics = None
    if group.topics is not None:
        topics = tuple(
            (topic.name, tuple(topic.partition_indexes)) for topic in paced(group.topics)
        )
    return services.groups.fetch(
        FetchRequest(group.group_id, topics, group.member_id, group.member_epoch)
    )


def _resolve_topic_names(
    services: BrokerServices, version: int, group: OffsetFetchRequestGroup
) -> None:
    """Write the names of topic ids into the request. An unknown id keeps its empty name.

    Each id is resolved only once, because the metadata may change while the request waits for the
    coordinator. A second look-up could then skip the check of a right, or report "no offset" for a
    topic that was never asked for.
    """
    if version >= _TOPIC_ID_VERSION:
        for requested in group.topics or ():
            if (topic := services.metadata.state.topics.get(requested.topic_id)) is not None:
                requested.name = topic.name


def _group_entry(
    services: BrokerServices,
    version: int,
    group: OffsetFetchRequestGroup,
    fetched: list[FetchedOffset],
    require_stable: bool,
    may_describe: PermissionChecker,
) -> OffsetFetchResponseGroup:
    """Return one group's entry.

    `fetched` has one item for each requested partition, in their order.
    """
    partitions = [_partition_entry(services, offset, require_stable) for offset in paced(fetched)]
    if group.topics is None:
        return _all_topics_entry(services, version, group, fetched, partitions, may_describe)
    topics: list[OffsetFetchResponseTopics] = []
    refused: list[OffsetFetchResponseTopics] = []  # these topics come last, as in Kafka
    remaining = iter(partitions)
    for requested in paced(group.topics):
        name = None if version >= _TOPIC_ID_VERSION and not requested.name else requested.name
        entries = [next(remaining) for _ in requested.partition_indexes]
        is_refused = name is None or not may_describe.covers(name)
        if is_refused:
            code = (
                ErrorCode.UNKNOWN_TOPIC_ID if name is None else ErrorCode.TOPIC_AUTHORIZATION_FAILED
            )
            entries = [
                OffsetFetchResponsePartitions(index, _NO_OFFSET, -1, "", int(code))
                for index in paced(requested.partition_indexes)
            ]
        entry = OffsetFetchResponseTopics(requested.name, requested.topic_id, entries)
        (refused if is_refused else topics).append(entry)
    return OffsetFetchResponseGroup(group.group_id, topics + refused)


def _all_topics_entry(
    services: BrokerServices,
    version: int,
    group: OffsetFetchRequestGroup,
    fetched: list[FetchedOffset],
    partitions: list[OffsetFetchResponsePartitions],
    may_describe: PermissionChecker,
) -> OffsetFetchResponseGroup:
    """Return all topics of the group.

    Version 10 and later have no names, so they return only the topics that have an id.
    """
    topics: dict[str, OffsetFetchResponseTopics] = {}
    topic_ids = services.metadata.state.topic_ids
    for offset, partition in paced(zip(fetched, partitions, strict=True)):
        if not may_describe.covers(offset.topic):
            continue
        topic_id: Uuid = NIL_UUID
        if version >= _TOPIC_ID_VERSION:
            if offset.topic not in topic_ids:
                continue
            topic_id = topic_ids[offset.topic]
        if partition.committed_offset == _NO_OFFSET and not partition.error_code:
            continue
        topic = topics.get(offset.topic)
        if topic is None:
            topic = topics[offset.topic] = OffsetFetchResponseTopics(offset.topic, topic_id, [])
        topic.partitions.append(partition)
    return OffsetFetchResponseGroup(group.group_id, list(topics.values()))


def _partition_entry(
    services: BrokerServices, fetched: FetchedOffset, require_stable: bool
) -> OffsetFetchResponsePartitions:
    committed = fetched.committed
    if require_stable and fetched.is_unstable:
        code = int(ErrorCode.UNSTABLE_OFFSET_COMMIT)
        return OffsetFetchResponsePartitions(fetched.partition, _NO_OFFSET, -1, "", code)
    # An offset is not current if it was committed for a deleted topic of the same name.
    if committed is None or not services.groups.is_current(fetched):
        return OffsetFetchResponsePartitions(fetched.partition, _NO_OFFSET, -1, "", 0)
    return OffsetFetchResponsePartitions(
        fetched.partition, committed.offset, committed.leader_epoch, committed.metadata, 0
    )


def _error_entry(
    group: OffsetFetchRequestGroup, version: int, code: ErrorCode
) -> OffsetFetchResponseGroup:
    """Return the error entry of a group.

    In version 1, only partitions can have the error. Later versions omit the partitions.

    Java's consumers before 3.9 do not expect COORDINATOR_NOT_AVAILABLE here, and raise it from
    poll(). NOT_COORDINATOR makes them retry.
    """
    if code is ErrorCode.COORDINATOR_NOT_AVAILABLE:
        code = ErrorCode.NOT_COORDINATOR
    if version >= 2 or group.topics is None:
        return OffsetFetchResponseGroup(group.group_id, [], int(code))
    return OffsetFetchResponseGroup(group.group_id, _topics_with_error(group, int(code)), int(code))


def _topics_with_error(
    group: OffsetFetchRequestGroup, code: int
) -> list[OffsetFetchResponseTopics]:
    return [
        OffsetFetchResponseTopics(
            requested.name,
            requested.topic_id,
            [
                OffsetFetchResponsePartitions(index, _NO_OFFSET, -1, "", code)
                for index in paced(requested.partition_indexes)
            ],
        )
        for requested in paced(group.topics or ())
    ]


def _make_librdkafka_retry(group: OffsetFetchRequestGroup, entry: OffsetFetchResponseGroup) -> None:
    """Change the response so that librdkafka asks again for each offset that it has not received.

    After NOT_COORDINATOR, librdkafka finds the new coordinator but does not repeat the request, and
    never reads these partitions (its issue 5586). It does repeat it if a partition has
    UNSTABLE_OFFSET_COMMIT. The response therefore has both errors.

    If its assignment has changed meanwhile, librdkafka ignores the partition's error and uses the
    offset in the response. With the offset -1, it would apply auto.offset.reset, and skip or repeat
    records. The response therefore has `OFFSET_STORED`, which makes librdkafka ask the coordinator
    again.
    """
    unstable = int(ErrorCode.UNSTABLE_OFFSET_COMMIT)
    if entry.error_code in _TRANSIENT_CODES:
        entry.topics = _topics_with_error(group, unstable)
    for topic in entry.topics:
        for partition in paced(topic.partitions):
            if partition.error_code == unstable:
                partition.committed_offset = OFFSET_STORED


def _response(version: int, groups: list[OffsetFetchResponseGroup]) -> OffsetFetchResponse:
    if version >= _MULTI_GROUP_VERSION:
        return OffsetFetchResponse(groups=groups)
    group = groups[0]
    return OffsetFetchResponse(
        topics=[
            OffsetFetchResponseTopic(
                topic.name,
                [
                    OffsetFetchResponsePartition(
                        partition.partition_index,
                        partition.committed_offset,
                        partition.committed_leader_epoch,
                        partition.metadata,
                        partition.error_code,
                    )
                    for partition in paced(topic.partitions)
                ],
            )
            for topic in group.topics
        ],
        error_code=group.error_code,
    )


def fail(
    request: OffsetFetchRequest, version: int, code: ErrorCode, message: str | None
) -> OffsetFetchResponse:
    """Return a response with the same error for every group."""
    return _response(
        version, [_error_entry(group, version, code) for group in paced(_groups(request, version))]
    )


HANDLER = HandlerSpec(
    ApiKey.OFFSET_FETCH,
    1,
    10,
    handle,
    fail,
    access=(
        RequiredAccess(Operation.DESCRIBE, ResourceType.GROUP),
        _DESCRIBE_TOPIC_ACCESS,
    ),
    always_runs_in_time_slices=True,
)
