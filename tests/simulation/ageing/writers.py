"""The clients that write compacted topics: keys, tombstones, a group's offsets and transactions."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from broker.coordinators.groups.requests import CommitRequest, OffsetToCommit
from broker.coordinators.runtime.topic_settings import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from broker.coordinators.transactions.records import TRANSACTION_VERSION_2
from broker.coordinators.transactions.requests import ProducerIdentity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.build import build_batch
from tests.simulation.ageing.node import AgeingNode
from tests.simulation.ageing.settings import TABLE
from tests.simulation.archive.node import call
from tests.simulation.archive.settings import BACKED_UP, TIERED
from tests.simulation.clients import Client

if TYPE_CHECKING:
    from tests.simulation.ageing.world import AgeingWorld

_TRANSACTION_MS = 3_000


class Writer:
    """Repeats one kind of write, and continues with the next write after any error.

    The keys in use change with time. So no later write hides a key that has a wrong value.
    """

    def __init__(self, world: AgeingWorld, client: Client) -> None:
        self._world = world
        self._chance = client.chance
        self._name = client.process.host

    async def repeat(self, write: Callable[[Writer], Awaitable[None]]) -> None:
        while self._world.producing:
            with suppress(ProtocolError):
                await write(self)
            await asyncio.sleep(self._chance.uniform(0.02, 0.3))

    async def write_keys(self) -> None:
        await self._on_leader(TABLE, partial(_append, TABLE, build_batch(self._records())))

    async def commit_offset(self) -> None:
        request = self._commit_request()
        if self._chance.random() < self._world.ageing.tombstone_share:
            await self._on_leader(OFFSETS_TOPIC, lambda node: node.groups.delete(request.group_id))
        else:
            await self._on_leader(OFFSETS_TOPIC, lambda node: node.groups.commit(request))

    async def transact(self) -> None:
        """A producer has several transactions, so that a lost marker joins two of them."""
        name = f"{self._name}-{self._world.loop.now:.0f}"
        identity = await self._on_leader(
            TRANSACTIONS_TOPIC,
            lambda node: node.transactions.init_producer_id(name, _TRANSACTION_MS, None),
        )
        for _ in range(self._chance.randint(1, 4)):
            identity = await self._transaction(name, identity)
            self._world.counts["transactions ended"] += 1

    async def _transaction(self, name: str, identity: ProducerIdentity) -> ProducerIdentity:
        chance = self._chance
        places = [(TABLE, 0), (chance.choice((BACKED_UP, TIERED, OFFSETS_TOPIC)), 0)]
        is_commit = chance.random() < self._world.ageing.commit_share
        await asyncio.sleep(0.05)  # for the markers of the transaction before
        await self._on_leader(
            TRANSACTIONS_TOPIC,
            lambda node: node.transactions.add_partitions(
                name, identity, places, client_version=TRANSACTION_VERSION_2
            ),
        )
        for topic, _ in places:
            await self._on_leader(topic, self._transactional_write(topic, identity))
        await asyncio.sleep(chance.uniform(0, 0.6))
        return await self._on_leader(
            TRANSACTIONS_TOPIC,
            lambda node: node.transactions.end(
                name, identity, is_commit=is_commit, client_version=TRANSACTION_VERSION_2
            ),
        )

    def _transactional_write(
        self, topic: str, identity: ProducerIdentity
    ) -> Callable[[AgeingNode], Awaitable[Any]]:
        producer = {"producer_id": identity.producer_id, "producer_epoch": identity.producer_epoch}
        batch = build_batch(self._records(), **producer, base_sequence=0, transactional=True)
        request = self._commit_request(f"producer {identity.producer_id}")

        def write(node: AgeingNode) -> Awaitable[Any]:
            # In place of the admission, which refuses a write after the end of its transaction.
            ended = self._world.ledger.marker_epochs.get(identity.producer_id, 0)
            if ended > identity.producer_epoch:
                raise ProtocolError(ErrorCode.INVALID_TXN_STATE)
            if topic == OFFSETS_TOPIC:
                return node.groups.commit_in_transaction(request, **producer)
            return _append(topic, batch, node)

        return write

    def _key(self) -> str:
        return f"key {int(self._world.loop.now * 3) + self._chance.randrange(10)}"

    def _records(self) -> list[Any]:
        world, chance = self._world, self._chance
        values = [
            None if chance.random() < world.ageing.tombstone_share else chance.randbytes(60)
            for _ in range(chance.randint(1, 3))
        ]
        return [(self._key().encode(), one, (), world.record_timestamp_ms()) for one in values]

    def _commit_request(self, group_id: str = "") -> CommitRequest:
        offset = OffsetToCommit(BACKED_UP, 0, self._chance.getrandbits(30))
        return CommitRequest(group_id or self._key(), "", None, -1, (offset,))

    async def _on_leader(self, topic: str, work: Callable[[AgeingNode], Awaitable[Any]]) -> Any:
        leader_id = self._world.oracle.state.topic_named(topic).partitions[0].leader_id
        return await call(self._world, leader_id or 1, work, 1.0)


def _append(topic: str, batch: bytearray, node: AgeingNode) -> Awaitable[Any]:
    partition = node.replicas.partition(topic, 0)
    appended = partition.append(memoryview(bytearray(batch)), acks=-1)
    return partition.wait_committed(appended.last_offset + 1, appended.leader_epoch)
