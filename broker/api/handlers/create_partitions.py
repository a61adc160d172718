"""CreatePartitions (key 37), versions 0–3: more partitions for existing topics (KIP-195).

3   THROTTLING_QUOTA_EXCEEDED (KIP-599)
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.quotas.client_quotas import MutationQuota
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller, clamp_client_timeout_ms, duplicate_names
from broker.control.requests import NewPartitions
from controller.decisions.bounds import check_item_count
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_partitions_request import CreatePartitionsRequest
from ottla.protocol.messages.create_partitions_response import (
    CreatePartitionsResponse,
    CreatePartitionsTopicResult,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_STRICT_QUOTA_VERSION: Final = 3


async def handle(
    services: BrokerServices, context: RequestContext, request: CreatePartitionsRequest
) -> CreatePartitionsResponse:
    check_item_count(request.topics, "topics")
    duplicates = duplicate_names(topic.name for topic in request.topics)
    results = [
        _result(name, ErrorCode.INVALID_REQUEST, "the request names the topic more than once")
        for name in sorted(duplicates)
    ]
    quota = MutationQuota(
        None if request.validate_only else services.quotas,
        context.quota_client(),
        is_strict=context.api_version >= _STRICT_QUOTA_VERSION,
    )
    new_partitions = []
    for topic in paced(request.topics):
        if topic.name in duplicates:
            continue
        existing_topic = services.metadata.state.topic_named(topic.name)
        try:
            quota.charge(
                topic.name,
                0 if existing_topic is None else topic.count - len(existing_topic.partitions),
            )
        except ProtocolError as error:
            results.append(_result(topic.name, error.code, error.message))
            continue
        assignments = topic.assignments
        new_partitions.append(
            NewPartitions(
                topic.name,
                topic.count,
                None
                if assignments is None
                else [tuple(assignment.broker_ids) for assignment in assignments],
            )
        )
    if new_partitions:
        timeout_ms = clamp_client_timeout_ms(request.timeout_ms)
        try:
            outcomes = await await_controller(
                services.controller.create_partitions(
                    new_partitions, validate_only=request.validate_only, timeout_ms=timeout_ms
                ),
                timeout_ms,
            )
        except ProtocolError as error:
            results += [_result(topic.name, error.code, error.message) for topic in new_partitions]
        else:
            results += [
                _result(created.name, created.code, created.message) for created in outcomes
            ]
    for result in results:
        if result.error_code:
            quota.refund(result.name)
    return CreatePartitionsResponse(quota.throttle_ms(), results)


def fail(
    request: CreatePartitionsRequest, version: int, code: ErrorCode, message: str | None
) -> CreatePartitionsResponse:
    """Return a response with the same error for every topic."""
    return CreatePartitionsResponse(
        results=[_result(topic.name, code, message) for topic in paced(request.topics)]
    )


def _result(name: str, code: ErrorCode, message: str | None) -> CreatePartitionsTopicResult:
    return CreatePartitionsTopicResult(name, int(code), message)


HANDLER = HandlerSpec(
    ApiKey.CREATE_PARTITIONS,
    0,
    3,
    handle,
    fail,
    access=(RequiredAccess(Operation.ALTER, ResourceType.TOPIC),),
    throttles_in_response=True,
)
