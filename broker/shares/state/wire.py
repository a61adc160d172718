"""Encodes requests to another broker's share coordinator, and the responses (proto/shares.proto).

A request has several operations on the delivery state of share groups (operations.py). The response
has one *outcome* for each: a state, an error, or nothing.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

from google.protobuf.message import DecodeError as ProtobufDecodeError

from broker.generated import shares_pb2 as pb
from broker.rpc.links import protocol_error_from_reply
from broker.shares.state.interfaces import DeliveryState, SharePartitionKey, ShareState, StateBatch
from broker.shares.state.operations import (
    OPERATIONS_PER_REQUEST_MAX,
    STATE_BATCHES_MAX,
    Operation,
    OperationKind,
    Outcome,
)
from ottla.core.errors import ErrorCode, ProtocolError


def encode_request(
    index: int, operations: Sequence[Operation], coordinator_epoch: int | None = None
) -> bytes:
    request = pb.StateRequest(partition=index, coordinator_epoch=coordinator_epoch)
    for operation in operations:
        request.operations.add(
            kind=operation.kind,
            group_id=operation.key.group_id,
            topic_id=operation.key.topic_id,
            partition=operation.key.index,
            state_epoch=operation.state_epoch,
            leader_epoch=operation.leader_epoch,
            start_offset=operation.start_offset,
            batches=chain.from_iterable(operation.batches),
        )
    return request.SerializeToString()


def decode_request(data: bytes) -> tuple[int, list[Operation], int | None]:
    """Decode what `encode_request` returned. Raises INVALID_REQUEST if damaged or too large."""
    try:
        request = pb.StateRequest.FromString(data)
        if len(request.operations) > OPERATIONS_PER_REQUEST_MAX:
            raise ValueError(f"more than {OPERATIONS_PER_REQUEST_MAX} operations")
        number_count = sum(len(operation.batches) for operation in request.operations)
        if number_count > len(StateBatch._fields) * STATE_BATCHES_MAX:  # one number for each field
            raise ValueError(f"more than {STATE_BATCHES_MAX} batches")
        operations = [
            Operation(
                OperationKind(message.kind),
                SharePartitionKey(message.group_id, message.topic_id, message.partition),
                message.state_epoch,
                message.leader_epoch,
                message.start_offset if message.HasField("start_offset") else None,
                _decode_batches(message.batches),
            )
            for message in request.operations
        ]
    except (ProtobufDecodeError, ValueError) as error:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"an invalid request to the share coordinator: {error}"
        ) from error
    has_epoch = request.HasField("coordinator_epoch")
    return request.partition, operations, request.coordinator_epoch if has_epoch else None


def encode_response(outcomes: Sequence[Outcome]) -> bytes:
    response = pb.StateResponse()
    for outcome in outcomes:
        if outcome is None:
            response.outcomes.add()
        elif isinstance(outcome, ProtocolError):
            response.outcomes.add(error_code=outcome.code, error_message=outcome.message)
        else:
            state = pb.State(
                state_epoch=outcome.state_epoch,
                leader_epoch=outcome.leader_epoch,
                start_offset=outcome.start_offset,
                batches=chain.from_iterable(outcome.batches),
            )
            response.outcomes.add(state=state)
    return response.SerializeToString()


def decode_response(data: bytes, count: int) -> list[Outcome]:
    """Decode a response. Raises UNKNOWN_SERVER_ERROR unless it has `count` valid outcomes."""
    try:
        outcomes = pb.StateResponse.FromString(data).outcomes
        if len(outcomes) != count:
            raise ValueError(f"{len(outcomes)} outcomes for {count} operations")
        return [_decode_outcome(outcome) for outcome in outcomes]
    except (ProtobufDecodeError, ValueError) as error:
        raise ProtocolError(
            ErrorCode.UNKNOWN_SERVER_ERROR, f"an invalid response of the share coordinator: {error}"
        ) from error


def _decode_outcome(message: pb.Outcome) -> Outcome:
    if message.error_code:
        return protocol_error_from_reply(message.error_code, message.error_message)
    if not message.HasField("state"):
        return None
    state = message.state
    return ShareState(
        state.state_epoch,
        state.start_offset if state.HasField("start_offset") else None,
        _decode_batches(state.batches),
        state.leader_epoch if state.HasField("leader_epoch") else None,
    )


def _decode_batches(numbers: Sequence[int]) -> tuple[StateBatch, ...]:
    """Decode state batches from a flat list with four numbers for each batch."""
    values = iter(numbers[:])
    return tuple(
        StateBatch(first, last, DeliveryState(state), count)
        for first, last, state, count in zip(values, values, values, values, strict=True)
    )
