"""What must hold of the archived form of a compacted partition."""

from __future__ import annotations

from typing import TYPE_CHECKING

from controller.metadata.state import SHARE_STATE_TOPIC
from storage.generated.archive_pb2 import Extent, Partition
from tests.simulation.ageing.history import difference, read_committed, table_of
from tests.simulation.ageing.ledger import is_compacted
from tests.simulation.archive.oracle import ArchiveOracle
from tests.simulation.records import Key, PartitionLedger
from tests.simulation.shares.settings import TOPIC as QUEUE

if TYPE_CHECKING:
    from tests.simulation.ageing.ledger import AgeingLedger


class AgeingArchiveOracle(ArchiveOracle):
    """A restore of any manifest must yield the table that the partition had at its end."""

    _ledger: AgeingLedger

    def _has_retention(self, key: Key) -> bool:
        ledger = self._ledger.partitions[key]
        return not (is_compacted(ledger) or ledger.name.startswith((QUEUE, SHARE_STATE_TOPIC)))

    def _compare(self, key: Key, ledger: PartitionLedger, extent: Extent) -> None:
        if not is_compacted(ledger):
            super()._compare(key, ledger, extent)

    def _check_transactions(
        self, key: Key, where: str, partition: Partition, extents: list[Extent]
    ) -> None:
        if not is_compacted(self._ledger.partitions[key]):
            super()._check_transactions(key, where, partition, extents)
        elif partition != self.partition(key):
            data = b"".join(self._bytes(extent.location) for extent in extents)
            self._ledger.consumed(*key, 0, data)
            aborted = [one for extent in extents for one in extent.aborted]
            aborted += partition.open_transactions
            records = read_committed(data, [(one.first_offset, one.producer_id) for one in aborted])
            expected = self._ledger.histories[key].table_at(partition.end_offset)
            if text := difference(table_of(records), expected):
                self._ledger.fail(f"in the archive, {where}, and {text}")
            self._world.counts["archive: tables compared"] += 1
