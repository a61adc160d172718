"""The coordinators' part in the restore of a cluster (broker/archive/restore/restoring.py).

A *restore point* is the backup that is being restored. The *outcome* of a transactional id is its
state in the restore point, with any unfinished transaction committed or aborted.

`__transaction_state` is not restored as a topic: this cluster may have its own, with open
transactions and another number of partitions. Each coordinator reads the restore point's copy, and
appends the outcomes of the ids that hash to its partitions and are not in use. It then appends a
`BackupRestoreMarker` record, which shows that the partition is done.

`Work` runs a function in time slices, and `paced` lets the event loop run between the items of a
loop.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from functools import partial

from broker.control.producer_ranges import estimate_producer_id_bound
from broker.coordinators.groups.requests import FetchRequest
from broker.coordinators.transactions import records
from broker.coordinators.transactions.machine import IDS_PER_DEADLINE_CALL, TransactionStateMachine
from broker.coordinators.transactions.records import BackupRestoreMarker, Record, StoredTransaction
from broker.coordinators.transactions.restored import state_after_restore
from controller.metadata.state import TRANSACTIONS_TOPIC
from ottla.core.errors import DecodeError
from ottla.record.batch import iter_headers, iter_records
from storage.archive.manifests import extents_of, read_bytes_at_location, read_message
from storage.archive.store import DamagedObject, Store
from storage.generated.archive_pb2 import Manifest, Partition
from storage.process.slicing import Work, paced
lazy from broker.coordinators.groups.group_coordinator import GroupCoordinator
lazy from broker.coordinators.transactions.transaction_coordinator import TransactionCoordinator

logger = logging.getLogger(__name__)


class RestoredCoordinators:
    """Implements `broker.archive.restore.outcomes.Coordinators`."""

    def __init__(
        self, node_id: int, groups: GroupCoordinator, transactions: TransactionCoordinator
    ) -> None:
        self._node_id = node_id
        self._groups = groups
        self._transactions = transactions

    async def groups_with_offsets(self, restored_topics: set[str]) -> list[str]:
        """Return this broker's share groups, and its groups that have a committed offset.

        An offset of 0 in `restored_topics` does not count.
        """
        group_ids = []
        for group in await self._groups.list_groups():
            if group.kind == "share":  # Other brokers store the offsets of a share group.
                group_ids.append(group.group_id)
                continue
            offsets = await self._groups.fetch(FetchRequest(group.group_id, None))
            current = filter(self._groups.is_current, offsets)
            if any(
                fetched.committed
                and (fetched.committed.offset > 0 or fetched.topic not in restored_topics)
                for fetched in current
            ):
                group_ids.append(group.group_id)
        return group_ids

    async def create_transaction_topic(self) -> None:
        await self._transactions.topic.ensure()

    def partitions_lacking_outcomes(self, manifest_key: str) -> list[int]:
        """Return the partitions of `__transaction_state` that this broker leads, and that are not
        loaded or lack this manifest's `BackupRestoreMarker`.
        """
        topic, lacking = self._transactions.topic.metadata, []
        for partition in topic.partitions if topic else ():
            if partition.leader_id == self._node_id:
                machine = self._transactions.runtime.active_state_machine(partition.index)
                if machine is None or machine.mark.manifest_key != manifest_key:
                    lacking.append(partition.index)
        return lacking

    async def add_transaction_outcomes(self, store: Store, manifest_key: str) -> None:
        """Append the outcomes and the `BackupRestoreMarker` to each loaded partition that lacks
        them.
        """
        indexes = [
            *filter(
                self._transactions.runtime.is_active, self.partitions_lacking_outcomes(manifest_key)
            )
        ]
        if not indexes:
            return
        manifest = await read_message(store, Manifest, manifest_key)
        outcomes = await read_transaction_outcomes(store, manifest)
        by_index = await Work(partial(self._records_by_partition, outcomes))
        # The mark stores an upper bound for the producer ids that the old cluster has issued.
        mark = BackupRestoreMarker(
            estimate_producer_id_bound(manifest.next_producer_id), manifest_key
        )
        for index in indexes:
            new = [*by_index[index], Record("", None, mark)]
            for first in range(0, len(new), IDS_PER_DEADLINE_CALL):
                adopt = partial(
                    TransactionStateMachine.adopt, new=new[first : first + IDS_PER_DEADLINE_CALL]
                )
                await self._transactions.runtime.submit(index, adopt)

    def _records_by_partition(
        self, outcomes: dict[str, StoredTransaction]
    ) -> dict[int, list[Record]]:
        by_index = defaultdict(list)
        for name, stored in paced(outcomes.items()):
            if (partition := self._transactions.partition_of(name)) is not None:
                by_index[partition.index].append(Record(name, stored))
        return by_index


async def read_transaction_outcomes(
    store: Store, manifest: Manifest
) -> dict[str, StoredTransaction]:
    """Return the outcomes of the transactions in a restore point, by transactional id.

    Ids in a damaged partition are left out. Raises StoreError if the archive cannot be read.
    """
    transactions: dict[str, StoredTransaction] = {}
    topic = next(
        (candidate for candidate in manifest.topics if candidate.name == TRANSACTIONS_TOPIC), None
    )
    for partition in topic.partitions if topic else ():
        try:
            transactions |= await _read_transactions(store, partition)
        except (DamagedObject, DecodeError) as error:
            logger.warning("some transactional ids are not restored: %s", error)

    def resolve_all() -> dict[str, StoredTransaction]:
        partitions = (partition for topic in manifest.topics for partition in topic.partitions)
        aborted = {
            transaction.producer_id for part in partitions for transaction in part.open_transactions
        }
        is_complete = not any(topic.is_partial and topic.is_backed_up for topic in manifest.topics)
        # The last restore point that the manifest lists must be this manifest, and must lack no
        # partition. A manifest that was made a partial restore point later does not list itself.
        is_complete &= not any(
            point.lacks or point.generation != manifest.generation for point in manifest.points[-1:]
        )
        return {
            name: state_after_restore(
                stored,
                is_whole=is_complete and stored.producer_id not in aborted,
                is_final=manifest.is_final,
            )
            for name, stored in paced(transactions.items())
        }

    return await Work(resolve_all)


async def _read_transactions(store: Store, partition: Partition) -> dict[str, StoredTransaction]:
    """Return the last state of each transactional id in one archived partition."""
    transactions: dict[str, StoredTransaction] = {}

    def replay(data: bytes) -> None:
        for position, header in iter_headers(data):
            for log_record in iter_records(data, position, header):
                if log_record.key and (record := records.decode(log_record.key, log_record.value)):
                    transactions.pop(record.transactional_id, None)
                    if record.transaction is not None:
                        transactions[record.transactional_id] = record.transaction

    # An extent is a range of the partition's batches in the archive.
    async for extent in extents_of(store, partition):
        if extent.location.size:
            await asyncio.to_thread(replay, await read_bytes_at_location(store, extent.location))
    return transactions
