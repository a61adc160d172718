"""What is true of the records: every replica's log, what is committed, and what was promised."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from ottla.core.identifiers import Uuid
from storage.damage.log_damage import NotRepaired
from storage.log.log import Log
from storage.segments.placeholders import given_up
from tests.simulation.records import (
    Batch,
    Key,
    PartitionLedger,
    Replica,
    batches_in,
    read_all,
)

if TYPE_CHECKING:
    from broker.replication.partition import Partition
    from tests.simulation.loop import Process


class Violation(Exception):
    """An invariant does not hold; the text says which, where and how."""


class Ledger:
    """Tracks the records of all partitions. `fail` ends the run with a Violation.

    The ledger sees each append and truncation of each log as it happens (`observed_log.py`), each
    change of each partition after the callback that made it, each command of the metadata log as it
    is committed, and each response that a client gets. From these it keeps, for every partition,
    the committed log, and for every replica how far its log agrees with it. The checks cost what
    changed.

        replica     what its batches are, where its log agrees with the committed one
        committed   grows as leaders move their high watermark; never changes otherwise

    A batch is named by its CRC, which covers the records but not offset and epoch.
    """

    def __init__(self, fail: Callable[[str], None]) -> None:
        self.fail = fail
        self.partitions: dict[Key, PartitionLedger] = {}
        self.has_one_history = True
        """False once a partition may have two histories, as after an accepted loss."""
        self.liar_id: int | None = None
        """The broker whose disk lies about its syncs. It may be elected without committed records,
        but nobody may lose or miss them.
        """
        self.deleted: set[Uuid] = set()
        self.acknowledged = 0
        self.acknowledged_by_leader = 0
        self.lost_by_leader = 0
        """Of the records that were acknowledged with acks=1. `check_all` counts them."""
        self._leaders_receipts: dict[tuple[Key, int, int], list[Batch]] = {}
        """By partition, base offset and CRC: each writing of a batch that acks=1 may refer to."""
        self.committed_records = 0
        self.truncations = 0
        self.truncated_records = 0
        self.resets = 0
        self.drops = 0
        self.slow_replicas = 0
        self.high_watermark_moves = 0
        self.log: Callable[..., None] = lambda *_: None
        self.on_commit: list[Callable[[Key, bytes], None]] = []
        """They receive each batch at the moment at which it is committed."""
        self.on_acknowledge: Callable[[Key, int, int], None] | None = None
        """Receives the base offset and the CRC of each batch that is acknowledged with acks=all."""
        self._contents: dict[Batch, bytes] = {}  # only for `on_commit`

    def contradicted(self, text: str) -> None:
        """Fail because of an invariant that assumes one history of each partition."""
        if self.has_one_history:
            self.fail(text)

    def of(self, topic_id: Uuid, index: int) -> PartitionLedger | None:
        """None once the topic is deleted, or before it is created."""
        return self.partitions.get((topic_id, index))

    # ---- logs

    def _stored(self, ledger: PartitionLedger, replica: Replica, log: Log) -> Iterable[Batch]:
        if not log.damage.ranges:
            return read_all(log)
        # After a failed fsync, a power cut loses bytes that a later fsync seemed to save. The log
        # reports them as damaged, and a repair brings the same batches back.
        start, end = log.log_start_offset, log.log_end_offset
        return [batch for batch in replica.batches if start < batch.next <= end]

    def _replicated(
        self, ledger: PartitionLedger, replica: Replica, data: memoryview
    ) -> Iterable[Batch]:
        return batches_in(data)

    def opened(self, broker_id: int, log: Log) -> None:
        ledger = self.of(log.topic_id, log.partition)
        if ledger is None:
            return
        replica = ledger.replica(broker_id)
        replica.log = log
        replica.batches = [*self._stored(ledger, replica, log)]
        replica.bases = [batch.base for batch in replica.batches]
        self._begin(ledger, replica, log)
        lost, replica.lost = replica.lost, False
        self._check_contiguous(ledger, replica, log.log_start_offset)
        for batch in replica.batches:
            self._check_written(ledger, f"broker {broker_id}", batch)
        self._rematch(ledger, replica)
        self.log(
            f"b{broker_id}",
            "%s opened to %d, agrees with the committed log to %d of %d%s",
            ledger.name,
            replica.end,
            replica.matched,
            ledger.committed_end,
            " (power was lost)" if lost else "",
        )
        is_trusted = broker_id in ledger.electable and broker_id != self.liar_id
        if is_trusted and replica.matched < ledger.committed_end:
            self.contradicted(
                f"{ledger.name}: broker {broker_id} may be elected, but its log as it was opened "
                f"agrees with the committed one only to {replica.matched} of {ledger.committed_end}"
            )

    def appended(self, broker_id: int, log: Log, data: memoryview, *, leader: bool) -> None:
        ledger = self.of(log.topic_id, log.partition)
        if ledger is None:
            return
        replica = ledger.replica(broker_id)
        for batch in batches_in(data) if leader else self._replicated(ledger, replica, data):
            if batch.base != replica.end and replica.batches:
                self.contradicted(
                    f"{ledger.name}: broker {broker_id} has a gap or a repeat: a batch at "
                    f"{batch.base} follows the log end {replica.end}"
                )
            if leader:
                self._check_unwritten(ledger, replica, batch)
                self._keep(batch, data)
            else:
                self._check_written(ledger, f"broker {broker_id}", batch)
            replica.batches.append(batch)
            replica.bases.append(batch.base)
        if replica.matched < ledger.committed_end:
            self._rematch(ledger, replica)

    def skipped_damage(self, broker_id: int, log: Log) -> None:
        """A follower has appended a placeholder for batches that are damaged at its leader."""
        self.fail(f"{log.folder}: broker {broker_id} skips damage, but no disk rots in this run")

    def maybe_appended(self, log: Log, batch: memoryview) -> None:
        """The leader's process ended in the middle of the write: it may be there, whole."""
        ledger = self.of(log.topic_id, log.partition)
        if ledger is not None:
            for found in batches_in(batch):
                ledger.written.setdefault((found.leader_epoch, found.base), found)
                self._keep(found, batch)

    def _keep(self, batch: Batch, data: memoryview) -> None:
        if self.on_commit:
            self._contents[batch] = bytes(data)

    def truncated(self, broker_id: int, log: Log, *, reset: bool) -> None:
        ledger = self.of(log.topic_id, log.partition)
        if ledger is None:
            return
        replica = ledger.replica(broker_id)
        end = log.log_end_offset
        before = replica.end
        keep = 0 if reset else bisect_left(replica.bases, end)
        del replica.batches[keep:], replica.bases[keep:]
        if before > end or reset:
            self.truncations += 1
            self.truncated_records += max(before - end, 0)
            self.resets += reset
        if reset and end == ledger.returned_from:  # it copies the whole log of that leader
            replica.gone_to = min(replica.gone_to, end)
        agreed, replica.matched = replica.matched, min(replica.matched, end)
        if not replica.batches:
            self._begin(ledger, replica, log)
        self.log(
            f"b{broker_id}",
            "%s truncated from %d to %d (committed %d)",
            ledger.name,
            before,
            end,
            ledger.committed_end,
        )
        if agreed > max(replica.matched, ledger.deleted_to):
            self.contradicted(
                f"{ledger.name}: broker {broker_id} truncated committed records: its log agreed "
                f"with the committed one to {agreed}, and ends at {replica.end} now"
            )

    def dropped(self, broker_id: int, log: Log) -> None:
        """The disk was full, and the log has dropped what it had not written."""
        ledger = self.of(log.topic_id, log.partition)
        if ledger is None:
            return
        replica, end = ledger.replica(broker_id), log.log_end_offset
        keep = bisect_left(replica.bases, end)
        for batch in replica.batches[keep:]:
            # The leader gives these offsets again. A follower that has the batch is then found.
            if ledger.written.get((batch.leader_epoch, batch.base)) is batch:
                del ledger.written[batch.leader_epoch, batch.base]
        del replica.batches[keep:], replica.bases[keep:]
        replica.matched = min(replica.matched, end)
        self.drops += 1
        self.log(f"b{broker_id}", "%s dropped its unwritten batches from %d on", ledger.name, end)
        if broker_id in ledger.electable:
            self._check_holds(ledger, broker_id, "may be elected")

    def deleted_log(self, broker_id: int, topic_id: Uuid, index: int) -> None:
        """The partition is no longer this broker's."""
        ledger = self.of(topic_id, index)
        if ledger is not None:
            ledger.replicas.pop(broker_id, None)

    def power_lost(self, broker_id: int) -> None:
        for ledger in self.partitions.values():
            if broker_id in ledger.replicas:
                ledger.replicas[broker_id].lost = True
                ledger.replicas[broker_id].log = None

    def process_died(self, broker_id: int) -> None:
        """What it wrote stays."""
        for ledger in self.partitions.values():
            if broker_id in ledger.replicas:
                ledger.replicas[broker_id].log = None

    def _check_contiguous(self, ledger: PartitionLedger, replica: Replica, start: int) -> None:
        for before, after in zip(replica.batches, replica.batches[1:], strict=False):
            if before.next != after.base:
                self.contradicted(
                    f"{ledger.name}: broker {replica.broker_id} opened a log with a gap: "
                    f"{before} is followed by {after}"
                )

    def _check_unwritten(self, ledger: PartitionLedger, replica: Replica, batch: Batch) -> None:
        known = ledger.written.setdefault((batch.leader_epoch, batch.base), batch)
        if known is not batch:
            self.fail(
                f"{ledger.name}: leader {replica.broker_id} wrote {batch}, but in that epoch "
                f"{known} was written there"
            )

    def _check_written(self, ledger: PartitionLedger, who: str, batch: Batch) -> None:
        if batch.is_gap:  # a leader appends it as a follower would
            ledger.written.setdefault((batch.leader_epoch, batch.base), batch)
            self._keep(batch, memoryview(given_up(batch.base, batch.next, batch.leader_epoch)))
        known = ledger.written.get((batch.leader_epoch, batch.base))
        if known != batch:
            self.fail(f"{ledger.name}: {who} holds {batch}; the leader of that epoch wrote {known}")

    def _begin(self, ledger: PartitionLedger, replica: Replica, log: Log) -> None:
        """A log was opened or emptied: before its start it agrees, if that was to be deleted."""
        first = replica.batches[0].base if replica.batches else log.log_end_offset
        replica.start = first
        replica.matched = first if first <= ledger.deleted_to else 0

    def _rematch(self, ledger: PartitionLedger, replica: Replica) -> None:
        """Go on comparing with the committed log from where they agreed."""
        position = bisect_left(ledger.bases, replica.matched)
        own = bisect_left(replica.bases, replica.matched)
        committed, batches = ledger.committed, replica.batches
        while (
            position < len(committed)
            and own < len(batches)
            and batches[own].base == replica.matched
            and batches[own] == committed[position]
        ):
            replica.matched = batches[own].next
            position += 1
            own += 1

    # ---- partitions

    def became_leader(self, partition: Partition, broker_id: int, process: Process) -> None:
        ledger = self.of(partition.topic_id, partition.index)
        if ledger is None:
            return
        epoch = partition.leader_epoch
        other = ledger.leaders.setdefault(epoch, process)
        if other is not process:
            self.fail(
                f"{ledger.name}: {process.host} leads in epoch {epoch}, in which {other.host} "
                f"led already{' (an earlier process)' if other.host == process.host else ''}"
            )
        replica = ledger.replica(broker_id)
        ledger.inherited_ends.setdefault(epoch, replica.end)
        start = 0 if partition.log is None else partition.log.log_start_offset
        if start < replica.gone_to:
            self.contradicted(
                f"{ledger.name}: {process.host} leads in epoch {epoch} with records from {start} "
                f"on, but they were reported as deleted up to {replica.gone_to}"
            )
        if any(start < other.gone_to for other in ledger.replicas.values()):
            ledger.returned_from = start
        self.log(process.host, "%s leads in epoch %d from %d", ledger.name, epoch, replica.end)
        # One that hears late of an epoch that has passed already need not hold what came after it.
        is_trusted = epoch == ledger.leader_epoch and broker_id != self.liar_id
        if is_trusted and replica.matched < ledger.committed_end:
            self.contradicted(
                f"{ledger.name}: {process.host} leads in epoch {epoch} without committed records: "
                f"its log agrees with the committed one to {replica.matched} of "
                f"{ledger.committed_end}"
            )

    def committed(self, partition: Partition, broker_id: int) -> None:
        """The leader `broker_id` moved its high watermark."""
        ledger = self.of(partition.topic_id, partition.index)
        if ledger is None:
            return
        self.high_watermark_moves += 1
        high_watermark = partition.high_watermark
        replica = ledger.replica(broker_id)
        if replica.matched < min(ledger.committed_end, high_watermark):
            self.contradicted(
                f"{ledger.name}: broker {broker_id} commits up to {high_watermark}, but its log "
                f"agrees with the committed one only to {replica.matched}"
            )
            return
        if high_watermark <= ledger.committed_end:
            return
        first = bisect_left(replica.bases, ledger.committed_end)
        last = bisect_left(replica.bases, high_watermark)
        for batch in replica.batches[first:last]:
            ledger.committed.append(batch)
            ledger.bases.append(batch.base)
            for listener in self.on_commit:
                listener((partition.topic_id, partition.index), self._contents[batch])
            if batch.sequence >= 0:
                sent = (batch.producer_id, batch.producer_epoch, batch.sequence)
                if sent in ledger.sequences:
                    self.contradicted(
                        f"{ledger.name}: a producer's batch is committed twice: {batch}"
                    )
                ledger.sequences.add(sent)
        self.committed_records += high_watermark - ledger.committed_end
        ledger.committed_end = high_watermark
        if ledger.committed and ledger.committed[-1].next != high_watermark:
            self.contradicted(
                f"{ledger.name}: broker {broker_id} has its high watermark at {high_watermark}, "
                f"inside of {ledger.committed[-1]}"
            )
        replica.matched = high_watermark
        for other in ledger.replicas.values():
            if other is not replica and not other.lost:
                self._rematch(ledger, other)
                if other.broker_id in ledger.electable and other.matched < high_watermark:
                    self._missing(ledger, broker_id, other)
        self._check_stored(ledger, high_watermark)

    def _missing(self, ledger: PartitionLedger, leader_id: int, other: Replica) -> None:
        self.contradicted(
            f"{ledger.name}: leader {leader_id} commits up to {ledger.committed_end}, but broker "
            f"{other.broker_id}, which may be elected, has only {other.matched}"
        )

    def _check_stored(self, ledger: PartitionLedger, high_watermark: int) -> None:
        for other in ledger.replicas.values():
            log = other.log
            if log is None or other.broker_id not in ledger.electable:
                continue
            if ledger.durable and log.synced_end_offset < high_watermark:
                self.contradicted(
                    f"{ledger.name}: committed up to {high_watermark}, but broker "
                    f"{other.broker_id} has synced only {log.synced_end_offset}"
                )
            if log.written_end_offset < high_watermark:
                self.contradicted(
                    f"{ledger.name}: committed up to {high_watermark}, but broker "
                    f"{other.broker_id} has written only {log.written_end_offset}"
                )

    # ---- metadata

    def electable_changed(self, key: Key, electable: frozenset[int], leader_id: int | None) -> None:
        """The metadata log says who may be elected from now on."""
        ledger = self.partitions[key]
        before, ledger.electable = ledger.electable, electable
        for broker_id in electable - before:
            self._check_holds(ledger, broker_id, "may be elected from now on")
        if leader_id is not None:
            self._check_holds(ledger, leader_id, "is elected")

    def _check_holds(self, ledger: PartitionLedger, broker_id: int, what: str) -> None:
        replica = ledger.replicas.get(broker_id)
        if replica is None or replica.lost:
            if ledger.committed_end and replica is None:
                self.contradicted(f"{ledger.name}: broker {broker_id} {what} without a log")
            return
        if replica.matched < ledger.committed_end and broker_id != self.liar_id:
            self.contradicted(
                f"{ledger.name}: broker {broker_id} {what}, but its log agrees with the committed "
                f"one only to {replica.matched} of {ledger.committed_end}"
            )

    # ---- clients

    def acknowledge(self, topic_id: Uuid, index: int, base: int, crc: int, records: int) -> None:
        """A producer was told, with acks=all, that its batch is at `base`."""
        ledger = self.of(topic_id, index)
        if ledger is None:
            return
        self.acknowledged += records
        ledger.acknowledged_end = max(ledger.acknowledged_end, base + records)
        if self.on_acknowledge is not None:
            self.on_acknowledge((topic_id, index), base, crc)
        found = ledger.at(base)
        if found is None or found.crc != crc:
            self.contradicted(
                f"{ledger.name}: a batch (crc {crc:08x}) was acknowledged at {base}; committed "
                f"(up to {ledger.committed_end}) is there {found}"
            )

    def acknowledge_by_leader(self, topic_id: Uuid, index: int, base: int, crc: int) -> None:
        """A producer was told, with acks=1, that its batch is at `base`."""
        ledger = self.of(topic_id, index)
        if ledger is None:
            return
        written = [
            batch
            for epoch in ledger.leaders
            if (batch := ledger.written.get((epoch, base))) and batch.crc == crc
        ]
        if not written:
            self.fail(
                f"{ledger.name}: a batch (crc {crc:08x}) was acknowledged with acks=1 at {base}, "
                "where no leader has written it"
            )
            return
        self.acknowledged_by_leader += written[0].next - base
        self._leaders_receipts[(topic_id, index), base, crc] = written

    def consumed(self, topic_id: Uuid, index: int, position: int, data: bytes) -> int:
        """A consumer at `position` got `data`; where it goes on."""
        ledger = self.of(topic_id, index)
        if ledger is None:
            return position
        for batch in batches_in(data):
            found = ledger.at(batch.base)
            if not self.has_one_history:
                self._check_written(ledger, "a consumer", batch)
            elif found is None or found.crc != batch.crc:
                self.contradicted(
                    f"{ledger.name}: a consumer read {batch}; committed (up to "
                    f"{ledger.committed_end}) is there {found}"
                )
            if position < batch.base and ledger.has_only_gaps(position, batch.base):
                position = batch.base
            if not batch.base <= position < batch.next:
                self.contradicted(f"{ledger.name}: a consumer at {position} got {batch}")
            position = batch.next
        return position

    # ---- everything

    def check_all(self) -> None:
        """Compare what the logs hold on disk with what the ledger knows, and with each other."""
        self._count_lost_by_leader()
        for ledger in self.partitions.values():
            for replica in ledger.replicas.values():
                log = replica.log
                if log is None or replica.lost or not log.health.usable:
                    continue
                try:
                    found = [*self._stored(ledger, replica, log)]
                except NotRepaired as error:
                    self.contradicted(f"broker {replica.broker_id} cannot read its log: {error}")
                    continue
                if found != [one for one in replica.batches if one.next > log.log_start_offset]:
                    self.contradicted(
                        f"{ledger.name}: the log of broker {replica.broker_id} holds on disk what "
                        "was never appended, or lacks what was"
                    )
                agreed = replica.matched
                replica.matched = replica.start if replica.start <= ledger.deleted_to else 0
                self._rematch(ledger, replica)
                if replica.matched != agreed:
                    self.contradicted(
                        f"{ledger.name}: broker {replica.broker_id} agrees with the committed log "
                        f"to {replica.matched}, and did to {agreed}"
                    )

    def _count_lost_by_leader(self) -> None:
        """A record with acks=1 may be lost only if its leader is replaced."""
        self.lost_by_leader = 0
        for (key, base, crc), written in self._leaders_receipts.items():
            ledger = self.partitions.get(key)
            if ledger is None or ((found := ledger.at(base)) and found.crc == crc):
                continue
            self.lost_by_leader += written[0].next - base
            leader_epoch = min(batch.leader_epoch for batch in written)
            if leader_epoch in (ledger.leader_epoch, found and found.leader_epoch):
                self.contradicted(
                    f"{ledger.name}: {written[0]} was acknowledged with acks=1, and is lost within "
                    "its leader epoch"
                )
