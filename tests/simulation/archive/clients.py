"""The clients of a run with an archive: transactions, a reader of old records, and an operator."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from broker.coordinators.transactions.records import TRANSACTION_VERSION_2
from broker.coordinators.transactions.requests import ProducerIdentity
from broker.coordinators.transactions.transaction_coordinator import TOPIC as TRANSACTIONS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.hashing import coordinator_partition
from ottla.record.build import build_batch
from storage.archive.store import ArchiveError
from tests.simulation.archive.node import ArchiveNode, call
from tests.simulation.archive.settings import BACKED_UP, TIERED
from tests.simulation.clients import RECORDS_MS, Client

if TYPE_CHECKING:
    from tests.simulation.archive.world import ArchiveWorld

_TRANSACTION_MS = 3_000


async def transact(world: ArchiveWorld, client: Client) -> None:
    """Each transaction has a transactional id of its own, and is given up after any error."""
    for number in itertools.count():
        if not world.producing:
            return
        with suppress(ProtocolError):
            await _transaction(world, client, f"{client.process.host}-{number}")
        await client.pause()


async def _transaction(world: ArchiveWorld, client: Client, name: str) -> None:
    async def on_leader(topic: str, index: int, work: Callable[[ArchiveNode], Any]) -> Any:
        known = world.oracle.state.topic_named(topic)
        leader_id = None if known is None else known.partitions[index].leader_id
        return await call(world, leader_id or 1, work, 1.0)

    chance = client.chance
    on_coordinator = partial(on_leader, TRANSACTIONS, coordinator_partition(name, 2))
    everywhere = [*itertools.product((BACKED_UP, TIERED), range(world.settings.partitions))]
    places, is_commit = chance.sample(everywhere, 2), chance.random() < 0.8
    identity = await on_coordinator(
        lambda node: node.transactions.init_producer_id(name, _TRANSACTION_MS, None)
    )
    await on_coordinator(
        lambda node: node.transactions.add_partitions(
            name, identity, places, client_version=TRANSACTION_VERSION_2
        )
    )
    for place in places:
        await on_leader(*place, partial(_append, place, identity))
    await on_coordinator(
        lambda node: node.transactions.end(
            name, identity, is_commit=is_commit, client_version=TRANSACTION_VERSION_2
        )
    )
    world.counts["transactions ended"] += 1


def _append(
    place: tuple[str, int], identity: ProducerIdentity, node: ArchiveNode
) -> Awaitable[Any]:
    assert node.replicas is not None
    batch = build_batch(
        [(None, b"in a transaction", (), RECORDS_MS)],
        producer_id=identity.producer_id,
        producer_epoch=identity.producer_epoch,
        base_sequence=0,
        transactional=True,
    )
    partition = node.replicas.partition(*place)
    appended = partition.append(memoryview(batch), acks=-1)
    return partition.wait_committed(appended.last_offset + 1, appended.leader_epoch)


async def read_anywhere(world: ArchiveWorld, client: Client) -> None:
    """Fetches at random offsets of the tiered topic."""
    while world.consuming:
        await client.pause()
        key = (
            world.oracle.state.topic_ids[TIERED],
            client.chance.randrange(world.settings.partitions),
        )
        ledger = world.ledger.partitions[key]
        if world.first_offset(key) < ledger.committed_end:
            await read_at(
                world,
                client,
                key,
                client.chance.randrange(world.first_offset(key), ledger.committed_end),
            )


async def read_at(world: ArchiveWorld, client: Client, key: tuple[bytes, int], offset: int) -> int:
    """Returns the offset after the records that it got."""
    host, ledger = await client.leader(*key, world.ledger), world.ledger.partitions[key]
    assert host is not None
    replica = ledger.replicas.get(client.known[key].leader_id or 0)
    is_due = replica is not None and offset < replica.matched  # a deposed leader has less
    data = await client.fetch(host, *key, offset)
    if data is not None and not data.error_code:
        if data.records and replica and replica.log and offset < replica.log.log_start_offset:
            world.counts["archive: remote fetches"] += 1
        return world.ledger.consumed(*key, offset, data.records)
    is_lost = data is not None and data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    if is_lost and is_due and offset >= world.first_offset(key):
        world.ledger.fail(f"{ledger.name}: the offset {offset} is out of range on {host}")
    await client.refresh()
    return offset


async def operate(world: ArchiveWorld, client: Client, pause_s: float) -> None:
    """Creates and forgets named points, and prunes."""

    async def command(choice: int, name: str, node: ArchiveNode) -> None:
        archive = node.archive
        with suppress(ArchiveError):
            if choice == 0:
                await archive.maintenance.prune()
            else:
                await (archive.maintenance.forget_point if choice == 1 else archive.create_point)(
                    name
                )
            world.counts["archive: commands of an operator"] += 1

    while world.troubled:
        await asyncio.sleep(client.chance.expovariate(1 / pause_s))
        work = partial(command, client.chance.randrange(4), client.chance.choice("ab"))
        with suppress(ProtocolError):
            await call(world, world.coordinator_id, work)
