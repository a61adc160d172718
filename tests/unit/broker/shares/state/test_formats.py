from __future__ import annotations

import pytest

from broker.generated import shares_pb2 as pb
from broker.shares.state import records, wire
from broker.shares.state.interfaces import (
    DeliveryState,
    SharePartitionKey,
    ShareState,
    StateBatch,
    parse_key,
    state_partition,
)
from broker.shares.state.operations import OPERATIONS_PER_REQUEST_MAX, Operation, OperationKind
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from tests.support.shares.share_states import MemoryShareStates

KEY = SharePartitionKey("a:b", bytes(range(16)), 7)
BATCH = StateBatch(11, 12, DeliveryState.ACKNOWLEDGED, 3)
OPENING = (Operation(OperationKind.INITIALIZE, KEY), Operation(OperationKind.READ, KEY))


def test_a_key_has_the_partition_that_kafka_4_4_computes() -> None:
    assert parse_key("a:b:AAECAwQFBgcICQoLDA0ODw:7") == KEY
    assert state_partition(KEY, 50) == 2


@pytest.mark.parametrize("text", ["", "g", "g:t:0", " :{id}:0", "g:{id}:x"])
def test_a_malformed_key_is_refused(text: str) -> None:
    with pytest.raises(ProtocolError, match="INVALID_REQUEST"):
        parse_key(text.format(id="A" * 22))


@pytest.mark.parametrize(
    ("record", "key", "value"),
    [
        (
            records.Snapshot(KEY, 1, ShareState(2, 10, (BATCH,), 4), 99),
            "00000003613a62000102030405060708090a0b0c0d0e0f00000007",
            "0000000000010000000200000004000000000000000a000000000000006300000000000000630200"
            "0000000000000b000000000000000c0200030001000400000002",
        ),
        (
            records.Update(KEY, 1, 4, 10, 2, (BATCH,)),
            "00010003613a62000102030405060708090a0b0c0d0e0f00000007",
            "00000000000100000004000000000000000a02000000000000000b000000000000000c0200030001"
            "000400000002",
        ),
    ],
    ids=["snapshot", "update"],
)
def test_records_have_the_bytes_that_kafka_4_4_writes(
    record: records.Record, key: str, value: str
) -> None:
    stored = bytes.fromhex(key), bytes.fromhex(value)
    assert records.encode(record) == stored
    assert records.decode(*stored) == record
    assert records.decode(b"\0\x09", stored[1]) is None
    with pytest.raises(DecodeError):
        records.decode(stored[0], b"\0\x01" + stored[1][2:])


def test_a_snapshot_follows_the_configured_number_of_updates() -> None:
    states = MemoryShareStates(updates_per_snapshot=2)
    states.execute(*OPENING)
    for offset in range(6):
        states.execute(Operation(OperationKind.WRITE, KEY, start_offset=offset))
    assert [key[1] for key, _ in states.log] == [0, 1, 1, 0, 1, 1, 0]


@pytest.mark.parametrize(
    "operation",
    [
        Operation(OperationKind.INITIALIZE, KEY._replace(group_id="ü" * 20_000)),
        Operation(OperationKind.INITIALIZE, KEY._replace(topic_id=b"short")),
        Operation(OperationKind.WRITE, KEY, start_offset=-1),
        Operation(OperationKind.WRITE, KEY, batches=(BATCH._replace(last_offset=3),)),
        Operation(OperationKind.WRITE, KEY, batches=(BATCH._replace(delivery_count=2**15),)),
        Operation(OperationKind.WRITE, KEY, batches=(StateBatch(0, 0, DeliveryState.ACQUIRED, 1),)),
    ],
)
def test_an_invalid_operation_fails_alone(operation: Operation) -> None:
    states = MemoryShareStates()
    error = states.execute(*OPENING, operation)[-1]
    assert isinstance(error, ProtocolError)
    assert error.code is ErrorCode.INVALID_REQUEST
    assert states.machine.states == {KEY: ShareState(0, None, (), 0)}


@pytest.mark.parametrize(
    "operations",
    [
        [pb.Operation(kind=1)],
        [pb.Operation(kind=OperationKind.WRITE, batches=[1, 2, 0])],
        [pb.Operation(kind=OperationKind.WRITE, batches=[1, 2, 9, 1])],
        [pb.Operation(kind=OperationKind.READ)] * (OPERATIONS_PER_REQUEST_MAX + 1),
    ],
)
def test_a_malformed_request_is_refused(operations: list[pb.Operation]) -> None:
    with pytest.raises(ProtocolError, match="INVALID_REQUEST"):
        wire.decode_request(pb.StateRequest(operations=operations).SerializeToString())
