"""`ShareStates` with the real machine, and a list in place of its log."""

from __future__ import annotations

import asyncio
from typing import Any

from broker.coordinators.runtime.machine import DecisionEffects, DecisionTime
from broker.shares.state.interfaces import SharePartitionKey
from broker.shares.state.machine import ShareCoordinatorMachine
from broker.shares.state.operations import Operation, OperationSubmitter, Outcome, complete_future
from broker.shares.state.records import Record


class MemoryShareStates(OperationSubmitter):
    """Its futures are done at once."""

    def __init__(self, updates_per_snapshot: int = 500) -> None:
        self._updates_per_snapshot = updates_per_snapshot
        self.log: list[tuple[bytes, bytes | None]] = []
        self.reload()

    def submit(self, operation: Operation) -> asyncio.Future[Any]:
        future = asyncio.get_running_loop().create_future()
        complete_future(future, self.execute(operation)[0])
        return future

    def execute(self, *operations: Operation) -> list[Outcome]:
        turn: DecisionEffects[Record] = DecisionEffects(DecisionTime(0, 0))
        outcomes = self.machine.execute(operations, turn)
        self._append(turn)
        return outcomes

    def rewrite(self, keys: list[SharePartitionKey]) -> None:
        turn: DecisionEffects[Record] = DecisionEffects(DecisionTime(0, 0))
        self.machine.rewrite(keys, turn)
        self._append(turn)

    def reload(self) -> None:
        self.machine = ShareCoordinatorMachine(self._updates_per_snapshot, lambda key: True)
        for key, value in self.log:
            record = self.machine.decode(key, value)
            assert record is not None
            self.machine.replay(record)

    def _append(self, turn: DecisionEffects[Record]) -> None:
        for record in turn.records:
            self.log.append(self.machine.encode(record))
            self.machine.replay(record)
