"""A broker for the handlers of transactions, with a coordinator that a test controls."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

from broker.api.security.authorizer import AllowAll
from broker.coordinators.transactions.connections import NewestProducerConnections
from broker.coordinators.transactions.requests import ProducerIdentity
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.add_partitions_to_txn_request import (
    AddPartitionsToTxnTopic,
)

TOPICS = [AddPartitionsToTxnTopic("t", [0])]


class Broker:
    """Commits what its coordinator decided when `committed` is set."""

    def __init__(self) -> None:
        self.decided: list[str] = []
        self.committed = asyncio.Event()
        topic = SimpleNamespace(partitions=(object(),))
        self.metadata = SimpleNamespace(state=SimpleNamespace(topic_named=lambda name: topic))
        self.transactions = self
        self.connections = NewestProducerConnections()
        self.authorizer = AllowAll()
        self.groups = SimpleNamespace(
            topic=SimpleNamespace(ensure=self.committed_at_once),
            partition_of=lambda group_id: SimpleNamespace(index=3),
        )

    async def committed_at_once(self) -> None: ...

    def add_partitions(self, *asked: Any, **options: Any) -> asyncio.Future[list[ErrorCode]]:
        self.decided.append("add")

        async def respond() -> list[ErrorCode]:
            await self.committed.wait()
            return [ErrorCode.NONE]

        return asyncio.ensure_future(respond())

    async def end(self, *asked: Any, **options: Any) -> ProducerIdentity:
        self.decided.append("end")
        return ProducerIdentity(7, 0)
