"""Aborts the transactions that a refill leaves open for ever.

In a *refill*, a leader whose log is shorter than the archive copies the missing records from the
archive before it serves. If a transaction's marker was never uploaded, the refilled log has the
transaction's records but not its end. Such a transaction would block `read_committed` consumers for
ever, or become part of its producer's next transaction. It is therefore aborted, as in a restore.

A transaction stays open if its coordinator has yet to end it. The transactions of a mirrored topic
also stay open: their markers come from the source cluster, and a local marker would take the offset
that the source's next record needs.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Container, Sequence
from typing import Final, Protocol

from broker.archive.cuts import CALL_MS_MAX, TRANSACTION_STATE_TOPIC, BrokerCall
from broker.generated import archiving_pb2 as pb
from ottla.core.clock import client_timestamp_ms, node_timestamp_ms
from ottla.core.errors import ProtocolError
from ottla.record.control import end_transaction_batch
from storage.archive import layout
lazy from broker.replication.partition import Partition
lazy from controller.metadata.state import ClusterState
lazy from storage.generated.archive_pb2 import Manifest
lazy from storage.generated.archive_pb2 import Partition as ArchivedPartition

logger = logging.getLogger(__name__)

QUERY_TIMEOUT_MS: Final = 10_000
"""If a transaction coordinator does not respond within this time, it is assumed to have no
unfinished transaction.
"""
RETRY_MS: Final = 250


class TransactionListingLike(Protocol):
    """The part of a `TransactionListing` that this module uses."""

    @property
    def transactional_id(self) -> str: ...
    @property
    def producer_id(self) -> int: ...


class StoredTransactionLike(Protocol):
    """The part of a `StoredTransaction` that this module uses."""

    @property
    def partitions(self) -> Container[tuple[str, int]]: ...
    @property
    def start_timestamp_ms(self) -> int: ...


class TransactionCoordinatorLike(Protocol):
    """The part of the broker's `TransactionCoordinator` that this module uses."""

    async def list_transactions(self) -> Sequence[TransactionListingLike]: ...
    def describe(self, transactional_id: str) -> Awaitable[StoredTransactionLike]: ...


async def list_unfinished_producers(
    coordinator: TransactionCoordinatorLike | None, question: pb.UnfinishedQuestion
) -> bytes:
    """Report which of the producers in `question` still have an unfinished transaction.

    This runs on the coordinator's broker. Raises ProtocolError while the coordinator loads.
    """
    response, producer_ids = pb.Unfinished(), set(question.producer_ids)
    for listing in await coordinator.list_transactions() if coordinator else ():
        if coordinator and listing.producer_id in producer_ids:
            stored = await coordinator.describe(listing.transactional_id)
            has_partition = (question.topic, question.index) in stored.partitions
            if has_partition and stored.start_timestamp_ms <= question.timestamp_ms:
                response.producer_ids.append(listing.producer_id)
    return response.SerializeToString()


async def abort_orphaned_transactions(
    replica: Partition,
    manifest: Manifest,
    archived: ArchivedPartition,
    state: Callable[[], ClusterState],
    call: BrokerCall,
) -> None:
    """Abort the open transactions of a refilled log that no coordinator reports as unfinished.

    This runs on the leader. Raises KAFKA_STORAGE_ERROR.
    """
    log = replica.usable_log
    open_producers = {
        producer_id: producer
        for producer_id, producer in log.producers.items()
        if (first := producer.transaction_first_offset) is not None and first < archived.end_offset
    }
    if not open_producers or state().is_mirrored(log.topic_id):
        return
    question = pb.UnfinishedQuestion(
        topic=replica.topic,
        index=replica.index,
        producer_ids=open_producers,
        timestamp_ms=node_timestamp_ms(log.clock, _last_upload_timestamp_ms(manifest, archived)),
    )
    for producer_id in sorted(
        open_producers.keys() - await _query_unfinished_producers(question, state, call)
    ):
        producer = open_producers[producer_id]
        loss = (
            f"{replica.topic}-{replica.index}: aborting the transaction at offset "
            f"{producer.transaction_first_offset}, whose end is lost"
        )
        logger.warning("%s", loss)
        log.directory.losses.note(loss, log.clock.now_ms())
        marker = end_transaction_batch(
            producer_id,
            producer.producer_epoch,
            max(producer.coordinator_epoch, 0),
            is_commit=False,
            timestamp_ms=client_timestamp_ms(log.clock),
        )
        log.append_as_leader(
            memoryview(marker),
            leader_epoch=replica.leader_epoch,
            timestamp_ms=log.clock.timestamp_ms(),
            internal=True,
        )


def _last_upload_timestamp_ms(manifest: Manifest, archived: ArchivedPartition) -> int:
    """Return a timestamp such that a transaction that began later has no record in `archived`."""
    last = max(
        (layout.generation_of(e.location.key) or 0 for e in archived.extents[-1:]), default=0
    )
    later = (point.timestamp_ms for point in manifest.points if point.generation >= last)
    return next(later, manifest.timestamp_ms)


async def _query_unfinished_producers(
    question: pb.UnfinishedQuestion, state: Callable[[], ClusterState], call: BrokerCall
) -> set[int]:
    unfinished_ids: set[int] = set()

    async def query_broker(broker_id: int | None) -> bool:
        with contextlib.suppress(ProtocolError):
            if broker_id is not None:
                response = await call(broker_id, pb.Request(unfinished=question), CALL_MS_MAX)
                unfinished_ids.update(pb.Unfinished.FromString(response).producer_ids)
                return True
        return False

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(QUERY_TIMEOUT_MS / 1000):
            while topic := state().topic_named(TRANSACTION_STATE_TOPIC):
                await asyncio.sleep(RETRY_MS / 1000)  # the coordinators may be newly elected too
                leaders = dict.fromkeys(partition.leader_id for partition in topic.partitions)
                if all(await asyncio.gather(*map(query_broker, leaders))):
                    break
    return unfinished_ids
