"""Builds the error responses that a test injects (request_faults.py).

Each API reports errors in different fields, and the code goes where clients expect it.

The failed part of a request never reaches its handler, and so changes nothing.
"""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, cast

from broker.api.handlers.services import BrokerServices
from broker.api.handlers.spec import (
    CloseConnection,
    EncodedResponse,
    HandlerSpec,
    Reply,
    RequestContext,
    Response,
)
from broker.api.network.refusals import add_refusals_to_response, error_response
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.entities import Entity, EntityType, entities, split
from ottla.protocol.message import Message
from ottla.protocol.messages.describe_log_dirs_response import DescribeLogDirsResult
from ottla.protocol.messages.metadata_response import MetadataResponse

TOPIC_ENTITIES: Final = (EntityType.TOPIC_NAME, EntityType.TOPIC_ID)
INJECTED_ERROR_MESSAGE: Final = "a test injected this error"
PER_TOPIC_ERROR_APIS: Final = frozenset(
    {
        ApiKey.PRODUCE,
        ApiKey.LIST_OFFSETS,
        ApiKey.OFFSET_COMMIT,
        ApiKey.TXN_OFFSET_COMMIT,
        ApiKey.OFFSET_FOR_LEADER_EPOCH,
        ApiKey.CREATE_TOPICS,
        ApiKey.DELETE_TOPICS,
        ApiKey.CREATE_PARTITIONS,
        ApiKey.DELETE_RECORDS,
        ApiKey.DESCRIBE_PRODUCERS,
    }
)
"""In these APIs, as in Fetch and Metadata, one topic can fail while the others are served."""
_FETCH_SESSION_ERRORS: Final = frozenset(
    {
        ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ErrorCode.INVALID_FETCH_SESSION_EPOCH,
        ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    }
)


@dataclass(frozen=True, slots=True)
class InterceptedRequest:
    """A request on its way to its handler, as the faults of a test see it.

    The records in `body` are borrowed until dispatch returns."""

    spec: HandlerSpec
    services: BrokerServices
    context: RequestContext
    body: Any

    @property
    def version(self) -> int:
        return self.context.api_version

    @property
    def expects_response(self) -> bool:
        return self.spec.api_key is not ApiKey.PRODUCE or self.body.acks != 0

    def handle(self) -> Reply[Response]:
        return self.spec.handle(self.services, self.context, self.body)

    def error_response(self, code: ErrorCode, message: str | None) -> Message:
        return error_response(self.spec, self.body, self.version, code, message)

    def topics(self, only: str | None) -> set[Entity]:
        """Return the names and ids of the request's topics, or just those of the topic `only`."""
        key, body, topic_ids = self.spec.api_key, self.body, self.services.metadata.state.topic_ids
        named = entities(body, self.version)
        topics = {topic for kind in TOPIC_ENTITIES for topic in named.get(kind, ())}
        if key is ApiKey.FETCH and body.session_epoch > 0:
            topics.update(self.services.fetch_sessions.topics(body.session_id))
        elif key is ApiKey.METADATA and (body.topics is None or not (self.version or body.topics)):
            topics.update(topic_ids)
        return topics if only is None else topics & {only, topic_ids.get(only)}


def failing_handler(
    request: InterceptedRequest, code: ErrorCode, topic: str | None
) -> Callable[[], Reply[Response]] | None:
    """Return a function that serves `request` with the error, in place of the handler.

    Returns None if the request does not concern `topic`, or if its response has no place for an
    error.
    """
    key, topics = request.spec.api_key, request.topics(topic)
    if topic is not None and not topics:
        return None
    if key is ApiKey.FETCH and code not in _FETCH_SESSION_ERRORS:
        return partial(_fail_fetch, request, code, topics) if topics else None
    if key is ApiKey.METADATA and code is not ErrorCode.REBOOTSTRAP_REQUIRED:
        return partial(_fail_metadata, request, code, topics) if topics else None
    if key in PER_TOPIC_ERROR_APIS:
        return partial(_fail_topics, request, code, topics) if topics else None
    if code is ErrorCode.UNSUPPORTED_VERSION and request.spec.refuse is not None:
        return partial(EncodedResponse, request.spec.refuse(memoryview(b""), request.version))
    sasl = request.context.session.sasl
    if sasl is not None and sasl.expects_bare_token:
        return _close_connection
    response: Any = request.error_response(code, INJECTED_ERROR_MESSAGE)
    if key is ApiKey.DESCRIBE_LOG_DIRS and request.version < 3:
        folders = request.services.replicas.log_manager.directories
        response.results = [
            DescribeLogDirsResult(int(code), directory.path) for directory in folders
        ]
    # Encode and decode the response, because this version may lack the field with the error.
    received = type(response).decode(response.encode(request.version), request.version)
    return (lambda: response) if _has_nonzero_error_code(received) else None


