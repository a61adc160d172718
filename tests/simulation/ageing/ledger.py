"""A ledger for logs that are compacted and damaged."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import NamedTuple

from broker.coordinators.runtime.topic_settings import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid
from ottla.record.batch import HEADER_SIZE, MAGIC, BatchHeader, crc_matches, read_header
from storage import names
from storage.log.log import Log
from tests.simulation.ageing.history import History, decode, split
from tests.simulation.ageing.settings import FIELDS, TABLE
from tests.simulation.disk import Disk
from tests.simulation.ledger import Ledger
from tests.simulation.records import Batch, Key, PartitionLedger, Replica

_MAGIC_POSITION = FIELDS["magic"].start


class Stored(NamedTuple):
    """Bytes of a segment. `batch` is the one that the leader wrote, or None if they are damaged."""

    path: str
    position: int
    size: int
    batch: Batch | None


def is_compacted(ledger: PartitionLedger) -> bool:
    return ledger.name.startswith((TABLE, OFFSETS_TOPIC, TRANSACTIONS_TOPIC))


class AgeingLedger(Ledger):
    """A replica counts as having a batch that is compacted or damaged, so the invariants of
    replication apply unchanged. What it returns to readers is compared with the `histories`.

    The ledger parses the files itself. A read through the product would report the damage.
    """

    def __init__(self, fail: Callable[[str], None]) -> None:
        super().__init__(fail)
        self.histories: defaultdict[Key, History] = defaultdict(History)
        self.on_commit.append(lambda key, data: self.histories[key].append(data))
        self.on_commit.append(self._forget_coordinators_sequences)
        self.now_s: Callable[[], float] = lambda: 0.0
        self.appended_s: dict[tuple[Replica, int], float] = {}
        """When a replica appended the batch with this base offset."""
        self.marker_epochs: dict[int, int] = {}
        """The highest producer epoch in any marker, by producer id."""

    def _forget_coordinators_sequences(self, key: Key, _: bytes) -> None:
        """A group coordinator writes sequence 0 in every batch of a transaction, as in Kafka."""
        if (ledger := self.partitions[key]).name.startswith(OFFSETS_TOPIC):
            ledger.sequences.clear()

    def original(self, ledger: PartitionLedger, data: bytes) -> Batch | None:
        """The batch that `data` equals, or is a compacted form of. None if there is none."""
        if len(data) < HEADER_SIZE or data[_MAGIC_POSITION] != MAGIC:
            return None
        header = read_header(data)
        if not header.record_count and header.producer_id < 0 and crc_matches(data, 0, header):
            return _ended_by(ledger, header)
        batch = ledger.written.get((header.leader_epoch, header.base_offset))
        if batch is None or data == self._contents[batch]:
            return batch
        is_part = (
            is_compacted(ledger)
            and header.size == len(data)
            and crc_matches(data, 0, header)
            and (header.next_offset, header.producer_id) == (batch.next, batch.producer_id)
            and all(one in decode(self._contents[batch]).records for one in decode(data).records)
        )
        return batch if is_part else None

    def on_disk(self, ledger: PartitionLedger, disk: Disk, folder: str) -> Iterator[Stored]:
        for path, data in disk.files(folder).items():
            position = 0
            while path.endswith(names.LOG_SUFFIX) and position < len(data):
                end = position + 12 + int.from_bytes(data[position + 8 : position + 12])
                batch = self.original(ledger, data[position:end]) if _fits(data, position) else None
                if batch is None:
                    magic = data.find(MAGIC, position + _MAGIC_POSITION + 1)
                    end = len(data) if magic < 0 else magic - _MAGIC_POSITION
                yield Stored(path, position, end - position, batch)
                position = end

    def originals(self, ledger: PartitionLedger, data: bytes, who: str) -> Iterator[Batch]:
        """The `original` of each batch that somebody has received."""
        try:
            received = split(data)
        except DecodeError as error:
            self.fail(f"{ledger.name}: {who} receives damaged bytes: {error}")
            return
        for one in received:
            if (batch := self.original(ledger, one)) is None:
                self.fail(f"{ledger.name}: {who} receives what nobody wrote: {read_header(one)}")
                return
            yield batch

    # ---- Ledger

    def _stored(self, ledger: PartitionLedger, replica: Replica, log: Log) -> Iterator[Batch]:
        intact = [one.batch for one in self.on_disk(ledger, log.vfs, log.folder) if one.batch]
        known = {batch.base: batch for batch in (*ledger.committed, *replica.batches, *intact)}
        offset = log.segments[0].base_offset
        while offset < log.log_end_offset:
            if (batch := known.get(offset)) is None:
                self.fail(f"{ledger.name}: broker {replica.broker_id} never had offset {offset}")
                return
            if (offset := batch.next) > log.log_start_offset:
                yield batch

    def _replicated(
        self, ledger: PartitionLedger, replica: Replica, data: memoryview
    ) -> Iterator[Batch]:
        for batch in self.originals(ledger, bytes(data), f"broker {replica.broker_id}"):
            while is_compacted(ledger) and replica.end < batch.base <= ledger.committed_end:
                yield Batch(*ledger.at(replica.end))
            yield Batch(*batch)  # `dropped` recognizes the leader's batches by their identity

    def appended(self, broker_id: int, log: Log, data: memoryview, *, leader: bool) -> None:
        super().appended(broker_id, log, data, leader=leader)
        if (ledger := self.of(log.topic_id, log.partition)) is not None:
            for header in map(read_header, split(data)):
                self.appended_s[ledger.replica(broker_id), header.base_offset] = self.now_s()
                if header.is_control:
                    known = self.marker_epochs.get(header.producer_id, 0)
                    self.marker_epochs[header.producer_id] = max(known, header.producer_epoch)

    def skipped_damage(self, broker_id: int, log: Log) -> None:
        if (ledger := self.of(log.topic_id, log.partition)) is None:
            return
        replica = ledger.replica(broker_id)
        for batch in ledger.committed:
            if replica.end < batch.next <= log.log_end_offset:
                replica.batches.append(Batch(*batch))
                replica.bases.append(batch.base)
        self._rematch(ledger, replica)

    def truncated(self, broker_id: int, log: Log, *, reset: bool) -> None:
        """A replica that may not be elected may copy a compacted log anew."""
        ledger = self.of(log.topic_id, log.partition)
        if reset and ledger and is_compacted(ledger) and broker_id not in ledger.electable:
            ledger.replica(broker_id).matched = 0
        super().truncated(broker_id, log, reset=reset)

    def consumed(self, topic_id: Uuid, index: int, position: int, data: bytes) -> int:
        if (ledger := self.of(topic_id, index)) is None:
            return position
        for batch in self.originals(ledger, data, "a reader"):
            skips = batch.base > position and not is_compacted(ledger)
            if skips or batch.next <= position or batch != ledger.at(batch.base):
                self.fail(f"{ledger.name}: a reader at {position} receives {batch}")
            position = batch.next
        return position


def _ended_by(ledger: PartitionLedger, empty: BatchHeader) -> Batch | None:
    """The batch whose last offsets an empty one covers, as after a compaction or a repair."""
    may_lack = ledger.committed_end if is_compacted(ledger) else ledger.deleted_to
    if not 0 < empty.next_offset <= may_lack or empty.size != HEADER_SIZE:
        return None
    batch = ledger.committed[bisect_right(ledger.bases, empty.last_offset) - 1]
    # No CRC covers the leader epoch. A log forgets the epochs of deleted records.
    first = ledger.committed[bisect_right(ledger.bases, empty.base_offset) - 1]
    fits = empty.leader_epoch == first.leader_epoch or empty.base_offset < ledger.deleted_to
    return batch if fits and batch.next == empty.next_offset else None


def _fits(data: bytes, position: int) -> bool:
    try:
        return position + read_header(data, position).size <= len(data)
    except DecodeError:
        return False
