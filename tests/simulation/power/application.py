"""An application that consumes, transforms and produces exactly once, and notes what it did.

Each transaction has three *parts*: a batch in each output, and its offset in __consumer_offsets.
Every part contains the transaction's number, so the checks can recognize it in a log.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from broker.api.handlers import (
    add_offsets_to_txn,
    add_partitions_to_txn,
    end_txn,
    init_producer_id,
    offset_fetch,
    txn_offset_commit,
)
from controller.metadata.state import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from ottla.protocol.messages import add_partitions_to_txn_request as adding
from ottla.protocol.messages import txn_offset_commit_request as committing
from ottla.protocol.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest
from ottla.protocol.messages.end_txn_request import EndTxnRequest
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.offset_fetch_request import OffsetFetchRequest, OffsetFetchRequestTopic
from ottla.record.batch import Record, read_header
from ottla.record.build import build_batch
from tests.simulation.ageing.history import read_committed
from tests.simulation.clients import RECORDS_MS
from tests.simulation.power.client import Refused, RetryingClient
from tests.simulation.power.settings import INPUT, OUTPUTS

if TYPE_CHECKING:
    from tests.simulation.power.world import PowerWorld

GROUP: Final = "transformers"
_TIMEOUT_MS: Final = 600_000
"""No transaction times out: its producer or a successor ends it."""
_ABORT_SHARE: Final = 0.25


@dataclass(slots=True, eq=False)
class Transaction:
    """An *era* is the number of power cuts before an event."""

    number: int
    run: Run
    era: int
    inputs: list[Record]
    commit_era: int | None = None
    """When the application asked for the commit."""
    is_committed: bool = False
    """Whether the commit was acknowledged."""
    acknowledged: dict[str, int] = field(default_factory=dict)
    """The era in which each acknowledged part was first sent, by topic."""

    def __str__(self) -> str:
        return f"transaction {self.number} of {self.run.name}"


class Run:
    """One process of the application that transforms the partition `index` of the input."""

    def __init__(self, world: PowerWorld, index: int) -> None:
        self.index = index
        self.transactional_id = f"app{index}"
        self.name = f"{self.transactional_id}.{next(world.numbers)}"
        self.era = world.era
        self.client = RetryingClient(world, self.name)
        self.position: int | None = None
        """The next offset to read. None while it is not known."""
        self._world = world
        self._chance = world.random()
        self._is_old = world.settings.protocol == 1
        self._identity = (-1, -1)
        self._sequences: Counter[str] = Counter()

    async def run(self) -> None:
        """Work until an error is fatal. Only a power cut under this process may cause an error."""
        try:
            await self._init()
            self._world.on_started(self, self._identity[0])
            while True:
                await self._work()
        except Refused as error:
            self._check_survivor(error)
            self._world.counts["survivors that must start again"] += 1

    def _check_survivor(self, error: Refused) -> None:
        world = self._world
        world.note(self.name, "is refused: %s", error)
        if self.era == world.era:
            world.ledger.fail(f"{self.name} started after the last cut, but gets {error}")
        elif world.settings.durable:
            world.ledger.fail(f"all logs are synced, but {self.name} gets {error}")

    async def _work(self) -> None:
        inputs = await self._poll()
        if not inputs:
            return
        world = self._world
        transaction = Transaction(len(world.transactions), self, world.era, inputs)
        world.transactions.append(transaction)
        world.note(self.name, "begins %s as %s", transaction, self._identity)
        try:
            await self._transform(transaction)
        except Refused as error:
            self._check_survivor(error)
            await self._end(is_commit=False)
            if self._is_old:
                await self._init()  # KIP-360
            self.position = None
            world.counts["survivors that abort and continue"] += 1
            return
        if self._chance.random() < _ABORT_SHARE:
            await self._end(is_commit=False)
            return
        transaction.commit_era = world.era
        await self._end(is_commit=True)
        transaction.is_committed = True
        self.position = inputs[-1].offset + 1
        world.counts["transactions committed"] += 1

    async def _poll(self) -> list[Record]:
        if self.position is None:
            self.position = await self._fetch_offset()
        try:
            data = await self.client.fetch(INPUT, self.index, self.position, wait_ms=300)
        except Refused:  # the input has lost this offset, and grows again
            await asyncio.sleep(0.1)
            return []
        return [r for r in read_committed(data.records, ()) if r.offset >= self.position][:4]

    async def _transform(self, transaction: Transaction) -> None:
        label = f"<{transaction.number}>"
        for topic in self._chance.sample(OUTPUTS, len(OUTPUTS)):
            era = self._world.era
            await self._produce(topic, label)
            transaction.acknowledged[topic] = era
        era = self._world.era
        await self._send_offset(transaction.inputs[-1].offset + 1, label)
        transaction.acknowledged[OFFSETS_TOPIC] = era
        await asyncio.sleep(self._chance.random() * 0.1)

    # ---- requests

    def _adopt(self, producer_id: int, producer_epoch: int) -> None:
        self._identity = (producer_id, producer_epoch)
        self._sequences.clear()

    async def _init(self) -> None:
        request = InitProducerIdRequest(self.transactional_id, _TIMEOUT_MS, *self._identity)
        result = await self.client.send(TRANSACTIONS_TOPIC, init_producer_id.HANDLER, 4, request)
        self._adopt(result.producer_id, result.producer_epoch)

    async def _fetch_offset(self) -> int:
        topics = [OffsetFetchRequestTopic(INPUT, [self.index])]
        result = await self.client.send(
            OFFSETS_TOPIC,
            offset_fetch.HANDLER,
            7,
            OffsetFetchRequest(GROUP, topics, require_stable=True),
            lambda response: response if response.error_code else response.topics[0].partitions[0],
        )
        return max(0, result.committed_offset)

    async def _produce(self, topic: str, label: str) -> None:
        if self._is_old:
            await self._add_partition(topic)
        batch = build_batch(
            [(None, label.encode(), (), RECORDS_MS)],
            producer_id=self._identity[0],
            producer_epoch=self._identity[1],
            base_sequence=self._sequences[topic],
            transactional=True,
        )
        version = 11 if self._is_old else 13
        offset = await self.client.produce(topic, 0, batch, version, self.transactional_id)
        self._sequences[topic] += 1
        if self._world.era_of(topic, offset, read_header(batch).crc) is None:
            self._world.ledger.fail(
                f"{topic}: a batch of {self.name} is acknowledged at {offset}, but not stored"
            )

    async def _add_partition(self, topic: str) -> None:
        request = adding.AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self.transactional_id,
            v3_and_below_producer_id=self._identity[0],
            v3_and_below_producer_epoch=self._identity[1],
            v3_and_below_topics=[adding.AddPartitionsToTxnTopic(topic, [0])],
        )
        await self.client.send(
            TRANSACTIONS_TOPIC,
            add_partitions_to_txn.HANDLER,
            3,
            request,
            lambda response: response.results_by_topic_v3_and_below[0].results_by_partition[0],
            code_field="partition_error_code",
        )

    async def _send_offset(self, offset: int, label: str) -> None:
        if self._is_old:
            added = AddOffsetsToTxnRequest(self.transactional_id, *self._identity, GROUP)
            await self.client.send(TRANSACTIONS_TOPIC, add_offsets_to_txn.HANDLER, 3, added)
        partition = committing.TxnOffsetCommitRequestPartition(self.index, offset, -1, label)
        topics = [committing.TxnOffsetCommitRequestTopic(INPUT, [partition])]
        await self.client.send(
            OFFSETS_TOPIC,
            txn_offset_commit.HANDLER,
            4 if self._is_old else 5,
            committing.TxnOffsetCommitRequest(
                self.transactional_id, GROUP, *self._identity, topics=topics
            ),
            lambda response: response.topics[0].partitions[0],
        )

    async def _end(self, *, is_commit: bool) -> None:
        self._world.note(self.name, "commits" if is_commit else "aborts")
        request = EndTxnRequest(self.transactional_id, *self._identity, committed=is_commit)
        version = 4 if self._is_old else 5
        result = await self.client.send(TRANSACTIONS_TOPIC, end_txn.HANDLER, version, request)
        if not self._is_old:
            self._adopt(result.producer_id, result.producer_epoch)