def _close_connection() -> Response:
    raise CloseConnection(INJECTED_ERROR_MESSAGE)


def _has_nonzero_error_code(part: Any) -> bool:
    """Return whether a response has an error code other than 0, at any depth."""
    if isinstance(part, list):
        return any(map(_has_nonzero_error_code, part))
    if not dataclasses.is_dataclass(part):
        return False
    values = ((field.name, getattr(part, field.name)) for field in dataclasses.fields(part))
    return any(
        v if name.endswith("error_code") else _has_nonzero_error_code(v) for name, v in values
    )


def _fail_topics(
    request: InterceptedRequest, code: ErrorCode, topics: set[Entity]
) -> Reply[Response]:
    """Respond with the error for `topics`, and let the handler serve the request's other topics."""
    rest, failed = split(request.body, request.version, TOPIC_ENTITIES, lambda t: t not in topics)
    if request.spec.api_key is ApiKey.PRODUCE:
        for part in failed:
            _note_refused_batches(replace(request, body=part), code)
    # Serve the other topics first, because with acks=0 an error closes the connection.
    result = None if rest is None else replace(request, body=rest).handle()
    request.services.errors.note(request.spec.api_key, code)
    errors = [
        replace(request, body=part).error_response(code, INJECTED_ERROR_MESSAGE) for part in failed
    ]
    return add_refusals_to_response(errors.pop(0) if rest is None else result, errors)


def _note_refused_batches(request: InterceptedRequest, code: ErrorCode) -> None:
    """Record the request's batches as refused.

    Otherwise a new producer's second batch could be accepted before the retry of its failed first
    batch, and the records would be out of order.
    """
    refused, now_ms = request.services.refused_batches, request.services.clock.now_ms()
    for topic in request.body.topic_data:
        for data in topic.partition_data:
            refused.note(topic.name or topic.topic_id, data.index, data.records, code, now_ms)


def _fail_fetch(
    request: InterceptedRequest, code: ErrorCode, topics: set[Entity]
) -> Reply[Response]:
    """Fail `topics` in a Fetch. The handler runs, so that the fetch session stays valid."""
    services = copy.copy(request.services)
    services.replicas = cast(Any, _FailingReplicas(request, code, topics))
    return replace(request, services=services).handle()


class _FailingReplicas:
    """Stands in for the replica manager, and raises the injected error for the failing topics."""

    def __init__(self, request: InterceptedRequest, code: ErrorCode, topics: set[Entity]) -> None:
        self._replicas = request.services.replicas
        self._code = code
        self._topics = topics

    def partition(self, topic: str, index: int) -> object:
        self._check(topic)
        return self._replicas.partition(topic, index)

    def partition_by_id(self, topic_id: Uuid, index: int) -> object:
        self._check(topic_id)
        return self._replicas.partition_by_id(topic_id, index)

    def _check(self, topic: Entity) -> None:
        if topic in self._topics:
            raise ProtocolError(self._code, INJECTED_ERROR_MESSAGE)


async def _fail_metadata(
    request: InterceptedRequest, code: ErrorCode, topics: set[Entity]
) -> Response:
    """Fail `topics` in a Metadata response.

    The handler runs, because clients discard a response without brokers.
    """
    body = replace(request.body, allow_auto_topic_creation=False)
    result = replace(request, body=body).handle()
    if isinstance(result, Awaitable):
        result = await result
    assert result is not None
    encoded = bytearray()
    # Change only a copy, because other requests share `result`.
    result.encode_into(encoded, request.version)
    response = MetadataResponse.decode(bytes(encoded), request.version)
    for topic in response.topics:
        if topic.name in topics or topic.topic_id in topics:
            topic.error_code, topic.partitions = int(code), []
    return response
