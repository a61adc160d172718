"""Drives a TransactionStateMachine as the runtime does: decide, encode, decode, replay, all at
once.
"""

from __future__ import annotations

from typing import Any

from broker.coordinators.runtime.machine import DecisionEffects, DecisionTime
from broker.coordinators.transactions.interfaces import TopicPartition
from broker.coordinators.transactions.machine import TransactionStateMachine
from broker.coordinators.transactions.records import (
    TRANSACTION_VERSION_0,
    TRANSACTION_VERSION_2,
    Record,
    StoredTransaction,
)
from broker.coordinators.transactions.requests import (
    AddPartitionsRequest,
    EndTransactionRequest,
    InitProducerRequest,
    PreparedTransaction,
    ProducerIdentity,
)
from broker.coordinators.transactions.settings import TransactionSettings
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError

NAME = "tx"


class TransactionDriver:
    """Responses are results, or the ErrorCode of a refusal."""

    def __init__(self, settings: TransactionSettings | None = None) -> None:
        self.settings = settings or TransactionSettings()
        self.clock = ManualClock(now_ms=1_000)
        self.records: list[tuple[bytes, bytes | None]] = []
        self.stale_producer_id_end = 0
        self.machine = TransactionStateMachine(self.settings)
        self.machine.loaded(self.moment)

    @property
    def moment(self) -> DecisionTime:
        return DecisionTime(self.clock.now_ms(), self.clock.timestamp_ms())

    @property
    def stored(self) -> StoredTransaction:
        return self.machine.transactions[NAME]

    def reload(self) -> None:
        self.machine = self.loaded()

    def loaded(self) -> TransactionStateMachine:
        """Another machine, from the records alone."""
        machine = TransactionStateMachine(self.settings)
        for key, value in self.records:
            record = machine.decode(key, value)
            assert record is not None
            machine.replay(record)
        machine.loaded(self.moment)
        return machine

    def put(self, stored: StoredTransaction, name: str = NAME) -> None:
        self._take([Record(name, stored)])

    def _take(self, records: list[Record]) -> None:
        for record in records:
            self.records.append(self.machine.encode(record))
        for record in records:
            self.machine.replay(record)

    def run(self, method: str, *arguments: Any) -> Any:
        turn: DecisionEffects[Record] = DecisionEffects(self.moment)
        try:
            getattr(self.machine, method)(*arguments, 1, turn)
        except ProtocolError as error:
            return error.code
        self._take(turn.records)
        ((_, response),) = turn.responses
        return response.code if isinstance(response, ProtocolError) else response

    def init(
        self,
        *,
        expected: ProducerIdentity | None = None,
        fresh: int | None = None,
        timeout_ms: int = 60_000,
        name: str = NAME,
    ) -> Any:
        request = InitProducerRequest(name, timeout_ms, expected, fresh, self.stale_producer_id_end)
        return self.run("init", request)

    def add(
        self,
        identity: ProducerIdentity,
        *partitions: TopicPartition,
        verify: bool = False,
        bumps: bool = False,
        name: str = NAME,
    ) -> Any:
        version = TRANSACTION_VERSION_2 if bumps else TRANSACTION_VERSION_0
        return self.run("add", AddPartitionsRequest(name, identity, partitions, version, verify))

    def end(
        self,
        identity: ProducerIdentity,
        *,
        commit: bool,
        bumps: bool = False,
        fresh: int | None = None,
        name: str = NAME,
    ) -> Any:
        version = TRANSACTION_VERSION_2 if bumps else TRANSACTION_VERSION_0
        return self.run("end", EndTransactionRequest(name, identity, commit, version, fresh))

    def prepared(self) -> list[PreparedTransaction]:
        self.machine.unclaim()
        found: list[PreparedTransaction] = self.run("claim")
        return found

    def completed(self, prepared: PreparedTransaction) -> bool | ErrorCode:
        outcome: bool | ErrorCode = self.run("completed", prepared)
        return outcome

    def complete(self) -> None:
        for prepared in self.prepared():
            assert self.completed(prepared) is True

    def advance(self, ms: int) -> None:
        """Let time pass and do all that is due."""
        self.clock.advance(ms)
        while True:
            due = self.machine.next_deadline()
            if due is None or due > self.clock.now_ms():
                return
            turn: DecisionEffects[Record] = DecisionEffects(self.moment)
            self.machine.on_deadline(turn)
            self._take(turn.records)
