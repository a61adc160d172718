"""DeleteTopics (key 20), versions 1–6.

5   error messages; THROTTLING_QUOTA_EXCEEDED (KIP-599)
6   topics by id as well as by name (KIP-516)

Ottla can keep a deleted topic for a while, so that it can be undeleted. A name of the form NAME/ID
removes such a topic for good, and needs the right to delete NAME.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.quotas.client_quotas import MutationQuota
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.api.security.session import ANONYMOUS
from broker.control.commands import await_controller, clamp_client_timeout_ms, duplicate_names
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID, Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.extensions.deleted_topics import parse_deleted_name
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest
from ottla.protocol.messages.delete_topics_response import (
    DeletableTopicResult,
    DeleteTopicsResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from controller.metadata.state import TopicMetadata

_DELETION_DISABLED_VERSION: Final = 3
_STRICT_QUOTA_VERSION: Final = 5
_DELETE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DELETE,
    ResourceType.TOPIC,
    or_cluster_operation=Operation.DELETE,
    checked_by_handler=True,
)
_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    or_cluster_operation=Operation.DELETE,
    checked_by_handler=True,
    note="Enough to learn that a topic does not exist.",
)


async def handle(
    services: BrokerServices, context: RequestContext, request: DeleteTopicsRequest
) -> DeleteTopicsResponse:
    requested = _requested_topics(request, context.api_version)
    duplicates = duplicate_names(
        name if isinstance(name, str) else name.hex() for name in requested
    )
    results = []
    quota = MutationQuota(
        services.quotas,
        context.quota_client(),
        is_strict=context.api_version >= _STRICT_QUOTA_VERSION,
    )
    to_delete: list[str | Uuid] = []
    for name in paced(dict.fromkeys(paced(requested))):
        if (name if isinstance(name, str) else name.hex()) in duplicates:
            message = "the request names the topic more than once"
            results.append(_error_result(name, ErrorCode.INVALID_REQUEST, message))
            continue
        try:
            _check_access(services, context, name)
            quota.charge(name, _partition_count(services, name))
        except ProtocolError as error:
            results.append(_error_result(name, error.code, error.message))
        else:
            to_delete.append(name)
    if to_delete:
        timeout_ms = clamp_client_timeout_ms(request.timeout_ms)
        principal = context.session.principal
        deleted_by = "" if principal == ANONYMOUS else principal  # many clients share that name
        try:
            outcomes = await await_controller(
                services.controller.delete_topics(to_delete, timeout_ms, deleted_by), timeout_ms
            )
        except ProtocolError as error:
            for name in paced(to_delete):
                quota.refund(name)
                results.append(_error_result(name, error.code, error.message))
        else:
            for name, result in paced(zip(to_delete, outcomes, strict=True)):
                if result.code:
                    quota.refund(name)
                results.append(
                    DeletableTopicResult(
                        result.name or None, result.topic_id, int(result.code), result.message
                    )
                )
    if context.api_version < _DELETION_DISABLED_VERSION:
        for refused in paced(results):
            if refused.error_code == ErrorCode.TOPIC_DELETION_DISABLED:
                refused.error_code = int(ErrorCode.INVALID_REQUEST)
    return DeleteTopicsResponse(quota.throttle_ms(), results)


def _find_topic(services: BrokerServices, name: str | Uuid) -> TopicMetadata | None:
    state = services.metadata.state
    return state.topic_named(name) if isinstance(name, str) else state.topics.get(name)


def _check_access(services: BrokerServices, context: RequestContext, name: str | Uuid) -> None:
    """Raise TOPIC_AUTHORIZATION_FAILED if the client may not delete the topic.

    A topic that is missing from this broker's metadata may already exist on the controller.
    Deleting an unknown topic therefore needs the right too (SAFETY.md, rule 26). Without the right,
    the request is not forwarded. An unknown id then gets UNKNOWN_TOPIC_ID. An unknown name gets
    UNKNOWN_TOPIC_OR_PARTITION if the client may describe it.
    """
    may_delete = PermissionChecker(services.authorizer, context.session, _DELETE_TOPIC_ACCESS)
    if isinstance(name, str) and (deleted := parse_deleted_name(name)) is not None:
        may_delete.check(deleted[0])  # the controller checks that the id had this name
        return
    if isinstance(name, str):
        PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS).check(name)
    if (topic := _find_topic(services, name)) is not None:
        may_delete.check(topic.name)
    elif isinstance(name, str):
        if not may_delete.covers(name):
            raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"no topic '{shown(name)}'")
    elif not may_delete.has_all:
        raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_ID, "no topic has this id")


def _partition_count(services: BrokerServices, name: str | Uuid) -> int:
    topic = _find_topic(services, name)
    return 0 if topic is None else len(topic.partitions)


def fail(
    request: DeleteTopicsRequest, version: int, code: ErrorCode, message: str | None
) -> DeleteTopicsResponse:
    """Return a response with the same error for every topic."""
    return DeleteTopicsResponse(
        responses=[
            _error_result(name, code, message)
            for name in paced(_requested_topics(request, version))
        ]
    )


def _requested_topics(request: DeleteTopicsRequest, version: int) -> list[str | Uuid]:
    if version < 6:
        return list(request.topic_names)
    return [t.name if t.name is not None else t.topic_id for t in request.topics]


def _error_result(name: str | Uuid, code: ErrorCode, message: str | None) -> DeletableTopicResult:
    if isinstance(name, str):
        return DeletableTopicResult(name, NIL_UUID, int(code), message)
    return DeletableTopicResult(None, name, int(code), message)


HANDLER = HandlerSpec(
    ApiKey.DELETE_TOPICS,
    1,
    6,
    handle,
    fail,
    access=(_DELETE_TOPIC_ACCESS, _DESCRIBE_TOPIC_ACCESS),
    throttles_in_response=True,
)
