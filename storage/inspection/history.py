"""Rebuilds a log's producer state and leader epochs from its batches, for `ottla log verify`.

This rebuilt state is the log's *history*. It is compared with the producer snapshots and leader
epochs in the checkpoints. Pure.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ottla.record.batch import BatchHeader
from ottla.record.compression import Buffer
from storage.checkpoints.cache import LogCheckpoint
from storage.producers.markers import Marker, note_batch, read_marker
from storage.producers.state import Producer, ProducerState
from storage.segments.epochs import LeaderEpochCache
from storage.segments.transaction_index import AbortedTransaction


def snapshot_faults(
    snapshot: ProducerState, rebuilt: ProducerState, first_offset: int, *, compacted: bool
) -> Iterator[str]:
    """Yield where a snapshot contradicts the log.

    `rebuilt` comes from the batches between `first_offset` and the snapshot's offset. A difference
    is not reported if the log lacks the data to confirm it. This applies to batches below
    `first_offset`, to producers that have expired, and to batches that compaction removed. After a
    compaction, the remaining batches may have an older epoch, or begin later.
    """
    for producer_id, stored in snapshot.items():
        logged = rebuilt.get(producer_id)
        if logged is None:
            if not compacted and any(b.base_offset >= first_offset for b in stored.batches):
                yield f"producer {producer_id} has no batch in the log"
            continue
        if logged.batches and (
            stored.producer_epoch < logged.producer_epoch
            or (stored.producer_epoch > logged.producer_epoch and not compacted)
        ):
            yield (
                f"producer {producer_id} has epoch {stored.producer_epoch}, but its last batch has "
                f"{logged.producer_epoch}"
            )
        elif not compacted and not _last_batches_match(stored, logged, first_offset):
            yield f"the last batches of producer {producer_id} differ from those of the log"
        elif not _open_transactions_match(stored, logged, first_offset, compacted=compacted):
            yield (
                f"the open transaction of producer {producer_id} begins at "
                f"{stored.transaction_first_offset}, in the log at "
                f"{logged.transaction_first_offset}"
            )


def _open_transactions_match(
    stored: Producer, logged: Producer, first_offset: int, *, compacted: bool
) -> bool:
    """Whether the snapshot (`stored`) and the log (`logged`) have the same open transaction.

    In the log, the transaction may begin later, if its first batches were deleted or compacted
    away.
    """
    stored_offset, log_offset = stored.transaction_first_offset, logged.transaction_first_offset
    if stored_offset is None or stored_offset == log_offset:
        return stored_offset == log_offset
    return stored_offset < first_offset or (
        compacted and (log_offset is None or stored_offset < log_offset)
    )


def _last_batches_match(stored: Producer, logged: Producer, first_offset: int) -> bool:
    """Whether the snapshot and the log agree on the producer's last batches.

    A producer that expired and returned has fewer batches in the snapshot.
    """
    stored_batches = _batch_summaries(stored, first_offset)
    return (
        stored_batches == _batch_summaries(logged, first_offset)[-len(stored_batches) :]
        or not stored_batches
    )


def _batch_summaries(producer: Producer, first_offset: int) -> list[tuple[int, int, int, int]]:
    return [
        (batch.base_offset, batch.last_offset, batch.first_sequence, batch.last_sequence)
        for batch in producer.batches
        if batch.base_offset >= first_offset
    ]


class ProducerAndEpochRebuilder:
    """Rebuilds the producers and leader epochs of a log, whose batches it receives in order.

    The first segment begins at `first_offset`.
    """

    def __init__(self, first_offset: int, snapshots: Mapping[int, ProducerState | None]) -> None:
        self._first_offset = first_offset
        self._snapshots = snapshots
        self._snapshots_due = sorted(offset for offset in snapshots if offset >= first_offset)
        self._producers = ProducerState()
        self._epochs = LeaderEpochCache()
        self._epoch_ends: dict[int, int] = {}  # leader epoch -> end of its last batch
        self.snapshot_faults: list[tuple[int, str]] = []  # (offset of the snapshot, fault)

    @property
    def last_epoch(self) -> int:
        """Return the newest leader epoch, or -1 if there is none."""
        newest = self._epochs.latest()
        return -1 if newest is None else newest

    def note(
        self, header: BatchHeader, data: Buffer, *, compacted: bool
    ) -> tuple[Marker | None, AbortedTransaction | None]:
        """Apply the next batch. Returns its marker, and the transaction that the marker aborts.

        The transaction is None if all its records were removed, by compaction or with old segments.
        Raises DecodeError if a control batch contains an invalid marker.
        """
        self.check_snapshots(header.base_offset, compacted=compacted)
        if header.leader_epoch > self.last_epoch:
            self._epochs.assign(header.leader_epoch, header.base_offset)
        self._epoch_ends[self.last_epoch] = header.next_offset
        if header.producer_id < 0:
            return None, None
        marker = read_marker(data, 0, header)
        aborted = note_batch(self._producers, header, marker, 0)
        self._producers.forget_decided_transactions(header.next_offset)
        return marker, aborted

    def check_snapshots(self, next_offset: int, *, compacted: bool) -> None:
        """Check the snapshots at or below `next_offset`, the end of the batches so far."""
        while self._snapshots_due and self._snapshots_due[0] <= next_offset:
            offset = self._snapshots_due.pop(0)
            snapshot = self._snapshots[offset]
            if snapshot is None:
                self.snapshot_faults.append((offset, "it is damaged"))
                continue
            faults = snapshot_faults(
                snapshot, self._producers, self._first_offset, compacted=compacted
            )
            self.snapshot_faults += [(offset, fault) for fault in faults]

    def epoch_faults(self, checkpoint: LogCheckpoint) -> Iterator[str]:
        """Yield where the checkpoint's epochs below its recovery point differ from the log's."""
        stored = LeaderEpochCache(checkpoint.epochs)
        stored.truncate_to(checkpoint.recovery_point)
        for leader_epoch, start_offset in self._epochs.entries:
            if not checkpoint.log_start_offset <= start_offset < checkpoint.recovery_point:
                continue
            epoch = stored.epoch_at(start_offset)
            if epoch != leader_epoch:
                yield (
                    f"the checkpoint has leader epoch {epoch} for offset {start_offset}, but the "
                    f"batch there has {leader_epoch}"
                )
        for leader_epoch, start_offset in stored.entries:
            epoch = self._epochs.epoch_at(start_offset)
            if start_offset < self._first_offset or epoch is None:
                continue
            # The older epoch must have ended before `start_offset`, even if compaction removed the
            # first batches of `leader_epoch`.
            if epoch > leader_epoch or (
                epoch < leader_epoch and self._epoch_ends[epoch] > start_offset
            ):
                yield (
                    f"in the checkpoint, leader epoch {leader_epoch} begins at offset "
                    f"{start_offset}, but the log has epoch {epoch} there"
                )
