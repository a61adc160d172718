"""DescribeProducers (key 61), version 0: the producers of this broker's replicas (KIP-664).

Followers respond too: `kafka-transactions find-hanging` asks one broker about all its replicas.

The response has the first offset of each producer's open transaction. If no coordinator has a
record of that transaction, the transaction is *hanging*. An administrator can end it with
WriteTxnMarkers.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_producers_request import DescribeProducersRequest
from ottla.protocol.messages.describe_producers_response import (
    DescribeProducersResponse,
    PartitionResponse,
    ProducerState,
    TopicResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: DescribeProducersRequest
) -> DescribeProducersResponse:
    return _response(request, partial(_describe, services))


def _describe(services: BrokerServices, topic: str, index: int) -> PartitionResponse:
    try:
        producers = services.replicas.partition(topic, index).usable_log.producers
    except ProtocolError as error:
        return PartitionResponse(index, int(error.code), error.message)
    return PartitionResponse(
        index,
        active_producers=[
            ProducerState(
                producer_id,
                producer.producer_epoch,
                producer.last_sequence,
                producer.batches[-1].timestamp if producer.batches else -1,
                producer.coordinator_epoch,
                -1
                if producer.transaction_first_offset is None
                else producer.transaction_first_offset,
            )
            for producer_id, producer in paced(dict(producers.items()).items())
        ],
    )


def fail(
    request: DescribeProducersRequest, version: int, code: ErrorCode, message: str | None
) -> DescribeProducersResponse:
    """Return a response with the same error for every partition."""
    return _response(request, lambda _, index: PartitionResponse(index, int(code), message))


def _response(
    request: DescribeProducersRequest, result: Callable[[str, int], PartitionResponse]
) -> DescribeProducersResponse:
    return DescribeProducersResponse(
        topics=[
            TopicResponse(
                topic.name, [result(topic.name, index) for index in paced(topic.partition_indexes)]
            )
            for topic in request.topics
        ]
    )


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_PRODUCERS,
    0,
    0,
    handle,
    fail,
    access=(RequiredAccess(Operation.READ, ResourceType.TOPIC),),
    always_runs_in_time_slices=True,
)
