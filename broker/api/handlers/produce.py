"""Produce (key 0), versions 0–13.

ApiVersions reports versions 0 to 2, since librdkafka chooses record formats by them (KAFKA-18659).
Requests of these versions are refused with UNSUPPORTED_VERSION, because their record formats are
not supported.

    3   transactional id
    5   log start offset in the response
    8   record errors, and an error message (KIP-467)
    9   compact encoding
    10  the current leader, if this broker does not lead the partition (KIP-951)
    11  TRANSACTION_ABORTABLE (KIP-890)
    12  a transaction's first batch adds its partition to the transaction (KIP-890)
    13  topic ids instead of names (KIP-516)

All batches are appended before the connection serves its next request, so that a producer's batches
stay in order (produce_batches.py). With acks=0 there is no response. An error then closes the
connection, so that the client notices.

Most requests take a fast path that decodes them without this handler (network/direct_produce.py).
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.produce_batches import (
    WRITE_TOPIC_ACCESS,
    Batch,
    PendingProduce,
    error_result,
)
from broker.api.handlers.spec import CloseConnection, HandlerSpec, Reply, RequestContext
from broker.api.quotas.table import QuotaKind
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_request import ProduceRequest
from ottla.protocol.messages.produce_response import ProduceResponse, TopicProduceResponse
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_FIRST_SERVED_VERSION: Final = 3


def handle(
    services: BrokerServices, context: RequestContext, request: ProduceRequest
) -> Reply[ProduceResponse | None]:
    version, topics = context.api_version, request.topic_data
    if (refusal := _request_error(version, request)) is not None:
        return fail(request, version, refusal.code, refusal.message)
    existing_topics = services.metadata.state.topics
    unknown_ids = {
        topic.topic_id for topic in paced(topics) if topic.topic_id not in existing_topics
    }
    batches = [
        Batch(topic.topic_id if version >= 13 else topic.name, data.index, data.records)
        for topic in topics
        for data in paced(topic.partition_data)
    ]
    produce = PendingProduce(
        services,
        context.session,
        version,
        request.transactional_id,
        request.acks,
        request.timeout_ms,
        batches,
    )
    produce.unknown_ids = unknown_ids
    # If a batch has to wait, the rest is appended in steps between which other tasks run.
    return (
        produce.reply()
        if produce.try_append_without_waiting()
        else produce.append_rest_cooperatively()
    )


def fail(
    request: ProduceRequest, version: int, code: ErrorCode, message: str | None
) -> ProduceResponse:
    """Return a response with the same error for every partition of the request.

    Raises CloseConnection if the client expects no response, since it then learns of errors in no
    other way.
    """
    if request.acks == 0:
        raise CloseConnection(f"Produce with acks=0 failed with {code.name}: {message or ''}")
    topics = []
    for topic in request.topic_data:
        results = [
            error_result(data.index, code, message, version) for data in paced(topic.partition_data)
        ]
        topics.append(TopicProduceResponse(topic.name, topic.topic_id, results))
    return ProduceResponse(topics)


def _request_error(version: int, request: ProduceRequest) -> ProtocolError | None:
    """Return the error if the request as a whole cannot be served, or None."""
    if version < _FIRST_SERVED_VERSION:
        return ProtocolError(
            ErrorCode.UNSUPPORTED_VERSION, "record formats 0 and 1 are not supported"
        )
    if not -1 <= request.acks <= 1:
        return ProtocolError(ErrorCode.INVALID_REQUIRED_ACKS, "acks must be 0, 1 or -1 (all)")
    if request.transactional_id is not None and request.acks != -1:
        return ProtocolError(ErrorCode.INVALID_REQUIRED_ACKS, "a transaction needs acks=-1 (all)")
    return None


HANDLER = HandlerSpec(
    ApiKey.PRODUCE,
    0,
    13,
    handle,
    fail,
    access=(
        RequiredAccess(
            Operation.WRITE,
            ResourceType.TRANSACTIONAL_ID,
            note="Producers with a transactional id.",
        ),
        WRITE_TOPIC_ACCESS,
    ),
    borrows_receive_buffer=True,
    quota=QuotaKind.PRODUCE,
)
