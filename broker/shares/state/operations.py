"""The five operations of the share coordinator as values that can be queued and sent.

A *share partition* is one partition as one share group (KIP-932) consumes it. The share coordinator
stores its delivery state. `ShareStates` in interfaces.py describes what each operation does.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, Final, NamedTuple, TypeAlias

from broker.shares.state.interfaces import DeliveryState, SharePartitionKey, ShareState, StateBatch
from ottla.core.errors import ProtocolError

OPERATIONS_PER_REQUEST_MAX: Final = 200
"""The most operations in one request to a coordinator, which decides them in one step."""
STATE_BATCHES_MAX: Final = 40_000
"""The most state batches of one share partition. A leader never has this many records in flight,
and a snapshot with this many batches still fits in 1 MB.
"""
_INT16_MAX: Final = 32_767


class OperationKind(IntEnum):
    """The kind of an operation. The numbers are the keys of Kafka's APIs."""

    INITIALIZE = 83
    READ = 84
    WRITE = 85
    DELETE = 86
    READ_SUMMARY = 87


class Operation(NamedTuple):
    kind: OperationKind
    key: SharePartitionKey
    state_epoch: int = 0
    leader_epoch: int = 0
    start_offset: int | None = None
    batches: tuple[StateBatch, ...] = ()

    def fault(self) -> str | None:
        """Return why the operation is invalid in any state; None if it is valid."""
        group_id, topic_id, index = self.key
        if not 0 < len(group_id.encode()) <= _INT16_MAX or len(topic_id) != 16:
            return "the group id or the topic id has an invalid length"
        if min(index, self.state_epoch, self.leader_epoch, self.start_offset or 0) < 0:
            return "the partition, an epoch or the start offset is negative"
        for first, last, state, count in self.batches:
            if not 0 <= first <= last or not 0 <= count <= _INT16_MAX:
                return f"offsets {first} to {last} with delivery count {count} are not a batch"
            if state == DeliveryState.ACQUIRED:
                return "the state ACQUIRED cannot be stored"
        return None


Outcome: TypeAlias = ShareState | ProtocolError | None


class OperationSubmitter(ABC):
    """Implements `ShareStates` with one method."""

    @abstractmethod
    def submit(self, operation: Operation) -> asyncio.Future[Any]:
        """Return a future of the operation's outcome."""

    def initialize(
        self, key: SharePartitionKey, state_epoch: int, start_offset: int | None
    ) -> asyncio.Future[None]:
        return self.submit(
            Operation(OperationKind.INITIALIZE, key, state_epoch, start_offset=start_offset)
        )

    def read(self, key: SharePartitionKey, leader_epoch: int) -> asyncio.Future[ShareState]:
        return self.submit(Operation(OperationKind.READ, key, leader_epoch=leader_epoch))

    def write(
        self,
        key: SharePartitionKey,
        state_epoch: int,
        leader_epoch: int,
        start_offset: int | None,
        batches: Sequence[StateBatch],
    ) -> asyncio.Future[None]:
        return self.submit(
            Operation(
                OperationKind.WRITE, key, state_epoch, leader_epoch, start_offset, tuple(batches)
            )
        )

    def read_summary(self, key: SharePartitionKey) -> asyncio.Future[ShareState | None]:
        return self.submit(Operation(OperationKind.READ_SUMMARY, key))

    def delete(self, key: SharePartitionKey) -> asyncio.Future[None]:
        return self.submit(Operation(OperationKind.DELETE, key))


def complete_future(future: asyncio.Future[Any], outcome: Outcome) -> None:
    """Complete the future of an operation, unless it is cancelled."""
    if future.done():
        return
    if isinstance(outcome, ProtocolError):
        future.set_exception(outcome)
    else:
        future.set_result(outcome)
